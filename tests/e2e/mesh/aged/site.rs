//! The nodes of one run, their directories, and the records that they should have.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use logmesh_api::status::{self, MemberState, Status};
use logmesh_store::{Settings, Store};
use tempfile::TempDir;

use super::clients::{Clients, Count, Targets};
use super::costs::{Costs, Meter};
use super::month::{HOURS, Month};
use super::waiting::{Outcome, require, wait, wait_within};
use crate::harness::{Client, LONG_TIMEOUT, Node, NodePlan, SHORT_TIMEOUT, binary, write_secret};
use crate::versions::upgrade::{PREVIOUS, release_binary};

/// A mesh with default settings, apart from its retention and its budget of memory.
pub(super) struct Site {
    pub(super) nodes: Vec<Node>,
    pub(super) month: Month,
    /// The records that each step has pushed.
    pub(super) pushed: Vec<(&'static str, Count)>,
    pub(super) targets: Arc<Targets>,
    /// The missed limits and wrong answers that are not reported yet.
    pub(super) misses: Vec<String>,
    percent: u32,
    meter: Meter,
    logs: PathBuf,
    // Dropped last, because the nodes write into it.
    pub(super) directory: TempDir,
}

impl Site {
    pub(super) fn new(percent: u32) -> Self {
        let logs = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("aged-logs/{percent}"));
        _ = fs::remove_dir_all(&logs);
        fs::create_dir_all(&logs).unwrap();
        // The system's temporary directory may be in memory.
        let directory = TempDir::with_prefix_in("aged-data-", env!("CARGO_TARGET_TMPDIR")).unwrap();
        let (nodes, pushed, targets, misses, meter) = Default::default();
        Self { nodes, month: Month::new(percent), pushed, targets, misses, percent, meter, logs, directory }
    }

    /// Starts three members that have the month, with the previous release if `is_old`.
    pub(super) fn start_aged(&mut self, is_old: bool) -> Outcome {
        println!(
            "\n{} %: {} segments and {} batches on each node",
            self.percent,
            self.month.segments(),
            self.month.batches()
        );
        let kept = std::env::var_os("LOGMESH_AGED_KEEP").map(|path| Path::new(&path).join(self.percent.to_string()));
        match kept {
            Some(kept) if kept.exists() => copy(&kept, self.directory.path()),
            Some(kept) => {
                self.write_month()?;
                let unfinished = kept.with_extension(std::process::id().to_string());
                copy(self.directory.path(), &unfinished);
                fs::rename(unfinished, kept).unwrap();
            }
            None => self.write_month()?,
        }
        let (begun, description) = (Instant::now(), fs::read(self.directory.path().join(DESCRIPTION)).unwrap());
        let (month, addresses): (Month, [(SocketAddr, SocketAddr); 3]) = serde_json::from_slice(&description).unwrap();
        self.month = month;
        for (name, (http, mesh)) in FOUNDERS.into_iter().zip(addresses) {
            self.nodes.push(NodePlan { http, mesh, ..self.plan(name, is_old) }.start());
        }
        self.wait_all_ready()?;
        eprintln!("  the first start took {:.1?}", begun.elapsed());
        Ok(())
    }

    /// Lets the previous release found a mesh, stops it, and adds the month to its stores.
    fn write_month(&mut self) -> Outcome {
        self.found(FOUNDERS, true)?;
        let origins = Vec::from_iter(self.nodes.iter().map(|node| node.id().parse().unwrap()));
        let paths = Vec::from_iter(self.nodes.iter().map(|node| node.plan.data.join("store")));
        let is_settled = |store: &PathBuf| !store.join("FORMAT.least").exists();
        wait(|| require(paths.iter().all(is_settled), "the stores may still change their format".to_owned()))?;
        (0..self.nodes.len()).try_for_each(|at| self.stop(at))?;
        let begun = Instant::now();
        let stores = Vec::from_iter(paths.iter().map(|path| Store::open(path, Settings::default()).unwrap().0));
        self.month.write(&origins, &stores);
        stores.iter().for_each(|store| store.shrink().unwrap());
        let addresses = Vec::from_iter(self.nodes.drain(..).map(|node| (node.plan.http, node.plan.mesh)));
        fs::write(self.directory.path().join(DESCRIPTION), serde_json::to_vec(&(self.month, addresses)).unwrap())
            .unwrap();
        eprintln!("  writing took {:.1?}", begun.elapsed());
        Ok(())
    }

