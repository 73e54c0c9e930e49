//! Pins the bytes of requests and answers, and checks how large answers are split.

use std::collections::BTreeMap;
use std::time::Duration;

use logmesh_logql::{Entry, Pane, Partial, Pass, QueryParams, SeriesLabels, SeriesPart, Summary};
use logmesh_protocol::id::{Boot, JournalId};
use logmesh_protocol::record::Labels;
use logmesh_protocol::segment::Window;
use logmesh_protocol::time::Timestamp;

use super::super::volume::{Grouping, VolumeCell, VolumeQuery, VolumeSeries};
use super::frames::{FrameKind, PIECE_BYTES};
use super::*;

fn scanned(outcome: Outcome) -> Answer {
    Answer::Scanned(Box::new(Scanned {
        outcome,
        read: ReadStats { damaged: Vec::new(), unreadable: Vec::new(), bytes: 7, rows: 6, rows_kept: 5, blocks: 4 },
        report: Some(Default::default()),
        note: None,
    }))
}

/// Encodes an answer, decodes it with progress frames in between, and returns its parts.
fn encode_and_decode(answer: Answer) -> Vec<Scanned> {
    let (mut decoder, mut parts) = (AnswerDecoder::default(), Vec::new());
    for frame in encode_answer(Versions::PRESENT.most(), answer) {
        assert!(frame.len() <= PIECE_BYTES + 1);
        assert!(decoder.add(&progress()).unwrap().is_none());
        match decoder.add(&frame).unwrap() {
            Some(Answer::Scanned(scanned)) => parts.push(*scanned),
            Some(Answer::Report(_)) => assert!(!parts.is_empty(), "the report follows the result"),
            Some(other) => panic!("{other:?}"),
            None => {}
        }
    }
    assert!(decoder.is_at_end());
    parts
}

