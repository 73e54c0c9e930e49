//! The hosts of the soak, and the operator who replaces them.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use super::clients::Clients;
use crate::harness::{LONG_TIMEOUT, Namespaces, Node, NodePlan, run_logmesh, write_secret};

/// The running nodes. Their directory stays if the test fails.
pub(super) struct Fleet<'a> {
    namespaces: &'a Namespaces,
    clients: &'a Clients,
    directory: PathBuf,
    secret_file: PathBuf,
    depart_after: Duration,
    /// Those with a weight come first. The first two are the seeds, one on each side, and are never replaced.
    hosts: Vec<Host>,
    weighted: usize,
    /// Hosts that were stopped but could not hand over.
    remaining: Vec<Host>,
    /// The ids of the hosts with a weight that were stopped for good.
    retired: Vec<String>,
    /// Number of hosts that were ever created.
    created: usize,
    rounds: usize,
    lost_disks: usize,
    repeated_stops: usize,
}

/// How a host with a weight ends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    Stopped,
    DiskLost,
}

struct Host {
    node: Node,
    side: usize,
    has_weight: bool,
}

impl<'a> Fleet<'a> {
    pub(super) fn start(
        namespaces: &'a Namespaces,
        clients: &'a Clients,
        count: usize,
        depart_after: Duration,
    ) -> Self {
        let directory = tempfile::Builder::new().prefix("logmesh-fleet-").tempdir().expect("a directory").keep();
        println!("the logs of the nodes are in {}", directory.display());
        let mut fleet = Self {
            namespaces,
            clients,
            secret_file: write_secret(&directory, "secret"),
            directory,
            depart_after,
            hosts: Vec::new(),
            weighted: count / 2,
            remaining: Vec::new(),
            retired: Vec::new(),
            created: 0,
            rounds: 0,
            lost_disks: 0,
            repeated_stops: 0,
        };
        for group in Vec::from_iter(0..count).chunks(STARTED_AT_ONCE) {
            for slot in group {
                let host = fleet.create(*slot, &[]);
                fleet.hosts.push(host);
            }
            group.iter().for_each(|slot| fleet.admit(*slot));
        }
        fleet
    }

    /// Replaces a fifth of the hosts: one with a weight if it has an `end`, and otherwise those of weight 0. One more host
    /// of weight 0 is stopped, and returns with its disk.
    pub(super) fn replace_hosts(&mut self, end: Option<End>) {
        let (count, light) = (self.hosts.len(), self.hosts.len() - self.weighted);
        let replaced = count / 5 - usize::from(end.is_some());
        let mut slots: Vec<usize> =
            (0..=replaced).map(|at| self.weighted + (self.rounds * count / 5 + at) % light).collect();
        let returning = slots[replaced];
        let heavy = SEEDS + self.rounds % (self.weighted - SEEDS);
        self.rounds += 1;
        match end {
            Some(End::Stopped) => {
                self.retired.push(self.hosts[heavy].node.id());
                slots.push(heavy);
            }
            Some(End::DiskLost) => self.lose_disk(heavy),
            None => {}
        }
        // Clients keep pushing to the nodes while they stop.
        stop_all(self.hosts.iter_mut().enumerate().filter(|(slot, _)| slots.contains(slot)).map(|(_, host)| host));
        slots.iter().for_each(|slot| self.clients.withdraw(&self.hosts[*slot].node.plan.name));
        for slot in slots.iter().copied() {
            if slot == returning {
                self.hosts[slot].node.start();
            } else {
                let new = self.create(slot, &[]);
                let old = std::mem::replace(&mut self.hosts[slot], new);
                self.remaining.extend(old.dispose());
            }
        }
        slots.iter().for_each(|slot| self.admit(*slot));
        if end == Some(End::DiskLost) {
            self.replace_lost(heavy);
        }
    }