    /// Starts an empty mesh with a new secret.
    pub(super) fn found(&mut self, names: [&str; 3], is_old: bool) -> Outcome {
        write_secret(self.directory.path(), SECRET);
        names.into_iter().for_each(|name| self.nodes.push(self.plan(name, is_old).start()));
        self.wait_all_ready()
    }

    /// Returns the plan of a node whose seeds are the present nodes. It runs the previous release if `is_old`.
    pub(super) fn plan(&self, name: &str, is_old: bool) -> NodePlan {
        let mut plan = NodePlan::new(self.directory.path(), name).set("LOGMESH_RETENTION", "60d");
        plan.log = self.logs.join(format!("{name}.log"));
        plan.secret_file = Some(self.directory.path().join(SECRET));
        plan.seeds = self.nodes.iter().map(|node| node.plan.mesh.to_string()).collect();
        plan.binary = is_old.then(|| release_binary(PREVIOUS));
        plan.set("LOGMESH_MEMORY", "1GB")
    }

    /// Performs a step under load. The clients also count old hours if `has_month`.
    pub(super) fn measure(
        &mut self,
        name: &'static str,
        step: fn(&mut Self) -> Outcome,
        has_month: bool,
    ) -> (Outcome, Costs) {
        self.take_costs();
        let targets = self.targets.clone();
        let clients = Clients::new(&targets, name, has_month.then_some(self.month));
        let (result, misses) = clients.during(|| {
            let begun = Instant::now();
            let (outcome, mut costs) = (step(self), self.take_costs());
            costs.seconds = begun.elapsed().as_secs_f64();
            (outcome, costs)
        });
        self.misses.extend(misses);
        self.pushed.push((name, clients.pushed()));
        self.nodes.iter().for_each(Node::assert_no_panic);
        result
    }

    /// Counts all pushed records, and the whole month or only its last day. The nodes take turns.
    pub(super) fn check_counts(&mut self, is_whole: bool) -> Costs {
        let (begun, (first, length)) = (Instant::now(), if is_whole { (0, HOURS / 5) } else { (HOURS - 24, 24) });
        let starts = (first..HOURS).step_by(length as usize);
        let old = Vec::from_iter(starts.map(|start| Count::of_hours(&self.month, start..start + length)));
        let counts = old.iter().chain(self.pushed.iter().map(|(_, count)| count));
        let checked = counts.zip(self.nodes.iter().cycle()).try_for_each(|(count, node)| {
            // Only an incomplete answer is asked again.
            let ask = || count.ask(&client(node)).map_or_else(|failure| Ok(Err(failure)), |answer| answer.map(Ok));
            count.judge(wait_within(SHORT_TIMEOUT, ask)??)
        });
        self.misses.extend(checked.err());
        let mut costs = self.take_costs();
        costs.seconds = begun.elapsed().as_secs_f64();
        costs
    }

    /// Returns the costs since the last call, and checks the peak of memory.
    fn take_costs(&mut self) -> Costs {
        self.nodes.iter_mut().for_each(|node| self.meter.read(node));
        let costs = std::mem::take(&mut self.meter.costs);
        if costs.peak_bytes > MEMORY_BYTES_MAX {
            self.misses.push(format!("a node took {:.0} MB", costs.peak_bytes / 1e6));
        }
        costs
    }

    /// Sends no more requests to a node.
    pub(super) fn withdraw(&mut self, at: usize) {
        self.targets.lock().retain(|target| target.0 != self.nodes[at].plan.name);
        self.meter.read(&mut self.nodes[at]);
    }

    /// Stops a node cleanly.
    pub(super) fn stop(&mut self, at: usize) -> Outcome {
        self.withdraw(at);
        let node = &mut self.nodes[at];
        node.signal("TERM");
        wait(|| require(!node.is_running(), format!("{} does not stop", node.plan.name)))?;
        let status = node.wait_exit(Duration::ZERO);
        require(status.success(), format!("{} ends with {status}", node.plan.name))
    }

