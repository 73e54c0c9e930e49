//! Scans: selection, order, and what they avoid reading.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, Ordering};

use logmesh_base::record::Labels;
use logmesh_base::rows::{Automaton, AutomatonSource, Counting, LineCheck, LinePattern, LineTest, LineText, Literal};
use logmesh_base::segment::SegmentId;
use logmesh_base::seq_set::SeqSet;
use logmesh_base::time::{TimeRange, Timestamp};
use proptest::collection::vec;
use proptest::prelude::{ProptestConfig, any, prop_assert, prop_assert_eq, proptest};

use super::one_field::OneField;
use super::world::{ALWAYS, BatchRows, World, at, batches, labels, segment, texts};
use crate::{ScanRequest, Scanned};

fn seconds(start: i64, end: i64) -> TimeRange {
    TimeRange { start: Timestamp::from_nanos(at(start)), end: Timestamp::from_nanos(at(end)) }
}

/// Returns a store with ten batches of streams 0 to 2 within an hour. The first seven are sealed.
fn world() -> World {
    let world = World::new();
    let batches: Vec<BatchRows> = (0..10).map(|nth| BatchRows::plain((nth % 3) as u8, nth * 60, 60)).collect();
    world.append(&segment(0), 0, &batches);
    world.store.seal(&segment(0), 0..7).unwrap();
    world
}

#[test]
fn a_scan_of_some_batches_reports_missing_ones() {
    let world = world();
    let only = BTreeMap::from([(segment(0), SeqSet::from_iter([2, 5, 8, 12]))]);
    let segments = [segment(0)];
    let request = ScanRequest { only: Some(&only), ..ScanRequest::new("default", ALWAYS, &segments) };
    let (pieces, outcome) = world.scan(&request);
    let mut found: Vec<String> = pieces.iter().flat_map(texts).collect();
    let nth = |nth: i64| BatchRows::plain((nth % 3) as u8, nth * 60, 60).texts();
    let mut expected: Vec<String> = [2, 5, 8].into_iter().flat_map(nth).collect();
    found.sort();
    expected.sort();
    assert_eq!(found, expected);
    assert_eq!(outcome.damaged, [(segment(0), SeqSet::from_iter([12]))]);
}

#[test]
fn a_scan_ends_when_it_has_exceeded_its_bytes() {
    let (world, segments) = (world(), [segment(0)]);
    let scanned =
        |bytes_max| world.scan(&ScanRequest { bytes_max, ..ScanRequest::new("default", ALWAYS, &segments) }).1;
    let all = scanned(u64::MAX);
    assert_eq!(scanned(all.bytes_scanned), all);
    assert!((2..all.bytes_scanned).contains(&scanned(1).bytes_scanned));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn a_scan_returns_the_rows_of_range_and_streams(
        batches in batches(), from in 0i64..3600, length in 0i64..3600, wanted in 0u8..32, newest_first: bool, cut in 0u32..9
    ) {
        let world = World::new();
        world.append(&segment(0), 0, &batches);
        let cut = cut.min(u32::try_from(batches.len()).unwrap());
        if cut > 0 {
            world.store.seal(&segment(0), 0..cut).unwrap();
        }
        let range = seconds(from, from + length);
        let names: BTreeSet<String> = (0..5).filter(|stream| wanted >> stream & 1 == 1).map(|stream| labels(stream).to_string()).collect();
        let matches = |labels: &Labels| names.contains(&labels.to_string());
        let request = ScanRequest { segments: &[segment(0)], matches: &matches, newest_first, ..ScanRequest::new("default", range, &[]) };
        let (pieces, outcome) = world.scan(&request);
        let mut expected = Vec::new();
        for batch in batches.iter().filter(|batch| batch.tenant == "default") {
            for (row, text) in batch.chunks.iter().flatten().zip(batch.texts()) {
                if wanted >> row.0 & 1 == 1 && range.contains(Timestamp::from_nanos(row.1)) {
                    expected.push(text);
                }
            }
        }
        let mut found: Vec<String> = pieces.iter().flat_map(texts).collect();
        found.sort();
        expected.sort();
        prop_assert_eq!(outcome.rows_scanned, found.len() as u64);
        prop_assert_eq!(found, expected);
        let shape = |pieces: &[Scanned]| -> Vec<_> {
            pieces.iter().map(|piece| (piece.rows.timestamps.clone(), piece.rows.line_ends.clone())).collect()
        };
        let (bare, _) = world.scan(&ScanRequest { lines: LineText::Lengths, ..request.clone() });
        prop_assert_eq!(shape(&bare), shape(&pieces));
        let metadata = |piece: &Scanned, row| piece.rows.metadata_of(row).to_vec();
        for (bare, piece) in bare.iter().zip(&pieces) {
            prop_assert!((0..piece.rows.len()).all(|row| metadata(bare, row) == metadata(piece, row)));
        }
        for (nth, piece) in pieces.iter().enumerate() {
            prop_assert!(!piece.rows.is_empty());
            for stream in &piece.rows.streams {
                prop_assert!(piece.rows.timestamps[stream.rows.clone()].is_sorted());
            }
            let mut later = pieces[nth + 1..].iter().flat_map(|later| &later.rows.timestamps);
            let in_order = later.all(|time| if newest_first { *time <= piece.rest } else { *time >= piece.rest });
            prop_assert!(in_order);
        }
    }
}