    fn lose_disk(&mut self, slot: usize) {
        let node = &mut self.hosts[slot].node;
        self.clients.note_lost(&node.plan.name);
        node.kill9();
        node.assert_no_panic();
        std::fs::remove_dir_all(&node.plan.data).expect("the data can be deleted");
        self.lost_disks += 1;
    }

    /// Starts a new host for a lost one: in turns with `--replace`, and after `logmesh forget`.
    fn replace_lost(&mut self, slot: usize) {
        let lost = self.hosts[slot].node.plan.name.clone();
        for host in self.hosts.iter().filter(|host| host.node.pid_if_running().is_some()) {
            let what = format!("{} misses {lost}", host.node.plan.name);
            wait(LONG_TIMEOUT, &what, || host.sees_live(&lost) == Some(false));
        }
        self.hosts[slot] = if self.lost_disks.is_multiple_of(2) {
            self.create(slot, &["--replace", &lost])
        } else {
            self.forget(&lost);
            self.create(slot, &[])
        };
        self.admit(slot);
    }

    fn forget(&self, node: &str) {
        let reply = self.hosts[0].node.client().post(&format!("/logmesh/v1/forget?node={node}"), &[], b"");
        let reply = reply.expect("the seed answers");
        assert_eq!(reply.status, 200, "{}", reply.text());
    }

    /// Forgets the retired hosts that the mesh asks for, as `status` tells an operator to. It asks for a host if a disk was
    /// lost before the others had taken over its share.
    pub(super) fn forget_retired(&self) {
        let members = self.hosts[0].node.client().json("/logmesh/v1/members");
        let given_up = members.as_array().expect("a list").iter().filter(|member| member["given_up"] == true);
        for member in given_up {
            self.retired.iter().filter(|id| member["node"] == **id).for_each(|id| self.forget(id));
        }
    }

    /// Starts and stops the hosts again that could not hand over, as an operator would. All at once, because the next round
    /// would be late otherwise.
    pub(super) fn retire_remaining(&mut self) {
        let mut hosts = std::mem::take(&mut self.remaining);
        self.repeated_stops += hosts.len();
        for host in &mut hosts {
            println!("{} could not hand over, and is started again", host.node.plan.name);
            host.node.start();
        }
        hosts.iter().for_each(|host| self.wait_known(host));
        stop_all(hosts.iter_mut());
        self.remaining.extend(hosts.into_iter().filter_map(Host::dispose));
    }

    /// Waits until `logmesh status --check` succeeds on each node, and each knows exactly the running ones as members.
    pub(super) fn wait_healthy(&mut self, deadline: Duration) {
        let begun = Instant::now();
        while !self.remaining.is_empty() {
            assert!(begun.elapsed() < deadline, "{} hosts cannot hand over", self.remaining.len());
            self.retire_remaining();
        }
        for host in &self.hosts {
            let client = host.node.client();
            loop {
                let (status, shown, log) = run_logmesh(&["status", "--check", "--node", &client.url("")]);
                if status.success() {
                    break;
                }
                assert!(begun.elapsed() < deadline, "`status --check` fails on {}:\n{shown}{log}", host.node.plan.name);
                self.forget_retired();
                std::thread::sleep(POLL_INTERVAL);
            }
            let members = client.json("/logmesh/v1/members");
            let members = members.as_array().expect("a list").iter().filter(|member| member["state"] != "departed");
            assert_eq!(members.count(), self.hosts.len(), "the members of {}", host.node.plan.name);
            host.node.assert_no_panic();
        }
    }

    pub(super) fn summary(&self) -> String {
        let (created, lost, repeated) = (self.created, self.lost_disks, self.repeated_stops);
        format!("{created} hosts in all, {lost} lost disks, {repeated} stops repeated")
    }

    /// Kills the nodes, and deletes their files.
    pub(super) fn remove(self) {
        drop(self.hosts);
        std::fs::remove_dir_all(&self.directory).expect("the directory can be deleted");
    }

