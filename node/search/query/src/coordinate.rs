//! Sends the surveys and scans of a coordinator to the nodes, and adds up their results.

pub(super) mod held;
mod inventory;
pub(super) mod steps;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use logmesh_api::explain::{Explanation, NodeScan};
use logmesh_gossip::Gossip;
use logmesh_net::{Net, RequestError};
use logmesh_protocol::id::NodeId;
use logmesh_protocol::query::{Completeness, Effort, Peers, Query, Split};
use logmesh_protocol::rows::Rows;
use logmesh_protocol::segment::SegmentId;
use logmesh_protocol::seq_set::SeqSet;
use logmesh_runtime::announce::Seen;
use logmesh_runtime::mesh::Mesh;
use logmesh_runtime::shared_settings::SharedSettings;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::debug;

use self::steps::{Accepted, Watch};
use super::admit::{Admission, Admitted, NoMemory};
use super::effort::{Gauge, decode_effort};
use super::error::QueryError;
use super::explain::decode_report;
use super::local::Local;
use super::pacing::{Moving, Pacer};
use super::tenants::Reading;
use super::unshared::Sharing;
use super::wire::{
    Answer, AnswerDecoder, AnswerError, ArchiveNote, Ask, Outcome, ReadStats, Scanned, encode_ask, is_fault_of_node,
};
use crate::locked_out::LockedOut;

/// Runs queries over the whole mesh.
pub struct Coordinator {
    /// This node.
    pub node: NodeId,
    /// The handle to the state machine.
    pub mesh: Mesh,
    /// Sends requests to peers.
    pub net: Arc<Net>,
    /// Has the facts about peers.
    pub gossip: Arc<Gossip>,
    /// Scans the data of this node.
    pub local: Local,
    /// Limits the queries that this node coordinates.
    pub admission: Admission,
    /// The state of the other nodes according to gossip.
    pub seen: watch::Receiver<Arc<Seen>>,
    /// Whether this node holds back records until it knows the rules of its mesh.
    pub holds_records: watch::Receiver<bool>,
    /// The mesh-wide settings, which include the number of copies.
    pub settings: Arc<SharedSettings>,
    /// Maximum time to wait for a node to say which batches it has. After that, the query continues without the node.
    pub survey_timeout: Duration,
    /// Time after which a scanning node that sends neither results nor progress counts as silent. The total time of a
    /// scan is limited only by the timeout of the query.
    pub silent_after: Duration,
    /// Knows which nodes are slow.
    pub pacer: Pacer,
}

/// The results of all scans of a query.
#[derive(Default)]
pub(super) struct ScanResults {
    /// The partial results of the nodes, not merged yet.
    pub(super) outcomes: Vec<Outcome>,
    /// Whether data may be missing, and why.
    pub(super) completeness: Completeness,
    /// The cost of all scans.
    pub(super) read: ReadStats,
    /// Whether a node has cut its listing.
    pub(super) is_cut: bool,
    /// Number of nodes that took part.
    pub(super) nodes: u64,
    /// How the query was answered, as far as its scope may know.
    pub(super) explanation: Explanation,
    /// Whether several nodes may have read the same stream.
    pub(super) sharing: Sharing,
    /// The parts of the scans that have just moved, if the caller must compare their entries.
    pub(super) moved: BTreeMap<NodeId, Split>,
    /// The entries that this comparison has found.
    pub(super) repeated_in_parts: Vec<Rows>,
    /// How further passes must read.
    pub(super) reading: Reading,
    /// The nodes that can scan the archive. `None` if no node knows of one.
    pub(super) readers: Option<Vec<NodeId>>,
    /// The memory reserved for the results. `None` if the query needed no scan.
    pub(super) admitted: Option<Admitted>,
}

impl Coordinator {
    /// Returns the nodes that may accept records although the member table excuses them.
    pub async fn locked_out(&self) -> Result<LockedOut, QueryError> {
        let (own, seen) = (self.node, self.seen.borrow().clone());
        let mut nodes = LockedOut::at(&self.gossip.undecryptable_sources(), &seen);
        nodes.add_reported(&seen);
        if nodes.is_empty() {
            return Ok(nodes);
        }
        let counted = self.mesh.ask(move |replica, _| nodes.without_forgotten(own, replica.members_table()));
        counted.await.ok_or(QueryError::Stopping)
    }