    /// Kills a node, and deletes its data.
    pub(super) fn destroy(&mut self, at: usize) -> NodePlan {
        self.withdraw(at);
        self.nodes[at].assert_no_panic();
        let plan = self.nodes.remove(at).plan.clone();
        fs::remove_dir_all(&plan.data).unwrap();
        plan
    }

    /// Waits until a node that has just started is ready, and sends it requests from then on.
    pub(super) fn wait_ready(&mut self, at: usize) -> Outcome {
        let node = &mut self.nodes[at];
        wait(|| if node.is_running() { get(node, "/ready").map(drop) } else { Ok(()) })?;
        require(node.is_running(), format!("a node has exited; see {}", node.plan.log.display()))?;
        self.targets.lock().push(Arc::new((node.plan.name.clone(), client(node))));
        Ok(())
    }

    fn wait_all_ready(&mut self) -> Outcome {
        (0..self.nodes.len()).try_for_each(|at| self.wait_ready(at))?;
        wait(|| self.statuses()).map(drop)
    }

    /// Returns the status of each node. Fails unless all see exactly the present nodes as members, and as live.
    pub(super) fn statuses(&self) -> Outcome<Vec<Status>> {
        let ask = |node| {
            let status: Status = serde_json::from_str(&get(node, status::PATH)?).unwrap();
            let members = Vec::from_iter(status.remaining().map(|member| (&member.name, &member.state)));
            let has_met =
                members.len() == self.nodes.len() && members.iter().all(|(_, state)| **state == MemberState::Live);
            require(has_met, format!("{} sees {members:?}", status.name)).map(|()| status)
        };
        self.nodes.iter().map(ask).collect()
    }

    /// Runs a command against a node, in the directory of the site. Returns its output.
    pub(super) fn command(&self, at: usize, words: &[&str]) -> Outcome<String> {
        let path = self.logs.join(format!("{}.out", words[0]));
        let (output, mut command) = (File::create(&path).unwrap(), Command::new(binary()));
        command
            .args(words)
            .env_clear()
            .env("LOGMESH_URL", self.nodes[at].client().url(""))
            .current_dir(&self.directory);
        let mut child =
            command.stdin(Stdio::null()).stdout(output.try_clone().unwrap()).stderr(output).spawn().unwrap();
        let text = || String::from_utf8_lossy(&fs::read(&path).unwrap()).into_owned();
        let last_line = || format!("logmesh {}: {}", words[0], text().lines().last().unwrap_or_default());
        let ended = wait(|| child.try_wait().unwrap().ok_or_else(last_line));
        child.kill().unwrap();
        child.wait().unwrap();
        require(ended?.success(), last_line()).map(|()| text())
    }
}

fn get(node: &Node, path: &str) -> Outcome<String> {
    let reply = client(node).get(path).map_err(|error| format!("{path} of {}: {error}", node.plan.name))?;
    require(reply.status == 200, format!("{path} of {}: {}", node.plan.name, reply.text())).map(|()| reply.text())
}

fn client(node: &Node) -> Client {
    Client::with_timeout(node.plan.http, LONG_TIMEOUT).uncached()
}

/// Copies a directory. Links the tables of RocksDB where it can, because they never change.
fn copy(from: &Path, to: &Path) {
    if from.is_dir() {
        fs::create_dir_all(to).unwrap();
        fs::read_dir(from)
            .unwrap()
            .map(Result::unwrap)
            .for_each(|entry| copy(&entry.path(), &to.join(entry.file_name())));
    } else if from.extension().is_none_or(|extension| extension != "sst") || fs::hard_link(from, to).is_err() {
        fs::copy(from, to).unwrap();
    }
}

const FOUNDERS: [&str; 3] = ["a", "b", "c"];
const SECRET: &str = "secret";
/// The file with the month, and with the addresses at which the founders know each other.
const DESCRIPTION: &str = "month.json";
/// Maximum resident memory of a node.
const MEMORY_BYTES_MAX: f64 = 1e9;
