//! Lists the problems of a mesh, and what to do about them. `logmesh status --check` succeeds if and only if there are
//! none.

use logmesh_api::manual::Topic;
use logmesh_api::problems::{self as shared, DELETE_NOW};
use logmesh_api::status::{DiskState, Member, MemberState, NodeState};

use super::super::output::{human_bytes, human_count, printable};
use super::super::retention;
use super::{Mesh, called, short, time_left};

/// The sentences about problems, with the section of the manual for each.
#[derive(Debug, Default)]
pub(super) struct Problems(pub(super) Vec<(Topic, String)>);

impl Problems {
    fn add(&mut self, topic: Topic, sentences: impl IntoIterator<Item = String>) {
        self.0.extend(sentences.into_iter().map(|sentence| (topic, sentence)));
    }

    fn push(&mut self, topic: Topic, sentence: String) {
        self.0.push((topic, sentence));
    }
}

/// Returns one sentence for each problem.
pub(super) fn problems(mesh: &Mesh) -> Problems {
    let mut problems = own_problems(mesh);
    problems.add(Topic::Jobs, mesh.jobs.iter().filter_map(super::jobs::problem));
    problems.add(Topic::Collection, mesh.collect.iter().flat_map(shared::collection).map(|it| printable(&it)));
    problems.add(Topic::Sockets, mesh.socket_drops.iter().filter_map(super::sockets::problem));
    problems.add(Topic::Secret, super::secrets::problem(mesh));
    problems.add(Topic::Kubernetes, mesh.kubernetes_problems.iter().map(|problem| printable(problem)));
    problems.add(Topic::Disk, super::balance::problem(mesh));
    problems.add(Topic::Archive, mesh.archive.iter().flat_map(|archive| &archive.problems).map(|it| printable(it)));
    problems.add(Topic::Rules, super::rules::problems(mesh));
    problems.add(Topic::Receivers, super::alerts::problems(&mesh.alerts));
    problems.add(Topic::Forwarders, super::forwarders::problems(mesh));
    if mesh.no_peer_answers.is_some() {
        // The other nodes probably work, and this one has the problem.
        return problems;
    }
    problems.add(
        Topic::Away,
        mesh.refused.iter().map(|refused| {
            let node = mesh
                .members
                .iter()
                .find(|member| member.node == refused.node)
                .map_or(short(&refused.node).to_owned(), called);
            format!("{node} is refused: {}", printable(&refused.reason))
        }),
    );
    mesh.remaining().filter(|member| !member.own).for_each(|member| add_member(&mut problems, member));
    let given_up = mesh.members.iter().filter(|member| member.given_up && !member.own);
    problems.add(Topic::Away, given_up.map(|member| printable(&shared::given_up(member))));
    problems
        .add(Topic::Retention, mesh.exceeded_budgets.iter().filter_map(retention::excess).map(|said| printable(&said)));
    let copies = mesh.copies;
    if let Some(problem) = shared::too_few_nodes(&mesh.members, copies) {
        problems.push(Topic::Copies, problem);
    } else if mesh.segments.under_copied > 0 {
        let (under_copied, count) = (human_count(mesh.segments.under_copied), human_count(mesh.segments.count));
        problems.push(Topic::Copies, format!(
            "{under_copied} of {count} segments (hours of logs from one node) have fewer than {copies} copies; the nodes \
             make them as soon as they can"
        ));
    }
    if mesh.repair.missing_batches > 0 {
        let (missing, time) = (human_count(mesh.repair.missing_batches), time_left(mesh.repair.remaining_seconds));
        problems.push(
            Topic::Copies,
            format!("this node lacks about {missing} batches, and fetches them from the others{time}"),
        );
    }
    if mesh.repair.has_lost_store {
        problems.push(Topic::Disk, shared::EMPTIED.to_owned());
    }
    if mesh.repair.unrestored_batches > 0 {
        problems.push(
            Topic::Disk,
            format!(
                "{} damaged batches were found on this node's disk; they are fetched from other nodes. Check the disk. If no \
                 node has them, restore a backup, or accept the loss with `logmesh forget --damaged` on this node",
                human_count(mesh.repair.unrestored_batches)
            ),
        );
    }
    problems
}

