//! Tests that words are counted from stencils and rollups, and that the counts stay exact.

use logmesh_base::record::DETECTED_LEVEL;
use proptest::collection::vec;
use proptest::prelude::{ProptestConfig, prop_assert_eq, proptest};

use super::coalescing::settle;
use super::erasure::erase;
use super::questions::{ALL, Question, question};
use super::restores::packaged;
use super::window_index::index;
use super::world::{BatchRows, World, at, hour, segment};
use crate::Settings;
use crate::columns::Decoder;
use crate::counts::{Counts, Part};
use crate::damage::{Target, flip, search};
use crate::keys::{Family, extent_key};
use crate::sections::Tag;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn counts_of_words_equal_those_from_blocks(steps in vec((0..10, 0..4_u32, 0..600_i64, vec(question(), 4)), 3..8)) {
        let (world, mut next, mut last) = (world(), [0; 4], pods(0));
        for (step, part, start, questions) in steps {
            let (id, seq) = (segment(part), next[part as usize]);
            // A client sends its last batch again. Other batches are often late.
            last = if step == 3 { last } else { pods(start) };
            world.append(&id, seq, &[last.clone()]);
            next[part as usize] += 1;
            (step > 0).then(|| world.store.seal(&id, seq..seq + 1).unwrap());
            (step == 4).then(|| erase(&world, "of id 1"));
            for (question, word) in questions.iter().zip(["timeout", "ok", "ad", "of id"]) {
                let question = Question { with_bytes: false, by_app: step == 5, stream: None, ..question.clone() };
                let [counted, read] = [true, false].map(|is_counted| Question { word: Some((word, is_counted)), ..question.clone() });
                prop_assert_eq!(counted.counts(&world), read.counts(&world), "{:?}", counted);
                if step % 2 == 0 { index(&world) } else { drop(settle(&world)) }
            }
        }
    }
}

#[test]
fn a_chart_of_a_word_reads_no_block_and_with_an_index_no_header() {
    let world = world();
    world.append(&segment(0), 0, &[pods(0)]);
    let id = world.store.seal(&segment(0), 0..1).unwrap().id;
    let expected = Question { word: Some(("timeout", false)), ..TIMEOUTS }.counts(&world);
    assert_eq!((expected.len(), expected.values().sum()), (11, 400));
    let blocks = world.store.db().view().extent(&id).unwrap().header.blocks.len();
    (0..blocks).for_each(|block| flip(&world.store, Target::Block(id, block), 20).unwrap());
    assert_eq!(TIMEOUTS.counts(&world), expected);
    index(&world);
    let world = world.reopen().0;
    let db = world.store.db();
    db.rocks.delete_cf(db.family(Family::Extents), extent_key(&id)).unwrap();
    assert_eq!(TIMEOUTS.counts(&world), expected);
}

#[test]
fn a_chart_of_a_word_reads_no_extent_whose_counts_the_index_has_merged() {
    let world = world();
    let ids = Vec::from_iter((0..9).map(|seq| {
        world.append(&segment(0), seq, &[pods(60 * i64::from(seq))]);
        world.store.seal(&segment(0), seq..seq + 1).unwrap().id
    }));
    let questions = [30, 600].map(|step| Question { step, ..TIMEOUTS });
    let expected = questions.clone().map(|it| Question { word: Some(("timeout", false)), ..it }.counts(&world));
    assert_eq!(expected.each_ref().map(|counts| counts.values().sum::<u64>()), [3_600; 2]);
    index(&world);
    let db = world.store.db();
    for place in ids.iter().map(|id| db.view().extent(id).unwrap().place) {
        let (start, end) = place.bounds();
        db.rocks.delete_range_cf(db.family(place.family()), start, end).unwrap();
    }
    assert_eq!(questions.each_ref().map(|question| question.counts(&world)), expected);
    db.unindexed.lock().present.clear();
    assert!(questions[0].counts(&world).is_empty());
}