    /// Returns what the state machine and gossip know of the other nodes.
    pub(super) async fn peers(&self) -> Result<Peers, QueryError> {
        let began = Instant::now();
        let mut peers = loop {
            let asked = self.mesh.ask(|replica, now| (Peers::of(replica, now), replica.awaiting_deletions()));
            let (mut peers, awaited) = asked.await.ok_or(QueryError::Stopping)?;
            if awaited.is_empty() || began.elapsed() > DELETIONS_WAIT {
                awaited.into_iter().for_each(|node| peers.add_unreconciled(node));
                break peers;
            }
            tokio::time::sleep(DELETIONS_WAIT / 60).await;
        };
        let seen = self.seen.borrow();
        seen.refused.keys().for_each(|node| peers.add_refused(*node));
        seen.view.peers.iter().for_each(|(node, peer)| peers.add_unlisted(*node, peer.live));
        Ok(peers)
    }

    /// Runs a scan on one node, which may split a large result into parts.
    pub(super) async fn scan(&self, node: NodeId, scan: Ask, admitted: &Admitted) -> Result<Parts, Failure> {
        self.scan_watched(node, scan, &Watch::new(admitted)).await
    }

    async fn scan_watched(&self, node: NodeId, scan: Ask, watch: &Watch<'_>) -> Result<Parts, Failure> {
        let (mut parts, mut report, mut note, began) = (Vec::new(), None, None, Instant::now());
        for answer in self.ask(node, scan, self.silent_after, Some(watch)).await? {
            match answer {
                Answer::Scanned(mut scanned) => {
                    report = report.or(scanned.report.take());
                    note = note.or(scanned.note.take());
                    parts.push(*scanned);
                }
                Answer::Report(text) => report = decode_report(&text),
                Answer::Archive(sent) => note = Some(sent),
                Answer::Failed(message) => return Err(Failure::Work(message)),
                Answer::Unvouched => return Err(Failure::Unvouched),
                Answer::Survey { .. } | Answer::OtherMembers | Answer::CrossChecks(_) => {
                    return Err(Failure::Silent("answered a scan with a survey".to_owned()));
                }
            }
        }
        let is_cut = report.as_ref().is_some_and(|report| report.is_cut);
        let (report, streams) = report.map_or((None, None), |report| (Some(report.scan), report.streams));
        let scan = NodeScan { node: node.to_string(), seconds: began.elapsed().as_secs_f64(), report };
        if parts.is_empty() {
            Err(Failure::Silent("empty answer".to_owned()))
        } else {
            Ok(Parts { parts, scan, streams, note, is_cut })
        }
    }

    /// Returns the answer to a request that belongs to no query, and whose answer is never split.
    pub(super) async fn ask_once(&self, node: NodeId, ask: Ask) -> Option<Answer> {
        let answers = self.ask(node, ask, self.silent_after, None).await.ok()?;
        answers.into_iter().find(|answer| !matches!(answer, Answer::Report(_) | Answer::Archive(_)))
    }

    /// Sends a request to a node, which can be this one, and returns all its answers. Fails if the node sends nothing
    /// for `silent_after`. Reserves memory for the answers if `watch` is given.
    async fn ask(
        &self,
        node: NodeId,
        ask: Ask,
        silent_after: Duration,
        watch: Option<&Watch<'_>>,
    ) -> Result<Vec<Answer>, Failure> {
        if node == self.node {
            let Some(watch) = watch else { return Ok(vec![self.local.answer(ask).await]) };
            return Ok(vec![self.scan_here(ask, watch).await?]);
        }
        let silent = |_| Failure::Silent(format!("sent nothing for {silent_after:?}"));
        let level = self.seen.borrow().level_with(node);
        let level = level.ok_or_else(|| Failure::Silent("no common level".to_owned()))?;
        let request = timeout(silent_after, self.net.request(node, encode_ask(level, &ask)));
        let mut response = request.await.map_err(silent)??;
        let (mut decoder, mut answers) = (AnswerDecoder::default(), Vec::new());
        while let Some(frame) = timeout(silent_after, response.next()).await.map_err(silent)?? {
            if let Some(watch) = watch {
                // A decoded frame takes about twice its encoded size.
                watch.reserve(2 * frame.len()).await?;
            }
            let mut effort = Effort::default();
            match decoder.add(&frame)? {
                Some(Answer::Report(text)) if answers.is_empty() => effort = decode_effort(&text).unwrap_or_default(),
                answer => answers.extend(answer),
            }
            watch.inspect(|watch| watch.hear(effort));
        }
        if decoder.is_at_end() { Ok(answers) } else { Err(Failure::Silent("incomplete answer".to_owned())) }
    }

    /// Runs a scan on this node, which can be as slow as any other.
    async fn scan_here(&self, ask: Ask, watch: &Watch<'_>) -> Result<Answer, NoMemory> {
        let (mut gauge, mut scan) = (Gauge::start(), Box::pin(self.local.answer_reserved(ask, watch.admitted)));
        let answer = loop {
            tokio::select! {
                answer = &mut scan => break answer?,
                () = sleep(Gauge::EVERY) => watch.hear(gauge.read()),
            }
        };
        if let Answer::Scanned(scanned) = &answer {
            watch.on_reserved(scanned.outcome.size_bytes());
        }
        Ok(answer)
    }
}

