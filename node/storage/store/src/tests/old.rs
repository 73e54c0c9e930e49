//! Extents as the writers of formats 2 and 5 have sealed them, and tests that scans read them before they are converted.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use bytes::Bytes;
use logmesh_base::record::Labels;
use logmesh_base::rows::{LinePattern, LineTest, Literal};
use logmesh_base::seq_set::SeqSet;
use logmesh_base::time::{TimeRange, Timestamp};
use logmesh_blocks::RowSet;
use proptest::prelude::{any, prop_assert, proptest};

use super::foreign::rows;
use super::questions::{ALL, Question};
use super::world::{ALWAYS, BatchRows, World, at, labels, segment, texts};
use crate::columns::{Column, ColumnError};
use crate::damage::plant;
use crate::extent::Sealed;
use crate::layout::Layout;
use crate::object::{ExtentCopy, Object};
use crate::{Foreign, Located, ScanRequest, Settings, Unread, escaped_rows, old};

#[test]
fn frozen_extents_have_the_batches_that_were_sealed() {
    for layout in OLD {
        let extents = &frozen(layout)[..2];
        let found = Vec::from_iter(extents.iter().flat_map(|extent| extent.batches().unwrap()));
        assert_eq!(found, Vec::from_iter((0..).zip(sample()).map(|(seq, batch)| batch.canonical(&segment(0), seq))));
        for Sealed { header, .. } in extents.iter().map(|extent| extent.open().unwrap()) {
            assert!(header.layout == layout && header.blocks.len() > 1);
            assert!(header.blocks.iter().all(|block| escaped_rows::of(block) == RowSet::All));
        }
    }
}

#[test]
fn old_extents_in_the_store_and_in_objects_give_the_answers_of_their_batches() {
    for layout in OLD {
        check_answers(&planted(layout, Settings::default()));
        let (object, reader) = (frozen_object(layout), World::new());
        let located = |entry: &crate::object::Entry| Located { object: 0, entry: entry.clone(), seqs: entry.id.seqs() };
        let extents = Vec::from_iter(object.footer().entries()[..2].iter().map(located));
        check_answers(&World { store: reader.store.scanning(Foreign::new(Box::new(object), extents)), ..reader });
    }
}

#[test]
fn a_scan_rebuilds_only_the_extents_that_it_needs_and_each_in_bounded_parts() {
    let (world, segments) = (World::new(), [segment(0), segment(1)]);
    frozen(Layout::Two).iter().for_each(|extent| plant(&world.store, extent).unwrap());
    let all = ScanRequest::new("default", ALWAYS, &segments);
    let sizes = Vec::from_iter(world.scan(&all).0.iter().map(|piece| piece.rows.lines.len()));
    assert!(sizes.iter().sum::<usize>() > 20 << 20 && sizes.iter().all(|size| *size <= 16 << 20), "{sizes:?}");
    let early = TimeRange { end: Timestamp::from_nanos(at(1_000)), ..ALWAYS };
    let matches = &|found: &Labels| *found == labels(1);
    let is_cancelled = &|| true;
    for request in [
        ScanRequest { range: early, ..all.clone() },
        ScanRequest { matches, ..all.clone() },
        ScanRequest { bytes_max: 1, ..all.clone() },
        ScanRequest { is_cancelled, ..all.clone() },
    ] {
        let explain = &|details: crate::ScanDetails| assert!(details.blocks_without_index < 10, "{details:?}");
        assert!(world.scan(&ScanRequest { explain, ..request }).1.bytes_scanned < 20_000);
    }
}

#[test]
fn malformed_blocks_of_format_2_are_refused() {
    let (block, rows) = frozen_block(1);
    let changed = |at: usize, byte: u8| old::decode(&[&block[..at], &[byte], &block[at + 1..]].concat(), rows).err();
    assert_eq!([changed(0, 1), changed(1, 4)], [Some(ColumnError::Version); 2]);
    assert_eq!((changed(2, 1), changed(2, 2)), (None, Some(ColumnError::Compression)));
    assert_eq!(old::decode(&block, rows + 1).err(), Some(ColumnError::Length));
    let with_lines = |raw_bytes| {
        let mut block = vec![2, 0, 1, 0, 0, 0, 0];
        Column { raw_bytes, stored: &[0; 100] }.put(&mut block);
        old::decode(&block, 0).err()
    };
    assert_eq!([25_500, 25_501].map(with_lines), [Some(ColumnError::Lz4), Some(ColumnError::TooLarge)]);
}

proptest! {
    #[test]
    fn a_changed_block_of_format_2_never_panics(extent in 0usize..2, (at, byte) in any::<(usize, u8)>()) {
        let (block, count) = frozen_block(extent);
        let (at, mut block) = (at % block.len(), block.to_vec());
        block[at] = byte;
        if let Ok(rows) = old::decode(&block, count) {
            (0..count).for_each(|row| _ = rows.row(row, 0));
        }
        prop_assert!(old::decode(&block[..at], count).is_err());
    }
}

pub(super) const OLD: [Layout; 2] = [Layout::Two, Layout::Five];

/// Returns the extents of [`sample`], in format 2 the first with zstd and the second with LZ4. Further segments follow: in
/// format 2 one with 20 MiB, and in format 5 the four of [`super::headers`].
pub(super) fn frozen(layout: Layout) -> Vec<ExtentCopy> {
    frozen_object(layout).extents().map(Result::unwrap).collect()
}