impl AutomatonSource for Parity {
    fn automaton(&self, lines: usize) -> Option<&dyn Automaton> {
        assert!(lines > 0, "a block without candidates needs no automaton");
        (lines > 1).then_some(self)
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn a_scan_returns_only_lines_that_pass_the_tests(
        batches in batches(), pieces in vec((any::<usize>(), 0usize..9, any::<bool>(), any::<bool>(), any::<bool>()), 1..4)
    ) {
        let world = World::new();
        let rows: Vec<_> = batches.iter().filter(|batch| batch.tenant == "default").flat_map(|batch| batch.chunks.iter().flatten().zip(batch.texts())).collect();
        let is_even = |line: &[u8]| line.len().is_multiple_of(2);
        // Each test searches for a part of a line that exists.
        let tests: Vec<LineTest<'_>> = pieces.iter().filter(|_| !rows.is_empty()).map(|(row, length, ignore_case, negative, confirms)| {
            let line = &rows[row % rows.len()].0.3;
            let text: Vec<u8> = line.bytes().skip(row % (line.len() + 1)).take(*length).collect();
            let literal = Literal { text, ignore_case: *ignore_case };
            let literals = if literal.text.is_empty() { Vec::new() } else { vec![literal] };
            LineTest { in_metadata: false, open_ends: None, negative: *negative, patterns: vec![LinePattern {
                literals,
                confirm: confirms.then(|| Box::new(is_even) as LineCheck<'_>),
                automaton: (*confirms && row % 2 == 0).then_some(&Parity as &dyn AutomatonSource),
                escape: None,
            }] }
        }).collect();
        let passes = |line: &str| tests.iter().all(|test| {
            let pattern = &test.patterns[0];
            let has = |literal: &Literal| match literal.ignore_case {
                true => memchr::memmem::find(line.to_ascii_lowercase().as_bytes(), &literal.text.to_ascii_lowercase()).is_some(),
                false => memchr::memmem::find(line.as_bytes(), &literal.text).is_some(),
            };
            let matches = (pattern.literals.is_empty() || pattern.literals.iter().any(has)) && pattern.confirm.as_ref().is_none_or(|confirm| confirm(line.as_bytes()));
            matches != test.negative
        });
        let mut expected: Vec<String> = rows.iter().filter(|(row, _)| passes(&row.3)).map(|(_, text)| text.clone()).collect();
        expected.sort();
        let request = ScanRequest { segments: &[segment(0)], tests: &tests, ..ScanRequest::new("default", ALWAYS, &[]) };
        world.append(&segment(0), 0, &batches);
        for sealed in [false, true] {
            if sealed {
                world.store.seal(&segment(0), 0..u32::try_from(batches.len()).unwrap()).unwrap();
            }
            let (pieces, _) = world.scan(&request);
            let mut found: Vec<String> = pieces.iter().flat_map(texts).collect();
            found.sort();
            prop_assert_eq!(&found, &expected, "sealed: {}", sealed);
            let (bare, _) = world.scan(&ScanRequest { lines: LineText::Lengths, ..request.clone() });
            let lengths = |pieces: &[Scanned]| pieces.iter().map(|piece| piece.rows.line_ends.clone()).collect::<Vec<_>>();
            prop_assert_eq!(lengths(&bare), lengths(&pieces));
        }
    }
}

/// Matches lines of even length.
struct Parity;

impl Automaton for Parity {
    fn start(&self) -> u32 {
        0
    }

    fn read(&self, state: u32, text: &[u8]) -> u32 {
        (state + text.len() as u32) % 2
    }

    fn matches(&self, state: u32) -> bool {
        state == 0
    }

    fn states_end(&self) -> u32 {
        2
    }
}