#[test]
fn a_scan_of_very_many_segments_fits_into_a_request() {
    let segment = |at: u32| {
        let journal = JournalId { node: NodeId::from_bytes([(at % 3) as u8; 32]), boot: Boot::from_bytes([2; 16]) };
        (SegmentId { window: Window(at / 70), journal, part: at % 70 }, SeqSet::from_range(0..1 + at % 4_999))
    };
    let query = PatternsQuery {
        range: TimeRange { start: Timestamp::MIN, end: Timestamp::MAX },
        step: Duration::ZERO,
        query: "{}".into(),
    };
    let assigned = (0..100_000).map(segment).collect();
    let ask = Ask::Scan(Box::new(Scan { tenants: Vec::new(), work: Work::Patterns(query), own: None, assigned }));
    let (plain, compressed) = (codec::encode(7, &ask), encode_ask(7, &ask));
    assert!(plain.len() > 4 << 20 && compressed.len() < 1 << 20, "{} and {}", plain.len(), compressed.len());
    assert!(codec::encode(7, &decode_ask(&compressed).unwrap().1) == plain);
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[track_caller]
fn check_ask(ask: &Ask, expected: &str) {
    assert_eq!(hex(&encode_ask(7, ask)), format!("07{}", expected.replace(' ', "")));
    let (version, read) = decode_ask(&encode_ask(7, ask)).unwrap();
    assert_eq!((version, format!("{read:?}")), (7, format!("{ask:?}")));
}

fn check_answer(answer: Answer, expected: &str) {
    let frames = encode_answer(7, answer);
    assert_eq!(hex(&frames[0]), format!("0107{}", expected.replace(' ', "")));
    assert!(AnswerDecoder::default().add(&frames[0]).unwrap().is_some());
}

/// Release 0.3.0 uses these bytes.
#[test]
fn requests_and_answers_do_not_change() {
    let range = TimeRange { start: Timestamp::from_nanos(-1), end: Timestamp::from_nanos(2) };
    let (node, boot) = (NodeId::from_bytes([1; 32]), Boot::from_bytes([2; 16]));
    let segment = SegmentId { window: Window(3), journal: JournalId { node, boot }, part: 4 };
    let (node_hex, boot_hex) = ("01".repeat(32), "02".repeat(16));
    let segment_hex = format!("03{node_hex}{boot_hex}04");
    check_ask(&Ask::Survey { range, except: vec![node] }, &format!("00 0104 01{node_hex}"));
    let scan = |work| {
        let own = Some(OwnScan { since: boot.into(), except: [(segment, SeqSet::from_range(0..7))].into() });
        Ask::Scan(Box::new(Scan { tenants: vec!["t".into()], work, own, assigned: Vec::new() }))
    };
    let rest = format!("01{boot_hex} 01{segment_hex}020007 00");
    let expr = logmesh_logql::parse(r#"{a="b"}"#).unwrap();
    let mut params = QueryParams::range(range.start, range.end, Duration::from_secs(5));
    (params.limit, params.series_max) = (9, 8);
    let part = logmesh_logql::plan(&expr, &params).unwrap().part().unwrap().clone();
    let part_hex = "07 7b613d2262227d 0104 010500 09 01 00 08";
    check_ask(&scan(Work::Part(part.clone())), &format!("01 010174 00 {part_hex} {rest}"));
    let pass = scan(Work::Pass(part.clone(), Pass::first().within(7)));
    check_ask(&pass, &format!("01 010174 05 {part_hex} 07 00 {rest}"));
    let list = Listing::Values("n".into());
    let streams = Work::Streams { range, selectors: vec!["{}".into()], list };
    check_ask(&scan(streams), &format!("01 010174 01 0104 01027b7d 02016e {rest}"));
    let ask = VolumeQuery { range, selector: None, step: None, grouping: Grouping::Values(vec!["n".into()]) };
    check_ask(&scan(Work::Volume(ask)), &format!("01 010174 02 0104 00 00 0101016e {rest}"));
    let ask = PatternsQuery { range, step: Duration::from_secs(5), query: "{}".into() };
    check_ask(&scan(Work::Patterns(ask)), &format!("01 010174 03 0104 0500 027b7d {rest}"));
    check_ask(&Ask::Follow(Box::new(Follow { tenant: "t".into(), part })), &format!("02 0174 {part_hex}"));
    check_answer(Answer::Failed("x".into()), "02 0178");
    check_answer(Answer::Unvouched, "03");
    let brief = Ask::Brief(BriefSurvey::new(&Default::default(), range, &[node]));
    check_ask(&brief, &format!("04 0104 {} 01{node_hex}", "00".repeat(16)));
    let answer = SurveyAnswer { members: [5; 16], rows: Vec::new(), damaged: BTreeMap::new(), register: None };
    let row = MemberRow::joining(node, 6, boot, "z".into(), 1);
    let row_hex = format!("{node_hex} 06 00 017a 01 {node_hex} {boot_hex} 00 01{boot_hex}");
    let survey = Answer::Survey { members: vec![row], answer };
    check_answer(survey, &format!("00 01{row_hex} {} 00 00", "05".repeat(16)));
}

#[test]
fn results_do_not_change() {
    let labels = Labels::new([("a".to_owned(), "b".to_owned())]);
    let entry = Entry {
        stream: 0,
        timestamp: Timestamp::from_nanos(2),
        rank: 3,
        line: "l".into(),
        stored: Some("s".into()),
        stored_metadata: None,
        labels: None,
        metadata: vec![("m".into(), "n".into())],
        parsed: Vec::new(),
    };
    let log = Partial::Log { streams: vec![labels.clone()], entries: vec![entry] };
    check_answer(
        scanned(Outcome::Partial(log)),
        "01 00 00 01 01 0161 0162 01 00 04 03 016c 010173 00 01 016d 016e 00 00 07060504",
    );
    let pane = |number, summary| Pane { number, summary };
    let panes = vec![pane(1, Summary::Least(1.0)), pane(2, Summary::Last(-1, 1.0))];
    let labels = SeriesLabels::new([("a".to_owned(), "b".to_owned())]);
    let series = SeriesPart { labels, first: 1, counts: vec![2], bytes: vec![3], panes };
    let metric = Partial::Metric { leaves: vec![vec![series]] };
    let (one, last) = ("000000000000f03f", "05 01 000000000000f03f");
    let expected = format!("01 00 01 01 01 01 0161 0162 01 0102 0103 02 01 02 {one} 02 {last} 00 07060504");
    check_answer(scanned(Outcome::Partial(metric)), &expected);
    check_answer(scanned(Outcome::Texts(vec!["t".into()])), "01 02 01 0174 00 07060504");
    let cells = vec![(1, VolumeCell { bytes: 2, entries: 3, chunks: 4 })];
    let volume = VolumeSeries { group: vec![("a".into(), "b".into())], cells };
    check_answer(scanned(Outcome::Volume(vec![volume])), "01 03 01 01 0161 0162 01 01 020304 00 07060504");
}

#[test]
fn large_metric_results_are_split_without_loss() {
    // 800 of these series exceed the maximum size of a message.
    let series = |number: usize| SeriesPart {
        labels: SeriesLabels::new([("number".to_owned(), number.to_string())]),
        first: 0,
        counts: vec![u64::MAX; 10_000],
        bytes: Vec::new(),
        panes: Vec::new(),
    };
    let sent: Vec<SeriesPart> = (0..800).map(series).collect();
    let parts = encode_and_decode(scanned(Outcome::Partial(Partial::Metric { leaves: vec![sent.clone()] })));
    assert!(parts.len() > 8, "{}", parts.len());
    assert_eq!(parts.iter().map(|part| part.read.rows).sum::<u64>(), 6);
    let mut arrived = Vec::new();
    for part in parts {
        let Outcome::Partial(Partial::Metric { leaves }) = part.outcome else { panic!("a metric result was sent") };
        arrived.extend(leaves.into_iter().flatten());
    }
    assert_eq!(arrived, sent);
}

#[test]
fn long_lists_are_split_and_short_ones_are_not() {
    let sent: Vec<String> = (0..20_000).map(|at| format!("{at:01000}")).collect();
    let parts = encode_and_decode(scanned(Outcome::Texts(sent.clone())));
    assert_eq!(parts.len(), 3);
    let texts = |part: Scanned| if let Outcome::Texts(texts) = part.outcome { texts } else { Vec::new() };
    assert_eq!(parts.into_iter().flat_map(texts).collect::<Vec<_>>(), sent);
    assert_eq!(encode_and_decode(scanned(Outcome::Streams(Vec::new()))).len(), 1);
    assert_eq!(
        encode_and_decode(scanned(Outcome::Partial(Partial::Log { streams: vec![], entries: vec![] }))).len(),
        1
    );
}

#[test]
fn large_volumes_are_split_without_loss() {
    let series = |number: usize| VolumeSeries {
        group: vec![("number".to_owned(), number.to_string())],
        cells: (0..2_000).map(|step| (step, VolumeCell { bytes: u64::MAX, entries: 1, chunks: 1 })).collect(),
    };
    let sent: Vec<VolumeSeries> = (0..1_000).map(series).collect();
    let parts = encode_and_decode(scanned(Outcome::Volume(sent.clone())));
    assert!(parts.len() > 2, "{}", parts.len());
    let volumes = |part: Scanned| if let Outcome::Volume(series) = part.outcome { series } else { Vec::new() };
    assert_eq!(parts.into_iter().flat_map(volumes).collect::<Vec<_>>(), sent);
    assert_eq!(encode_and_decode(scanned(Outcome::Volume(Vec::new()))).len(), 1);
    assert_eq!(encode_and_decode(scanned(Outcome::LevelPatterns(Vec::new()))).len(), 1);
}

#[test]
fn invalid_frames_and_endless_answers_are_rejected() {
    for frame in [&[][..], &[3, 1], &[2, 1], &[1], &[1, 1, 2, 3]] {
        assert!(AnswerDecoder::default().add(frame).is_err(), "{frame:?}");
    }
    let mut decoder = AnswerDecoder::default();
    let endless = vec![FrameKind::More as u8; PIECE_BYTES];
    let error = (0..1_000).find_map(|_| decoder.add(&endless).err());
    assert!(matches!(error, Some(AnswerError::TooLarge)), "{error:?}");
}
