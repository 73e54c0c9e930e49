//! Runs queries without HTTP, on nodes with a real store, state machine and network.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use logmesh_analysis::compare::{LineSet, SetSize};
use logmesh_gossip::{Gossip, Secret};
use logmesh_logql::{Budget, Direction, QueryParams, QueryResult, parse};
use logmesh_net::{Identity, Incoming, Net};
use logmesh_protocol::id::{Boot, JournalId, NodeId};
use logmesh_protocol::mesh_settings::MeshSettings;
use logmesh_protocol::query::{Completeness, Reason};
use logmesh_protocol::record::{ChunkWriter, Labels};
use logmesh_protocol::replica::{Announcement, Input, Peer, Recovered, RecoveredSegment, Replica};
use logmesh_protocol::segment::{SegmentId, Window};
use logmesh_protocol::seq_set::SeqSet;
use logmesh_protocol::time::{Instant, Now, TimeRange, Timestamp};
use logmesh_runtime::announce::Seen;
use logmesh_runtime::limits::Limiter;
use logmesh_runtime::mesh::{Command, Join, Mesh};
use logmesh_runtime::metrics::Metrics;
use logmesh_runtime::policies::Policies;
use logmesh_runtime::shared_settings::SharedSettings;
use logmesh_store::damage::{Target, flip};
use logmesh_store::{Append, Commit, Store};
use tempfile::TempDir;
use tokio::sync::watch;

use super::wire::decode_ask;
use super::*;

#[tokio::test]
async fn log_and_metric_queries_are_complete() {
    let node = Node::start(&[]).await;
    let params = QueryParams { limit: 3, ..whole_range() };
    assert_eq!(node.check(ERRORS, &params).await, (["error 90", "error 80", "error 70"].join(","), None));
    assert_eq!(node.check(COUNT, &QueryParams::instant(at(LINES))).await, ("10".to_owned(), None));
    assert_eq!(node.counted(), (2, 0));
    let other = Scope::new(vec!["other".to_owned()], None);
    let (result, _) = node.service.evaluate(&other, &parse(ERRORS).unwrap(), &params).await.unwrap();
    assert_eq!(result, QueryResult::Streams(Vec::new()));
}

#[tokio::test]
async fn answers_name_a_node_that_is_away() {
    let (node, away) = (Node::start(&[]).await, NodeId::from_bytes([9; 32]));
    node.see(away, false);
    let missing = Some((away, Reason::Away { since: None }));
    let params = QueryParams { limit: 1, ..whole_range() };
    assert_eq!(node.check(ERRORS, &params).await, ("error 90".to_owned(), missing));
    assert_eq!(node.check(COUNT, &QueryParams::instant(at(LINES))).await, ("10".to_owned(), missing));
    assert_eq!(node.counted(), (2, 2));
}

#[tokio::test]
async fn a_question_is_incomplete_if_a_node_was_away_while_it_was_planned() {
    let (node, away, scope) = (Node::start(&[]).await, NodeId::from_bytes([9; 32]), scope());
    for text in [r#"{app="a"} | stats count() by app"#, r#"{app="a"} | where app:a | stats count()"#] {
        let (asking, before) = (Asking::new(text, TimeRange { start: at(0), end: at(LINES) }), node.counted().1);
        let mut asked = Box::pin(node.service.ask(&scope, &asking));
        node.see(away, false);
        let answered = std::future::poll_fn(|context| {
            if node.counted().1 > before {
                node.seen.send_replace(Arc::default());
            }
            asked.as_mut().poll(context)
        });
        let (_, completeness) = answered.await.unwrap();
        assert_eq!((completeness.complete, completeness.missing.len()), (false, 1), "{text}");
    }
}

