//! Searches of unsealed records do not depend on how these were batched, and read only the runs of their time.

use logmesh_base::condition::Condition;
use logmesh_base::time::{TimeRange, Timestamp};

use super::world::{ALWAYS, BatchRows, World, at, segment, texts};
use crate::{ScanRequest, Settings};

fn with_blocks_of(block_bytes: usize) -> World {
    World::with(Settings { disk_reserve_bytes: 0, block_bytes, ..Settings::default() })
}

/// Appends batches of one line, each a second after the previous one.
fn append_lines(world: &World, seqs: std::ops::Range<u32>) {
    let batches = Vec::from_iter(seqs.clone().map(|seq| BatchRows::plain((seq % 7) as u8, seq.into(), 1)));
    world.append(&segment(0), seqs.start, &batches);
}

#[test]
fn a_tail_that_grows_between_searches_has_few_runs() {
    let world = with_blocks_of(1 << 20);
    for count in 1..=300 {
        append_lines(&world, count - 1..count);
        let (runs, _) = world.scan(&ScanRequest::new("default", ALWAYS, &[segment(0)]));
        assert_eq!(runs.iter().flat_map(texts).count(), count as usize);
        assert!(runs.len() <= 1 + count.ilog2() as usize, "{} runs for {count} batches", runs.len());
    }
}

#[test]
fn a_search_of_the_last_seconds_reads_the_end_of_the_tail() {
    let world = with_blocks_of(2_000);
    append_lines(&world, 0..500);
    let newest = TimeRange { start: Timestamp::from_nanos(at(495)), ..ALWAYS };
    let all = world.rows("default", &[segment(0)], ALWAYS).1.bytes_scanned;
    let (rows, outcome) = world.rows("default", &[segment(0)], newest);
    assert!(rows.len() == 5 && outcome.bytes_scanned * 10 < all, "{} of {all} bytes", outcome.bytes_scanned);
    // A store knows only the times of the batches that it has committed itself.
    let (world, _) = world.reopen();
    append_lines(&world, 500..502);
    assert_eq!(world.rows("default", &[segment(0)], newest).0.len(), 7);
    assert_eq!(world.rows("default", &[segment(0)], ALWAYS).0.len(), 502);
}

#[test]
fn a_view_has_exactly_the_batches_of_its_time() {
    let world = with_blocks_of(2_000);
    let tail = |view: &crate::db::View<'_>| Vec::from_iter(view.contents(&segment(0), &ALWAYS).unwrap().tail);
    let lengths = |view| [tail(&view).len(), tail(&view).len(), tail(&view).len()];
    append_lines(&world, 0..100);
    let old = world.store.db().view();
    append_lines(&world, 100..200);
    append_lines(&world, 210..300);
    assert_eq!((lengths(world.store.db().view()), lengths(old)), ([290; 3], [100; 3]));
    append_lines(&world, 200..210);
    assert!(tail(&world.store.db().view()).iter().map(|(seq, _)| *seq).eq(0..300));
    world.store.seal(&segment(0), 0..50).unwrap();
    assert_eq!(lengths(world.store.db().view()), [250; 3]);
}

#[test]
fn only_escapes_that_can_hide_a_text_keep_a_line_without_it() {
    let lines = [r#"{"a":"ERROR"}"#, r#"{"a":"\u0065rror"}"#, r#"{"a":"\"x\"\n"}"#, r#"{"a":"\\u0065rror"}"#, "{}"];
    let rows = (0..).zip(lines).map(|(second, line)| (1, at(second), Vec::new(), line.to_owned()));
    let world = with_blocks_of(2_000);
    world.append(&segment(0), 0, &[BatchRows { tenant: "default", chunks: vec![rows.collect()] }]);
    let kept = |condition: Condition| {
        let segments = [segment(0)];
        let request = ScanRequest { condition: Some(&condition), ..ScanRequest::new("default", ALWAYS, &segments) };
        let found = Vec::from_iter(world.scan(&request).0.iter().flat_map(texts));
        Vec::from_iter(
            (0..lines.len()).filter(|at| found.iter().any(|text| text.ends_with(&format!("{:?}", lines[*at])))),
        )
    };
    let (error, label) = (Condition::Value(b"error".to_vec()), |name: &str| Condition::StreamLabel(name.into(), None));
    assert_eq!(kept(Condition::Any(vec![error.clone(), label("pod")])), [0, 1, 3]);
    assert_eq!(kept(Condition::Any(vec![label("pod"), error, label("zone")])), [0, 1, 2, 3, 4]);
    assert_eq!(kept(Condition::Value(br#""x""#.to_vec())), [1, 2, 3]);
}