/// A query that counts entries.
struct Counter {
    is_alike: bool,
    is_settled: bool,
    needs_lengths: bool,
}

impl Counting for Counter {
    fn alike_until(&self, _time: Timestamp) -> Option<Timestamp> {
        self.is_alike.then_some(Timestamp::MAX)
    }

    fn is_settled(&self, _labels: &Labels) -> bool {
        self.is_settled
    }

    fn reads_metadata(&self, _metadata: &[u8]) -> bool {
        !self.is_settled
    }

    fn needs_lengths(&self) -> bool {
        self.needs_lengths
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn entries_that_were_sent_again_count_once(
        batches in batches(), again in vec(any::<usize>(), 0..6), seals in vec(0u32..4, 4),
        range in (0i64..3600, 0i64..7200), (is_alike, is_settled, needs_lengths, has_tallies) in any::<(bool, bool, bool, bool)>()
    ) {
        let (world, peer) = (World::new(), World::new());
        let mut sent = batches.clone();
        sent.extend(again.iter().map(|at| batches[at % batches.len()].clone()));
        world.append(&segment(0), 0, &sent);
        peer.append(&segment(0), 0, &sent);
        let mut from = 0;
        for length in seals {
            let to = (from + length).min(u32::try_from(sent.len()).unwrap());
            if from < to {
                if has_tallies {
                    world.store.seal(&segment(0), from..to).unwrap();
                } else {
                    let extent = peer.store.seal(&segment(0), from..to).unwrap();
                    let sealed = peer.store.db().view().sealed(&extent.id).unwrap();
                    let bare = sealed.changed(|header| header.blocks.iter_mut().for_each(|block| block.tally = None));
                    world.store.adopt(&extent.id, &bare.to_bytes()).unwrap();
                }
            }
            from = to;
        }
        let range = seconds(range.0, range.1);
        let mut expected: BTreeMap<String, BTreeSet<(i64, String)>> = BTreeMap::new();
        for (stream, time, _, line) in batches.iter().filter(|batch| batch.tenant == "default").flat_map(|batch| batch.chunks.iter().flatten()) {
            if range.contains(Timestamp::from_nanos(*time)) {
                expected.entry(labels(*stream).to_string()).or_default().insert((*time, line.clone()));
            }
        }
        let counter = Counter { is_alike, is_settled, needs_lengths };
        let shorten = OneField::new("none");
        for lines in [LineText::Lengths, LineText::Excerpts(&shorten), LineText::Lines] {
            let request = ScanRequest { segments: &[segment(0)], lines, counting: Some(&counter), ..ScanRequest::new("default", range, &[]) };
            let (pieces, _) = world.scan(&request);
            let mut found: BTreeMap<String, (u64, u64)> = BTreeMap::new();
            for Scanned { rows, .. } in &pieces {
                for stream in &rows.streams {
                    let (count, bytes) = found.entry(stream.labels.to_string()).or_default();
                    *count += stream.rows.clone().map(|row| rows.count_of(row)).sum::<u64>();
                    *bytes += stream.rows.clone().map(|row| rows.line_len(row) as u64).sum::<u64>();
                }
            }
            let counts = |entries: &BTreeSet<(i64, String)>| (entries.len() as u64, entries.iter().map(|(_, line)| line.len() as u64).sum());
            let expected: BTreeMap<String, (u64, u64)> = expected.iter().map(|(stream, entries)| (stream.clone(), counts(entries))).collect();
            if needs_lengths {
                prop_assert_eq!(&found, &expected);
            }
            let only_counts = |counts: &BTreeMap<String, (u64, u64)>| counts.iter().map(|(stream, (count, _))| (stream.clone(), *count)).collect::<Vec<_>>();
            prop_assert_eq!(only_counts(&found), only_counts(&expected));
        }
    }
}

#[test]
fn blocks_outside_range_or_streams_are_not_read() {
    let world = world();
    let scan = |range, stream: u8| {
        let matches = move |found: &Labels| *found == labels(stream);
        world
            .scan(&ScanRequest {
                segments: &[segment(0)],
                matches: &matches,
                ..ScanRequest::new("default", range, &[])
            })
            .1
    };
    let all = scan(ALWAYS, 0);
    let some = scan(seconds(0, 5), 0);
    assert!(all.blocks_read > 4 && all.blocks_skipped > 4, "{all:?}");
    assert_eq!((some.blocks_read, some.rows_scanned), (1, 5));
    assert_eq!(scan(ALWAYS, 7).blocks_read, 0);
    assert_eq!(scan(seconds(4000, 5000), 0), crate::ScanOutcome::default());
}

#[test]
fn tenants_are_isolated() {
    let (rows, outcome) = world().rows("other", &[segment(0)], ALWAYS);
    assert_eq!((rows.len(), outcome.blocks_read), (0, 0));
}

#[test]
fn the_sink_can_end_a_scan() {
    let world = world();
    let request =
        ScanRequest { segments: &[segment(0)], newest_first: true, ..ScanRequest::new("default", ALWAYS, &[]) };
    let mut pieces = 0;
    let outcome = world.store.scan(&request, &mut |_| {
        pieces += 1;
        ControlFlow::Break(())
    });
    assert_eq!((pieces, outcome.unwrap().blocks_read <= 1), (1, true));
}

#[test]
fn the_first_rows_of_a_busy_window_do_not_wait_for_all_filters() {
    let world = World::new();
    let line = |nth: i64| if nth % 2 == 0 { "quokka " } else { "wombat " }.repeat(80);
    let rows = (0..1000).map(|nth| (0, at(nth), Vec::new(), line(nth))).collect();
    world.append(&segment(0), 0, &[BatchRows { tenant: "default", chunks: vec![rows] }]);
    world.store.seal(&segment(0), 0..1).unwrap();
    let literals = vec![Literal { text: b"quokka".to_vec(), ignore_case: false }];
    let tests = [LineTest {
        in_metadata: false,
        open_ends: None,
        negative: false,
        patterns: vec![LinePattern { literals, confirm: None, automaton: None, escape: None }],
    }];
    let segments = [segment(0)];
    for newest_first in [false, true] {
        let request = ScanRequest { tests: &tests, newest_first, ..ScanRequest::new("default", ALWAYS, &segments) };
        let (pieces, all) = world.scan(&request);
        assert_eq!((pieces.len(), all.blocks_skipped), (500, 500));
        for [piece, next] in pieces.array_windows() {
            let time = next.rows.timestamps[0];
            assert!(if newest_first { time <= piece.rest } else { time >= piece.rest });
        }
        let first = world.store.scan(&request, &mut |_| ControlFlow::Break(())).unwrap();
        assert!(first.blocks_skipped < 250, "{first:?}");
    }
}

#[test]
fn streams_are_listed_once() {
    let world = world();
    world.append(&segment(1), 0, &[BatchRows::plain(7, 0, 1), BatchRows::plain(0, 0, 1)]);
    let both = [segment(0), segment(1)];
    let streams = |tenant, range, segments: &[SegmentId]| {
        let (request, mut found) = (crate::StreamRequest { tenant, range, required: &[] }, Vec::new());
        let outcome = world.store.streams(request, segments, &mut |labels| found.push(labels.to_string()));
        assert_eq!(outcome, crate::ScanOutcome::default());
        found.sort();
        found
    };
    let named = |streams: &[u8]| streams.iter().map(|stream| labels(*stream).to_string()).collect::<Vec<_>>();
    assert_eq!(streams("default", ALWAYS, &both), named(&[0, 1, 2, 7]));
    assert_eq!(streams("other", ALWAYS, &both), named(&[]));
    assert_eq!(streams("default", seconds(4000, 4001), &both), named(&[]));
}

#[test]
fn concurrent_changes_never_hide_or_duplicate_rows() {
    let (world, copy) = (World::new(), World::new());
    let batches: Vec<BatchRows> = (0..40).map(|nth| BatchRows::plain((nth % 4) as u8, nth * 10, 10)).collect();
    copy.append(&segment(0), 0, &batches);
    let extent = copy.store.seal(&segment(0), 0..40).unwrap();
    let bytes = copy.store.extent_bytes(&extent.id).unwrap();
    world.append(&segment(0), 0, &batches);
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for from in (0..40).step_by(4) {
                world.store.seal(&segment(0), from..from + 4).unwrap();
            }
            world.store.seal(&segment(0), 0..8).unwrap();
            world.store.adopt(&extent.id, &bytes).unwrap();
            world.store.quarantine(&segment(0), &SeqSet::from_range(0..40)).unwrap();
            done.store(true, Ordering::Release);
        });
        loop {
            let last = done.load(Ordering::Acquire);
            let (rows, outcome) = world.rows("default", &[segment(0)], ALWAYS);
            assert_eq!(
                (rows.len(), rows.iter().collect::<BTreeSet<_>>().len(), outcome.damaged),
                (400, 400, Vec::new())
            );
            if last {
                break;
            }
        }
    });
}
