//! Records what happens in the mesh in the tenant [`EVENTS_TENANT`]. Only observes the node, and never delays it.

mod members;
mod totals;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures::FutureExt;
use logmesh_protocol::archive;
use logmesh_protocol::id::NodeId;
use logmesh_protocol::replica::{self, MemberState, MemberStatus, RepairStatus};
use logmesh_runtime::announce::{PeerRefusal, Seen};
use logmesh_runtime::jobs::{Failure, Outcome};
use logmesh_runtime::mesh::Join;
use logmesh_runtime::recorder::{EVENTS_TENANT, Level, OwnRecord, RecordWriter, Recorder};
use logmesh_store::DiskState;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use self::members::MemberEvents;
use self::totals::{Total, Totals};
use crate::app::SharedApp;

/// Starts the job that finds events, and the job that stores them. Returns the queue for the events of other jobs.
pub(super) fn start(app: &SharedApp) -> Recorder {
    let (recorder, queue) = Recorder::new(QUEUED_MAX);
    let writer = RecordWriter {
        tenant: EVENTS_TENANT,
        name: app.config.own.name.clone(),
        pause: |records| PAUSE_PER_RECORD * records,
        end: CancellationToken::new(),
        mesh: app.mesh.clone(),
        policies: app.policies.clone(),
        state: app.state.subscribe(),
        blank: None,
    };
    app.jobs.spawn("event-writer", (writer, queue), |(writer, queue)| writer.run(queue).map(Ok).boxed());
    let kept = (app.clone(), recorder.clone(), Observer::default());
    app.jobs.spawn("events", kept, |(app, recorder, observer)| record(app, recorder, observer).boxed());
    recorder
}

/// Records events from when the node has reached its mesh. `observer` outlives a restart, so no event is repeated.
async fn record(app: &SharedApp, recorder: &Recorder, observer: &mut Observer) -> Outcome {
    if !observer.has_recorded_start {
        app.join.clone().wait_for(|join| matches!(join, Join::Joined(_))).await?;
        let is_new = app.mesh.ask(|replica, _| replica.is_new()).await.ok_or_else(Failure::no_state_machine)?;
        let name = &app.config.own.name;
        let (event, did) = if is_new { ("joined", "joined the mesh") } else { ("started", "started") };
        let line = format!("{name} {did} with version {}", env!("CARGO_PKG_VERSION"));
        recorder.record(OwnRecord::new(Level::Info, event, line).with("member", name));
        observer.has_recorded_start = true;
    }
    loop {
        let asked = app.mesh.ask(|replica, now| (replica.members(), replica.repair_status(now))).await;
        let (members, repair) = asked.ok_or_else(Failure::no_state_machine)?;
        let events = [observer.of_others(app, &members), observer.of_this_node(app, &repair)];
        events.into_iter().flatten().for_each(|event| recorder.record(event));
        observer.of_archive(app).await.into_iter().for_each(|event| recorder.record(event));
        sleep(LOOK_EVERY * (members.len() as u32 / LOOK_MEMBERS).clamp(1, LOOK_STRETCH_MAX)).await;
    }
}

/// Derives events from changes of the node's state.
#[derive(Default)]
struct Observer {
    has_recorded_start: bool,
    members: MemberEvents,
    refused: BTreeMap<NodeId, PeerRefusal>,
    totals: Totals,
    /// When the archive was last examined, and whether it had a problem.
    archive: Option<(Instant, bool)>,
}

impl Observer {
    fn of_others(&mut self, app: &SharedApp, members: &[MemberStatus]) -> Vec<OwnRecord> {
        let seen = app.seen.borrow().clone();
        let name = |node: &NodeId| seen.called(*node);
        // All nodes see the same changes. Only the first one that can store records reports them.
        let is_reporter = app.store.disk().state == DiskState::Writable
            && !members.iter().any(|member| member.node < app.node && can_record(&seen, member));
        let mut events = Vec::new();
        self.members.begin_look(members);
        for member in members.iter().filter(|member| member.node != app.node) {
            events.extend(self.members.observe(member, || name(&member.node), is_reporter, Instant::now()));
        }
        for (node, why) in seen.refused.iter().filter(|(node, _)| is_reporter && !self.refused.contains_key(node)) {
            let line = format!("refused {}: {why}", name(node));
            events.push(OwnRecord::new(Level::Warn, "refused", line).with("member", members::plain(&name(node))));
        }
        self.refused.clone_from(&seen.refused);
        events
    }

    /// Returns an event when the problems of the archive begin or end.
    async fn of_archive(&mut self, app: &SharedApp) -> Option<OwnRecord> {
        let is_used = app.policies.table().get(archive::ID_KEY).is_some();
        if !is_used || self.archive.is_some_and(|(at, _)| at.elapsed() < ARCHIVE_LOOK_EVERY) {
            return None;
        }
        let problems = Some(app.archive_state().await.unwrap_or_default()).filter(|it| !it.catching_up)?.problems;
        let had_problem = self.archive.replace((Instant::now(), !problems.is_empty())).is_some_and(|(_, had)| had);
        match (had_problem, problems.is_empty()) {
            (false, false) => Some(OwnRecord::new(Level::Warn, "archive_failing", problems.join(". "))),
            (true, true) => Some(OwnRecord::new(Level::Info, "archive_working", "the archive works again".to_owned())),
            (false, true) | (true, false) => None,
        }
    }

    fn of_this_node(&mut self, app: &SharedApp, repair: &RepairStatus) -> Vec<OwnRecord> {
        let (metrics, net, now) = (&app.metrics, app.net.counters(), Instant::now());
        let totals = [
            (Total::Received, repair.batches_received),
            (Total::Damaged, repair.damaged_batches),
            (Total::Repaired, metrics.mended_batches.get()),
            (Total::HandedOver, metrics.handed_over_segments.get()),
            (Total::Expired, metrics.expired_segments.get()),
            (Total::Offloaded, metrics.archive.offloaded_segments.get()),
            (Total::ObjectsExpired, metrics.archive.expired_objects.get()),
            (Total::ObjectsDamaged, metrics.archive.damaged_objects.get()),
            (Total::Connections, net.connections_refused + net.handshakes_failed),
        ];
        let mut events: Vec<_> =
            totals.into_iter().filter_map(|(total, n)| self.totals.observe(total, n, now)).collect();
        if let Some(source) = app.gossip.undecryptable_sources().first() {
            let event = self.totals.observe(Total::Gossip, app.gossip.counters().refused, now);
            events.extend(event.map(|mut event| {
                event.line += &format!("; {source} does not have the mesh secret");
                event.with("address", source)
            }));
        }
        events
    }
}

/// Returns whether another member records events.
fn can_record(seen: &Seen, member: &MemberStatus) -> bool {
    let is_writable =
        seen.view.peers.get(&member.node).is_some_and(|peer| peer.said.disk == replica::DiskState::Writable);
    member.live && !member.clean && member.state == MemberState::Joined && is_writable
}

/// How often the state is examined. A change that is undone sooner may have no event.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// How often the archive is examined, which reads all segments.
const ARCHIVE_LOOK_EVERY: Duration = Duration::from_secs(5);
/// The pause is one [`LOOK_EVERY`] for this number of members, because the work grows with them.
const LOOK_MEMBERS: u32 = 16;
/// Maximum factor by which a large mesh lengthens the pause.
const LOOK_STRETCH_MAX: u32 = 6;
/// Maximum queued events. Enough for the failure of a rack.
const QUEUED_MAX: usize = 256;
/// Limits the average rate to five events per second.
const PAUSE_PER_RECORD: Duration = Duration::from_millis(200);