/// The result of a node.
pub(super) struct Parts {
    pub(super) parts: Vec<Scanned>,
    pub(super) note: Option<ArchiveNote>,
    scan: NodeScan,
    streams: Option<Vec<u64>>,
    is_cut: bool,
}

impl Parts {
    /// Returns whether the node has read all its batches.
    fn is_whole(&self) -> bool {
        self.parts.iter().all(|part| part.read.damaged.is_empty())
    }
}

/// Lets the parts of a moved scan count as one scan when the streams of the scans are compared.
fn join_streams(parts: &mut [(NodeId, Result<Parts, Failure>)]) {
    let mut lists = Vec::from_iter(parts.iter_mut().filter_map(|(_, parts)| Some(&mut parts.as_mut().ok()?.streams)));
    let all: Option<Vec<Vec<u64>>> = lists.iter_mut().map(|streams| streams.replace(Vec::new())).collect();
    if let Some(first) = lists.first_mut() {
        **first = all.map(|all| Vec::from_iter(BTreeSet::from_iter(all.concat())));
    }
}

/// Why a node returned no result.
pub(super) enum Failure {
    /// The node did not answer. Other nodes may have the same data.
    Silent(String),
    /// The query failed, for example because of a limit. Other nodes are not asked instead.
    Work(String),
    /// Other queries use the memory that the result needs.
    Busy(String),
    /// The node may no longer have all segments that it wrote (see [`Answer::Unvouched`]).
    Unvouched,
}

impl Failure {
    /// Returns the error of the query, unless another node can take the place of `node`.
    pub(super) fn into_error(self, node: NodeId) -> Option<QueryError> {
        match self {
            Self::Work(message) if is_fault_of_node(&message) => Some(QueryError::NodeFailed(message)),
            Self::Work(message) => Some(QueryError::invalid(message)),
            Self::Busy(message) => Some(QueryError::Busy(message)),
            Self::Unvouched => None,
            Self::Silent(reason) => {
                debug!(%node, reason, "node did not answer a scan");
                None
            }
        }
    }
}

impl From<NoMemory> for Failure {
    fn from(error: NoMemory) -> Self {
        match error {
            NoMemory::Busy => Self::Busy(error.to_string()),
            NoMemory::TooLarge => Self::Work(error.to_string()),
        }
    }
}

impl From<RequestError> for Failure {
    fn from(error: RequestError) -> Self {
        Self::Silent(error.to_string())
    }
}

impl From<AnswerError> for Failure {
    fn from(error: AnswerError) -> Self {
        match error {
            AnswerError::TooLarge => Self::Work(error.to_string()),
            AnswerError::Unknown | AnswerError::Malformed(_) => Self::Silent(error.to_string()),
        }
    }
}

impl ScanResults {
    /// Adds the results of all scans, and reports to `query` which nodes failed.
    pub(super) fn add_all(&mut self, query: &mut Query, mut scans: Accepted, moving: Moving) -> Result<(), QueryError> {
        if moving == Moving::Compares {
            self.moved = query.new_splits();
            scans
                .iter_mut()
                .filter(|(node, _)| self.moved.contains_key(node))
                .for_each(|(_, parts)| join_streams(parts));
        }
        for (node, scanned) in scans.into_values().flatten() {
            match scanned {
                Ok(mut parts) => {
                    let note = parts.note.take();
                    query.on_scan(node, self.add(parts));
                    if let Some(ArchiveNote::Read { coverage, is_reader }) = note {
                        query.on_read(node, coverage);
                        self.readers.get_or_insert_default().extend(is_reader.then_some(node));
                    }
                }
                Err(Failure::Unvouched) => query.on_unvouched(node),
                Err(failure) => failure.into_error(node).map_or(Ok(()), Err)?,
            }
        }
        self.nodes = self.explanation.nodes.len() as u64;
        Ok(())
    }

    /// Adds the result of one scan. Returns the batches that the node could not read.
    pub(super) fn add(&mut self, Parts { parts, scan, streams, is_cut, note: _ }: Parts) -> Vec<(SegmentId, SeqSet)> {
        self.explanation.add_node(scan);
        self.is_cut |= is_cut;
        self.sharing.add_scan(streams);
        for scanned in parts {
            self.read.add(scanned.read);
            self.outcomes.push(scanned.outcome);
        }
        std::mem::take(&mut self.read.damaged)
    }
}

/// Maximum time that a query waits for a new deletion to reach all nodes: a few rounds of gossip.
const DELETIONS_WAIT: Duration = Duration::from_secs(3);