    /// Starts a new node. A third of the slots is on the second side.
    fn create(&mut self, slot: usize, arguments: &[&str]) -> Host {
        let (side, has_weight) = (usize::from(slot % 3 == 1), slot < self.weighted);
        let mut plan = NodePlan::new(&self.directory, &format!("host-{:03}", self.created))
            .set("LOGMESH_WEIGHT", if has_weight { "1" } else { "0" })
            .set("LOGMESH_STANDIN_AFTER", "15s")
            .set("LOGMESH_DEPART_AFTER", &format!("{}s", self.depart_after.as_secs()));
        self.created += 1;
        plan.namespace = Some(self.namespaces.name(side));
        plan.http.set_ip(self.namespaces.address(side));
        plan.mesh.set_ip(self.namespaces.address(side));
        plan.secret_file = Some(self.secret_file.clone());
        plan.seeds = self.hosts.iter().take(SEEDS).map(|host| host.node.plan.mesh.to_string()).collect();
        plan.arguments = ["--insecure"].iter().chain(arguments).map(|argument| (*argument).to_owned()).collect();
        Host { node: plan.start(), side, has_weight }
    }

    /// Lets clients use a node once the mesh knows it. Before that, no other node can know of its records.
    fn admit(&self, slot: usize) {
        let host = &self.hosts[slot];
        self.wait_known(host);
        self.clients.offer(&host.node.plan.name, host.node.client());
    }

    fn wait_known(&self, host: &Host) {
        let (name, client) = (&host.node.plan.name, host.node.client());
        wait(LONG_TIMEOUT, &format!("{name} is ready"), || client.get("/ready").is_ok_and(|reply| reply.status == 200));
        let seed = &self.hosts[host.side];
        wait(LONG_TIMEOUT, &format!("a seed knows {name}"), || seed.sees_live(name) == Some(true));
        // A node that knew others before is ready without them, but could not hand over.
        wait(LONG_TIMEOUT, &format!("{name} knows a seed"), || host.sees_live(&seed.node.plan.name) == Some(true));
    }
}

impl Host {
    fn stop(&mut self) {
        let status = self.node.terminate();
        assert!(status.success(), "{} has ended with {status}", self.node.plan.name);
    }

    /// Gives up a stopped host, or returns it if the mesh still needs it. Deletes the disk of one that has left.
    fn dispose(self) -> Option<Self> {
        self.node.assert_no_panic();
        let log = self.node.log();
        let last_words = log.lines().rfind(|line| line.contains("stopped;") || line.contains("stopped before"));
        let wanted = if self.has_weight { "answers stay complete" } else { "left the mesh" };
        if !last_words.is_some_and(|line| line.contains(wanted)) {
            return Some(self);
        }
        std::fs::remove_dir_all(&self.node.plan.data).expect("the data can be deleted");
        None
    }

    /// Tells whether this node knows a running member of this name. Returns `None` if it does not answer.
    fn sees_live(&self, name: &str) -> Option<bool> {
        let members = self.node.client().try_json("/logmesh/v1/members")?;
        let is_live = |member: &serde_json::Value| member["state"] == "live" && member["clean"] != true;
        Some(members.as_array()?.iter().any(|member| member["name"] == name && is_live(member)))
    }
}

/// Stops hosts at the same time.
fn stop_all<'a>(hosts: impl Iterator<Item = &'a mut Host>) {
    std::thread::scope(|scope| {
        for host in hosts {
            scope.spawn(|| host.stop());
        }
    });
}

/// Like `eventually`, but asks less often, because many nodes share the cores.
fn wait(deadline: Duration, what: &str, mut is_done: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !is_done() {
        assert!(begun.elapsed() < deadline, "not within {deadline:?}: {what}");
        std::thread::sleep(POLL_INTERVAL);
    }
}

const SEEDS: usize = 2;
const STARTED_AT_ONCE: usize = 10;
const POLL_INTERVAL: Duration = Duration::from_millis(500);