#[tokio::test]
async fn a_word_selects_no_streams_while_a_node_is_away() {
    let (node, scope, range) = (Node::start(&[]).await, scope(), TimeRange { start: at(0), end: at(LINES) });
    let logmesh_logql::Expr::Log(log) = parse(ERRORS).unwrap() else { panic!() };
    let translate =
        async || WordSearch::new(&node.service, &scope, log.clone(), range).translate("job:j").await.unwrap();
    let (translation, gaps) = translate().await;
    assert!(!translation.query.contains("| fields") && gaps.complete);
    // Its lines may have this name as a field.
    node.see(NodeId::from_bytes([9; 32]), false);
    let (translation, gaps) = translate().await;
    assert!(translation.query.contains("| fields") && !gaps.complete);
}

#[tokio::test]
async fn an_incomplete_recount_keeps_the_size_and_warns() {
    let node = Node::start(&[]).await;
    let set = LineSet { query: ERRORS.to_owned(), range: TimeRange { start: at(0), end: at(LINES) } };
    let recount = async || {
        let (mut size, mut said) = (SetSize { lines: 20, examined: 5 }, Completeness::default());
        node.service.recount(&scope(), &set, &mut size, &mut said).await.unwrap();
        (size.lines, said.warnings().concat())
    };
    assert_eq!(recount().await, (10, String::new()));
    node.see(NodeId::from_bytes([9; 32]), false);
    let (lines, warning) = recount().await;
    assert!(lines == 20 && warning.contains("may count lines twice") && warning.contains("is away"), "{warning}");
}

#[tokio::test]
async fn an_incomplete_search_does_not_rule_out_entries_far_ahead() {
    let node = Node::start(&[]).await;
    assert!(!node.service.may_be_far_ahead(&scope(), at(LINES), at(LINES)).await);
    node.see(NodeId::from_bytes([9; 32]), false);
    assert!(node.service.may_be_far_ahead(&scope(), at(LINES), at(LINES)).await);
}

#[tokio::test]
async fn a_damaged_batch_makes_the_answer_incomplete() {
    let node = Node::start(&[]).await;
    flip(&node.store, Target::Tail(node.segment, 1), 40).unwrap();
    let missing = Some((node.segment.origin(), Reason::Unreadable));
    assert_eq!(node.check(COUNT, &QueryParams::instant(at(LINES))).await, ("5".to_owned(), missing));
}

#[tokio::test]
async fn slices_add_up_to_the_whole_result() {
    let node = Node::start(&[]).await;
    let rate = r#"sum(count_over_time({app="a"} [25s]))"#;
    let (forward, backward) = (Direction::Forward, Direction::Backward);
    for (query, direction, limit) in [(ERRORS, forward, 99), (ERRORS, backward, 4), (rate, forward, 1)] {
        let params = QueryParams { direction, limit, ..whole_range() };
        let mut running = Some(node.service.evaluate_in_slices(scope(), parse(query).unwrap(), params.clone()));
        let mut parts = Vec::new();
        while let Some(slices) = running {
            let ((part, is_complete), rest) =
                slices.next(|slice| (values(&slice.result), slice.progress.completeness.complete)).await.unwrap();
            assert!(is_complete);
            parts.push(part);
            running = rest;
        }
        assert!(parts.len() > 1, "{query}: {parts:?}");
        assert_eq!(parts.concat().join(","), node.check(query, &params).await.0, "{query}");
    }
}

#[tokio::test]
async fn passes_share_one_permit_and_one_limit_of_scanned_bytes() {
    let (node, instant) = (Node::start(&[]).await, QueryParams::instant(at(LINES)));
    let query = r#"count(sum by (n) (count_over_time({app="a"} | pattern "<_> <n>" [1h])))"#;
    assert_eq!(node.check(query, &instant).await, (LINES.to_string(), None));
    assert_eq!(node.counted(), (1, 0));
    let slices = node.service.evaluate_in_slices(scope(), parse(query).unwrap(), instant);
    let ((counts, rows), _) = slices.next(|slice| (values(&slice.result), slice.progress.cost.rows)).await.unwrap();
    assert!(counts == [LINES.to_string()] && rows >= 3 * LINES, "{counts:?} from {rows} rows");
    // The lines have about 700 bytes.
    let limited = Node::start(&[("query.scanned_bytes_max", "2KiB")]).await;
    assert!(matches!(limited.error(query).await, QueryError::Exceeded(_)));
    assert_eq!(limited.check(COUNT, &QueryParams::instant(at(LINES))).await, ("10".to_owned(), None));
}