/// Returns whether the only problem is that some nodes still have to receive copies.
pub(super) fn is_only_copying(mesh: &Mesh) -> bool {
    let mut copied = mesh.clone();
    (copied.segments.under_copied, copied.repair.missing_batches) = (0, 0);
    copied.members.iter_mut().for_each(|member| member.owed_batches = 0);
    let has_problems = |mesh| problems(mesh).0.iter().any(|(topic, _)| *topic != Topic::Secret);
    has_problems(mesh) && !has_problems(&copied)
}

fn own_problems(mesh: &Mesh) -> Problems {
    let mut problems = Problems::default();
    match mesh.state {
        NodeState::Left => problems.push(
            Topic::Hosts,
            "this node has left the mesh; stop it, or let it join again with `logmesh leave --undo`".to_owned(),
        ),
        NodeState::Leaving => {
            problems.push(Topic::Hosts, "this node is leaving the mesh; stop it when its state is `left`".to_owned())
        }
        NodeState::Stopping => problems.push(Topic::Hosts, "this node is stopping".to_owned()),
        // A failed disk is reported separately below.
        NodeState::Running | NodeState::Other(_) if mesh.disk.state == DiskState::Failed => {}
        NodeState::Running | NodeState::Other(_) => {
            let unready = || if mesh.ready { None } else { Some("its log says why".to_owned()) };
            let reason = mesh.unready_reason.clone().or(mesh.no_peer_answers.clone()).or_else(unready);
            let state = if mesh.ready { "has not reached its mesh" } else { "is not ready" };
            problems.add(Topic::Away, reason.map(|reason| format!("this node {state}: {}", printable(&reason))));
        }
    }
    let members_or_seeds = mesh.undecryptable_sources.iter().filter(|source| !mesh.outsiders.contains(source));
    problems.add(Topic::Away, members_or_seeds.map(|source| undecryptable(source)));
    problems.add(Topic::Disk, mesh.repair.is_scrub_overdue.then(|| {
        "the scrub is overdue: some data on this node was not checked for damage within store.scrub_period. The node \
         catches up; if this lasts, look for unreadable segments in its log, or choose a longer period"
            .to_owned()
    }));
    match mesh.disk.state {
        DiskState::Writable | DiskState::Unknown => {}
        DiskState::Full => problems.push(Topic::Disk, format!(
            "this node's disk is full, so it refuses pushes: {} are free, less than store.disk_reserve{}. Free some space. \
             {DELETE_NOW}",
            human_bytes(mesh.disk.free_bytes),
            if mesh.disk.reserve_bytes > 0 { format!(" ({})", human_bytes(mesh.disk.reserve_bytes)) } else { String::new() },
        )),
        DiskState::Failed | DiskState::Other(_) => {
            let why = printable(mesh.disk.error.as_deref().unwrap_or("its log says why"));
            problems.push(Topic::Disk, format!("this node cannot write to its disk: {why}"));
        }
    }
    problems
}

/// Returns the sentence about gossip with another mesh secret. With one secret, two meshes would merge.
pub(super) fn undecryptable(source: &str) -> String {
    format!(
        "gossip from {} cannot be decrypted, because its mesh secret differs from this node's. If both belong to one \
         mesh, give them the same secret. If it belongs to another mesh, which may have had a node at this address, \
         change neither. If `logmesh invite` or `logmesh join` has saved a new secret on this host, restart this node",
        printable(source)
    )
}

fn add_member(problems: &mut Problems, member: &Member) {
    let name = called(member);
    match member.state {
        MemberState::Live => problems.add(Topic::Disk, shared::disk(member).as_deref().map(printable)),
        MemberState::Away => problems.push(Topic::Away, printable(&shared::away(member))),
        MemberState::Leaving => problems.push(Topic::Hosts, format!("{name} is leaving the mesh")),
        // Refused members are reported separately.
        MemberState::Refused | MemberState::Departed | MemberState::Other(_) => {}
    }
    if member.has_lost_records {
        problems.push(Topic::Disk, format!("{name} has lost records; `logmesh status` on that node says what to do"));
    }
    if member.owed_batches > 0 {
        let (batches, bytes) = (human_count(member.owed_batches), human_bytes(member.owed_bytes));
        problems.push(Topic::Copies, format!("{batches} batches ({bytes}) are still to be copied to {name}"));
    }
}