/// These files must never change, because no writer of their formats exists.
pub(super) fn frozen_object(layout: Layout) -> Object {
    let bytes =
        if layout == Layout::Two { &include_bytes!("format-2.bin")[..] } else { include_bytes!("format-5.bin") };
    Object::decode(Bytes::from_static(bytes)).unwrap()
}

/// Returns a store that an older release has filled with [`sample`].
pub(super) fn planted(layout: Layout, settings: Settings) -> World {
    let world = World::with(Settings { disk_reserve_bytes: 0, ..settings });
    frozen(layout)[..2].iter().for_each(|extent| plant(&world.store, extent).unwrap());
    world.reopen().0
}

/// Checks that a store answers as one that has [`sample`] in its tail.
pub(super) fn check_answers(world: &World) {
    let tail = World::new();
    tail.append(&segment(0), 0, &sample());
    for kind in 0..32 {
        let [by_level, is_hiding, is_short, is_partial, is_one] = [1, 2, 4, 8, 16].map(|bit| kind & bit > 0);
        let (seconds, step) = if is_short { ((15, 55), 10) } else { (ALL.seconds, ALL.step) };
        let (stream, without) = (is_one.then_some(1), (9, if is_partial { 0 } else { 9 }));
        let question = Question { stream, seconds, step, by_level, is_hiding, with_bytes: is_one, without, ..ALL };
        let answers = |world| (question.lines(world), question.counts(world));
        assert_eq!(answers(world), answers(&tail), "{question:?}");
    }
    assert_eq!(ALL.streams(world), ALL.streams(&tail));
    for (text, tenant) in [("status=500", "default"), ("served", "other"), ("dmin/607", "default")] {
        let literals = vec![Literal { text: text.into(), ignore_case: false }];
        let patterns = vec![LinePattern { literals, confirm: None, automaton: None, escape: None }];
        let (tests, segments) =
            (&[LineTest { in_metadata: false, open_ends: None, negative: false, patterns }], [segment(0)]);
        let request = ScanRequest { tests, ..ScanRequest::new(tenant, ALWAYS, &segments) };
        let found = rows(&world.store, request.clone()).0;
        assert!(!found.is_empty() && found == rows(&tail.store, request).0, "{text}");
    }
    let seqs = SeqSet::from_iter([0, 2, 3]);
    assert_eq!(exported(world, &seqs), exported(&tail, &seqs));
}

/// Returns the rows of some batches, from pages of at most seven.
fn exported(world: &World, seqs: &SeqSet) -> Vec<String> {
    let (segments, mut found) = ([segment(0)], Vec::new());
    let request = ScanRequest::new("default", ALWAYS, &segments);
    let portions = world.store.portions(&request).0.into_iter().filter(|portion| portion.bytes > 100);
    assert!(BTreeSet::from_iter(portions.flat_map(|it| Vec::from_iter(it.seqs.iter()))).is_superset(&[0, 3].into()));
    let mut unread = Unread { batches: [(segment(0), seqs.clone())].into(), ..Unread::default() };
    while !unread.batches.is_empty() {
        let page = world.store.scan_accepted(&request, &unread, &mut |rows, accepted, taken| {
            assert_eq!(accepted, vec![None; rows.len()]);
            found.extend(texts(&crate::Scanned { rows, rest: Timestamp::MIN }).into_iter().skip(taken).take(7));
            ControlFlow::Break(taken + 7)
        });
        unread = page.unread;
    }
    found.sort();
    found
}

/// Returns the first block of an extent of format 2, and the number of its rows.
fn frozen_block(extent: usize) -> (Bytes, usize) {
    let Sealed { header, blocks, .. } = frozen(Layout::Two)[extent].open().unwrap();
    (blocks[0].clone(), header.blocks[0].row_count())
}

/// Returns the batches of the first segment of each frozen object, which has the extents 0..3 and 3..6. Some entries were sent
/// again, within an extent and in the other one, with equal and with other metadata.
pub(super) fn sample() -> Vec<BatchRows> {
    let row = |nth: i64| {
        let line = match nth % 5 {
            0 => format!(r#"{{"status":{},"user":{{"id":{nth}}},"msg":"é \"served\""}}"#, 200 + nth % 3 * 100),
            1 => format!("status={} took={}.5ms trace={:016x}", 200 + nth % 2 * 300, nth * 7, nth * 0x1234_5678_9abc),
            2 => format!("GET /%61dmin/{nth}?q=a%20b HTTP/1.1"),
            3 => String::new(),
            _ => format!("line {nth}\nof two"),
        };
        let metadata = Vec::from_iter((nth % 4 > 0).then(|| ("user".to_owned(), format!("u{}", nth % 7))));
        ((nth / 60 + nth % 3) as u8, at(nth / 2) + nth % 2 * 7, metadata, line)
    };
    let batch = |tenant, rows: std::ops::Range<i64>| {
        let rows = Vec::from_iter(rows.rev().map(row));
        BatchRows { tenant, chunks: rows.chunks(25).map(<[_]>::to_vec).collect() }
    };
    let mut again = batch("default", 20..40);
    again.chunks[0].iter_mut().step_by(2).for_each(|row| row.2.push(("retry".to_owned(), "1".to_owned())));
    let [first, second, third] = [0..60, 60..120, 600..660].map(|rows| batch("default", rows));
    vec![first, second, again, third, batch("other", 0..30), batch("default", 100..130)]
}