#[tokio::test]
async fn a_query_in_slices_is_counted_once() {
    let node = Node::start(&[]).await;
    assert_eq!(finish(node.count()).await, Ok(()));
    assert_eq!(node.counted(), (1, 0));
    node.see(NodeId::from_bytes([9; 32]), false);
    assert_eq!(finish(node.count()).await, Ok(()));
    assert_eq!(node.counted(), (2, 1));
}

#[tokio::test]
async fn errors_tell_their_cause() {
    let node = Node::start(&[("query.series_max", "1")]).await;
    let error = async |query| node.error(query).await;
    let by_line = r#"count_over_time({app="a"} | pattern "<_> <n>" [1h])"#;
    assert!(matches!(error(by_line).await, QueryError::Exceeded(_)));
    assert!(matches!(error(r#"count_over_time({app="a"} | json [1h])"#).await, QueryError::Invalid(_)));
    node.join.send_replace(Join::Looking);
    assert_eq!(error(ERRORS).await, QueryError::Looking);
}

#[tokio::test]
async fn a_count_whose_first_slice_is_refused_is_counted() {
    let node = Node::start(&[]).await;
    node.see(NodeId::from_bytes([9; 32]), false);
    assert!(matches!(finish(node.count().strict(true)).await, Err(QueryError::Incomplete(_))));
    assert_eq!(node.counted(), (1, 1));
}

/// Nodes send these messages as text.
#[tokio::test]
async fn the_fault_of_a_peer_is_not_blamed_on_the_query() {
    for (message, expected) in [
        ("a node could not read its store: hash mismatch", QueryError::NodeFailed as fn(String) -> QueryError),
        ("a scan failed with an internal error; see the log of the node that ran it", QueryError::NodeFailed),
        ("the entries exceed 9 bytes; use a lower limit", QueryError::Invalid),
    ] {
        let (node, mut peer) = (Node::start(&[]).await, Node::start(&[]).await);
        node.meet(&peer);
        tokio::select! {
            error = node.error(ERRORS) => assert_eq!(error, expected(message.to_owned())),
            () = peer.serve(Some(message)) => panic!("the peer has stopped"),
        }
    }
}

/// A node with [`LINES`] lines in two batches, one line each second. Every tenth is an error.
struct Node {
    service: Arc<QueryService>,
    store: Store,
    segment: SegmentId,
    seen: watch::Sender<Arc<Seen>>,
    join: watch::Sender<Join>,
    incoming: Incoming,
    _directory: TempDir,
}

impl Node {
    /// Starts a node on which the tenants have the limits in `rows`.
    async fn start(rows: &[(&str, &str)]) -> Self {
        let (identity, directory) = (Identity::generate(), TempDir::new().unwrap());
        let (node, boot) = (identity.node(), Boot::from_bytes([2; 16]));
        let segment = SegmentId { window: WINDOW, journal: JournalId { node, boot }, part: 0 };
        let store = filled_store(&directory, segment);
        let (mesh, policies) = start_mesh(&store, segment);
        let bind = SocketAddr::from(([127, 0, 0, 1], 0));
        let (net, incoming) = Net::start(identity, logmesh_net::Settings::new(bind)).await.unwrap();
        let gossip = logmesh_gossip::Settings::new(node, boot, Secret::development());
        let gossip =
            Arc::new(Gossip::start(logmesh_gossip::Settings { bind, advertise: bind, ..gossip }).await.unwrap());
        let settings = SharedSettings::new(MeshSettings::default(), (store.clone(), gossip.clone(), mesh.clone()));
        settings.show();
        let (seen, join) = (watch::Sender::default(), watch::Sender::new(Join::Joined(None)));
        let (limiter, deleted) = (Arc::new(Limiter::with_rows(rows)), Deleted { masks: Arc::default() });
        let coordinator = Coordinator {
            node,
            local: Local::new(mesh.clone(), store.clone(), limiter, Arc::default(), watch::channel(deleted).1)
                .within(Budget::new(GROUPS_BYTES)),
            mesh,
            net: Arc::new(net),
            // A single permit shows a scan that waits for the permit of an earlier one.
            admission: Admission::new(1, 16 << 20),
            seen: seen.subscribe(),
            holds_records: watch::channel(false).1,
            settings: Arc::new(settings),
            gossip,
            survey_timeout: TIMEOUT,
            silent_after: TIMEOUT,
            pacer: crate::Pacer::new(5),
        };
        let mut config = logmesh_settings::config::Config::default();
        config.query.timeout = TIMEOUT;
        let service = QueryService::new(coordinator, &policies, &join.subscribe(), &Arc::new(Metrics::new()), &config);
        Self { service: Arc::new(service), store, segment, seen, join, incoming, _directory: directory }
    }

    /// Tells this node about a peer, as gossip would.
    fn see(&self, node: NodeId, live: bool) {
        let peer = Peer { live, boot: self.segment.journal.boot, said: Arc::new(Announcement::default()) };
        let mut seen = Seen::default();
        seen.view.peers.insert(node, peer);
        self.seen.send_replace(Arc::new(seen));
    }

    fn meet(&self, peer: &Self) {
        for (from, to) in [(self, peer), (peer, self)] {
            let Coordinator { node, net, .. } = &to.service.coordinator;
            from.service.coordinator.net.set_members([(*node, net.local_addr())].into());
            from.see(*node, true);
        }
    }

    /// Answers the requests of peers. With a `failure`, it fails their scans with this message.
    async fn serve(&mut self, failure: Option<&str>) {
        while let Some(request) = self.incoming.requests.recv().await {
            let (level, ask) = decode_ask(&request.body).unwrap();
            let answer = match failure.filter(|_| ask.is_scan()) {
                Some(message) => Answer::Failed(message.to_owned()),
                None => self.service.coordinator.local.answer(ask).await,
            };
            for frame in encode_answer(level, answer) {
                request.reply.send(frame).await.unwrap();
            }
            request.reply.finish().await.unwrap();
        }
    }

    /// Returns the lines or numbers of a query, and the node whose records may be missing.
    async fn check(&self, query: &str, params: &QueryParams) -> (String, Option<(NodeId, Reason)>) {
        let (result, completeness) = self.service.evaluate(&scope(), &parse(query).unwrap(), params).await.unwrap();
        assert_eq!(completeness.missing.len(), usize::from(!completeness.complete), "{completeness}");
        (values(&result).join(","), completeness.missing.first().map(|missing| (missing.node, missing.reason)))
    }

    async fn error(&self, query: &str) -> QueryError {
        self.service.evaluate(&scope(), &parse(query).unwrap(), &whole_range()).await.unwrap_err()
    }

    fn count(&self) -> Slices<impl Sliced> {
        let logmesh_logql::Expr::Log(log) = parse(ERRORS).unwrap() else { panic!("this is a log query") };
        let tally = Tally::Values { field: "app".to_owned(), limit: 1, lines: BTreeMap::new(), totals: None };
        self.service.count(scope(), log, TimeRange { start: at(0), end: at(LINES) }, tally)
    }

    /// Returns the metrics of all queries and of incomplete ones.
    fn counted(&self) -> (u64, u64) {
        (self.service.metrics.queries.get(), self.service.metrics.queries_incomplete.get())
    }
}

fn filled_store(directory: &TempDir, segment: SegmentId) -> Store {
    let settings = logmesh_store::Settings { disk_reserve_bytes: 0, ..logmesh_store::Settings::default() };
    let store = Store::open(&directory.path().join("store"), settings).unwrap().0;
    for (seq, seconds) in (0..).zip([0..LINES / 2, LINES / 2..LINES]) {
        let mut writer = ChunkWriter::new();
        let stream = writer.stream(
            &Labels::new([("app", "a"), ("job", "j")].map(|(name, value)| (name.into(), value.into()))).to_bytes(),
        );
        for second in seconds {
            let line = format!("{} {second}", if second % 10 == 0 { "error" } else { "info" });
            writer.push(stream, at(second), &[], &line);
        }
        let append =
            Append { segment, seq, tenant: TENANT.to_owned(), chunks: vec![writer.finish().into()], accepted: None };
        let (sender, receiver) = mpsc::channel();
        store.commit(Commit::Append(vec![append]), Box::new(move |result| sender.send(result).unwrap()));
        assert_eq!(receiver.recv().unwrap().unwrap().stored.len(), 1);
    }
    store
}

/// Starts a state machine that has found `segment` on its disk. It answers questions and ignores further inputs.
fn start_mesh(store: &Store, segment: SegmentId) -> (Mesh, Policies) {
    let found = RecoveredSegment { segment, held: SeqSet::from_range(0..2), extents: Vec::new(), summary: None };
    let found = Recovered { segments: vec![found], ..Recovered::default() };
    let mut replica = Replica::new(segment.origin(), segment.journal.boot, Default::default(), found, 1);
    let now = Now { instant: Instant::from_nanos(0), timestamp: at(LINES) };
    replica.handle_input(now, Input::LedgerLoaded { segment, entries: store.ledger(&segment).unwrap() });
    let (mesh, mut commands) = Mesh::new();
    let policies = Policies::new(replica.policies(), &mesh);
    tokio::spawn(async move {
        while let Some(command) = commands.recv().await {
            if let Command::Ask(question) = command {
                question(&replica, now);
            }
        }
    });
    (mesh, policies)
}

/// Reads all slices.
async fn finish(mut slices: Slices<impl Sliced>) -> Result<(), QueryError> {
    while let ((), Some(rest)) = slices.next(|_| ()).await? {
        slices = rest;
    }
    Ok(())
}

/// Returns the lines or the numbers of a result.
fn values(result: &QueryResult) -> Vec<String> {
    match result {
        QueryResult::Streams(streams) => {
            streams.iter().flat_map(|stream| &stream.entries).map(|entry| entry.line.clone()).collect()
        }
        QueryResult::Matrix(series) => {
            series.iter().flat_map(|series| &series.points).map(|point| format!("{point:?}")).collect()
        }
        QueryResult::Vector(samples) => samples.iter().map(|sample| sample.value.to_string()).collect(),
        QueryResult::Scalar { value, .. } => vec![value.to_string()],
    }
}

fn scope() -> Scope {
    Scope::new(vec![TENANT.to_owned()], None)
}

fn whole_range() -> QueryParams {
    QueryParams::range(at(0), at(LINES), Duration::from_secs(5))
}

fn at(second: u64) -> Timestamp {
    WINDOW.start().saturating_add(Duration::from_secs(second))
}

const TENANT: &str = "t";
const WINDOW: Window = Window(480_000);
const LINES: u64 = 100;
/// So little memory that a query with a group for each line needs several passes.
const GROUPS_BYTES: usize = 300;
const ERRORS: &str = r#"{app="a"} |= "error""#;
const COUNT: &str = r#"sum(count_over_time({app="a"} |= "error" [1h]))"#;
const TIMEOUT: Duration = Duration::from_secs(30);