#[cfg(test)]
mod tests {
    use logmesh_api::status::RefusedPeer;

    use super::super::tests::mesh;
    use super::*;

    #[test]
    fn each_problem_is_named_with_what_to_do() {
        type Change = fn(&mut Mesh);
        let cases: &[(&str, Change)] = &[
            ("is not ready: no seed", |mesh| {
                (mesh.ready, mesh.unready_reason) = (false, Some("no seed answered".to_owned()));
            }),
            ("gossip from 10.0.0.9:7946", |mesh| mesh.undecryptable_sources.push("10.0.0.9:7946".to_owned())),
            ("the job tidy is down", |mesh| {
                mesh.jobs = serde_json::from_str(r#"[{"name":"tidy","state":"down","last_failure":{}}]"#).unwrap();
            }),
            ("95 of 100 recent records of the tenant t were dropped on this node (a: 90, b: 5)", |mesh| {
                let drops = r#"[{"tenant":"t","passed":5,"rules":{"a":90,"b":5}},{"passed":6,"rules":{"a":94}},{}]"#;
                mesh.drops = serde_json::from_str(drops).unwrap();
            }),
            ("`logmesh status` on b (zzzzzzzz) has the numbers", |mesh| mesh.members[1].drops_nearly_all = true),
            ("dropped messages: gelf+udp: overflow (7, ", |mesh| {
                let drops = r#"[{"protocol":"gelf+udp","reason":"overflow","count":7},{"reason":"forbidden"},
                    {"reason":"malformed","last_seconds_ago":601}]"#;
                mesh.socket_drops = serde_json::from_str(drops).unwrap();
            }),
            ("has left the mesh; stop it", |mesh| mesh.state = NodeState::Left),
            ("store.disk_reserve (2.0 GiB)", |mesh| {
                (mesh.disk.state, mesh.disk.reserve_bytes) = (DiskState::Full, 2 << 30);
            }),
            ("cannot write to its disk: I/O error", |mesh| {
                (mesh.disk.state, mesh.disk.error) = (DiskState::Failed, Some("I/O error".to_owned()));
            }),
            ("logmesh forget zzzzzzzz", |mesh| mesh.members[1].state = MemberState::Away),
            ("b (zzzzzzzz) was given up", |mesh| mesh.members[1].given_up = true),
            ("class a by 5 B, because copies have moved", |mesh| {
                let class = r#"{"name":"a","excess":{"bytes":5,"notice_seconds":60}}"#;
                mesh.exceeded_budgets.push(serde_json::from_str(class).unwrap());
            }),
            ("cannot move more data", |mesh| mesh.balance.is_stuck = true),
            ("the disk of b (zzzzzzzz) is full", |mesh| mesh.members[1].disk = DiskState::Full),
            ("1 batches (0 B) are still to be copied to b", |mesh| mesh.members[1].owed_batches = 1),
            ("1 of 1 segments (hours of logs from one node) have fewer than 2", |mesh| mesh.segments.under_copied = 1),
            ("should have 3 copies, but there are only 2 nodes", |mesh| mesh.copies = 3),
            ("only 1 of 2 nodes have a higher weight", |mesh| mesh.members[1].weight = 0),
            ("b (zzzzzzzz) is refused: old", |mesh| {
                let reason = "old".to_owned();
                mesh.refused.push(RefusedPeer { node: mesh.members[1].node.clone(), reason });
            }),
        ];
        assert_eq!(problems(&mesh()).0, []);
        assert!(!is_only_copying(&mesh()));
        for (wanted, change) in cases {
            let mut mesh = mesh();
            change(&mut mesh);
            let found = problems(&mesh).0;
            assert!(found.len() == 1 && found[0].1.contains(wanted), "{wanted}: {found:?}");
        }
        let mut departed = mesh();
        departed.copies = 1;
        departed.members[1].state = MemberState::Departed;
        assert_eq!(problems(&departed).0, []);
    }
}