#[test]
fn no_merged_stencil_keeps_an_erased_word() {
    let world = world();
    for seq in 0..3 {
        world.append(&segment(0), seq, &[pods(60 * i64::from(seq))]);
        world.store.seal(&segment(0), seq..seq + 1).unwrap();
    }
    let has_stencil = || {
        index(&world);
        let (view, decoder) = (world.store.db().view(), &mut Decoder::new().unwrap());
        let page = view.window_index(hour(), "default").unwrap().merged(0).unwrap().to_vec();
        String::from_utf8_lossy(&Counts::open(&page).unwrap().expand(Part::Stencils, decoder).unwrap())
            .contains("timeout")
    };
    assert!(has_stencil());
    erase(&world, "timeout");
    assert!(!has_stencil() && Question { step: 30, ..TIMEOUTS }.counts(&world).is_empty());
}

#[test]
fn a_repaired_or_restored_extent_has_its_counts() {
    let (source, repaired, restored) = (world(), world(), world());
    source.append(&segment(0), 0, &[pods(0)]);
    let id = source.store.seal(&segment(0), 0..1).unwrap().id;
    repaired.store.adopt(&id, &source.store.db().view().extent_bytes(&id).unwrap()).unwrap();
    restored.store.restore(&packaged(&source, 0..1), &[]).unwrap();
    let expected = Question { word: Some(("timeout", false)), ..TIMEOUTS }.counts(&source);
    for world in [repaired, restored] {
        flip(&world.store, Target::Block(id, 0), 20).unwrap();
        assert_eq!(TIMEOUTS.counts(&world), expected);
    }
}

#[test]
fn an_extent_of_an_older_release_gets_its_counts_in_the_background() {
    let (peer, world) = (world(), world());
    peer.append(&segment(0), 0, &[pods(0)]);
    let id = peer.store.seal(&segment(0), 0..1).unwrap().id;
    let old = peer.store.db().view().sealed(&id).unwrap().changed(|it| it.sections.insert(Tag::Counts, Vec::new()));
    world.store.adopt(&id, &old.to_bytes()).unwrap();
    let expected = TIMEOUTS.counts(&world);
    assert_eq!([(); 2].map(|()| world.store.convert().unwrap()), [Some(vec![id]), None]);
    flip(&world.store, Target::Block(id, 0), 20).unwrap();
    assert_eq!((expected.values().sum::<u64>(), TIMEOUTS.counts(&world)), (400, expected));
}

#[test]
fn no_stencil_keeps_an_erased_word() {
    let world = world();
    world.append(&segment(0), 0, &[pods(0)]);
    let id = world.store.seal(&segment(0), 0..1).unwrap().id;
    let has_stencil = || {
        let (directory, sealed) = (tempfile::TempDir::new().unwrap(), world.store.db().view().sealed(&id).unwrap());
        std::fs::write(directory.path().join("filters"), sealed.filters.unwrap()).unwrap();
        !search(directory.path(), "timeout of id 1").is_empty()
    };
    assert!(has_stencil());
    erase(&world, "timeout");
    assert!(!has_stencil() && TIMEOUTS.counts(&world).is_empty());
}

const TIMEOUTS: Question = Question { step: 5, by_level: true, by_app: false, word: Some(("timeout", true)), ..ALL };

fn world() -> World {
    World::with(Settings { block_bytes: 32 << 10, index_streams_min: 8, ..Settings::default() })
}

/// Returns 2,000 lines of 200 streams in 50 seconds. A fifth are timeouts.
fn pods(start: i64) -> BatchRows {
    let row = |nth: i64| {
        let (level, word) = if nth % 5 == 0 { ("error", "timeout") } else { ("info", "ok") };
        let line = format!("{word} of id {:x}", (start * 7_919 + nth) * 104_729 % 0xfff_ffff * 16 + 1);
        ((nth * 7 % 200) as u8, at(start) + nth * 25_000_000, vec![(DETECTED_LEVEL.into(), level.into())], line)
    };
    BatchRows { tenant: "default", chunks: vec![(0..2_000).map(row).collect()] }
}
