//! Questions for the tests of window indexes, and the comparison of their answers with and without an index.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use logmesh_base::record::Labels;
use logmesh_base::rows::{Counting, LinePattern, LineTest, LineText, Literal};
use logmesh_base::segment::{SegmentId, Window};
use logmesh_base::selection::Required;
use logmesh_base::seq_set::SeqSet;
use logmesh_base::stencil::open_ends;
use logmesh_base::time::{TimeRange, Timestamp};
use parking_lot::Mutex;
use proptest::prelude::{Strategy, any, prop_oneof};

use super::counts::Ending;
use super::world::{ALWAYS, World, at, segment, texts};
use crate::{Hiding, NewsRequest, Precision, ScanRequest, StreamRequest, TextRequest};

#[derive(Clone, Debug)]
pub(super) struct Question {
    pub(super) stream: Option<u8>,
    pub(super) seconds: (i64, i64),
    pub(super) step: i64,
    pub(super) by_level: bool,
    pub(super) by_app: bool,
    /// Whether to add the sizes of the lines to their number.
    pub(super) with_bytes: bool,
    pub(super) is_hiding: bool,
    /// The window of each segment, counted from that of [`segment`].
    pub(super) hours: [u32; 4],
    /// The part of a segment that is left out, and of one that is read from its second batch on.
    pub(super) without: (u32, u32),
    /// A text that the lines must have, and whether stencils may answer for it.
    pub(super) word: Option<(&'static str, bool)>,
}

pub(super) const ALL: Question = Question {
    stream: None,
    seconds: (0, 3_600),
    step: 7_200,
    by_level: false,
    by_app: true,
    with_bytes: false,
    is_hiding: false,
    hours: [0; 4],
    without: (9, 9),
    word: None,
};
pub(super) const KINDS: [Question; 3] =
    [ALL, Question { stream: Some(7), ..ALL }, Question { by_app: false, with_bytes: true, ..ALL }];

impl Counting for Question {
    fn alike_until(&self, time: Timestamp) -> Option<Timestamp> {
        let step = self.step as u64 * 1_000_000_000;
        Some(Timestamp::from_nanos((time.as_nanos() as u64).next_multiple_of(step) as i64))
    }

    fn is_settled(&self, _labels: &Labels) -> bool {
        !self.by_level
    }

    fn reads_metadata(&self, metadata: &[u8]) -> bool {
        self.by_level && !metadata.is_empty()
    }

    fn needs_lengths(&self) -> bool {
        self.with_bytes
    }
}

impl Question {
    /// Moves the segments to these hours, and the start and the end of the range into two of them.
    pub(super) fn within(&self, hours: [u32; 4]) -> Self {
        let mut shifts = [self.without.0, self.without.1].map(|any| 3_600 * i64::from(hours[any as usize % 4]));
        shifts.sort_unstable();
        Self { hours, seconds: (self.seconds.0 + shifts[0], self.seconds.1 + shifts[1]), ..self.clone() }
    }

    pub(super) fn segment(&self, part: u32) -> SegmentId {
        let hour = self.hours.get(part as usize).unwrap_or(&0);
        SegmentId { window: Window(segment(0).window.0 + hour), ..segment(part) }
    }

    pub(super) fn segments(&self) -> Vec<SegmentId> {
        (0..4).filter(|part| *part != self.without.0).map(|part| self.segment(part)).collect()
    }

    fn ask<T>(&self, ask: impl FnOnce(ScanRequest<'_>) -> T) -> T {
        let [start, end] = [self.seconds.0, self.seconds.1].map(|second| Timestamp::from_nanos(at(second)));
        let app = self.stream.map(|stream| format!("app-{stream}"));
        let test = self.word.map(|(word, is_counted)| {
            let literals = vec![Literal { text: word.into(), ignore_case: false }];
            let patterns = vec![LinePattern { literals, confirm: None, automaton: None, escape: None }];
            let open_ends = open_ends(word.as_bytes(), [true; 2]).filter(|_| is_counted);
            LineTest { negative: false, patterns, in_metadata: false, open_ends }
        });
        ask(ScanRequest {
            tests: test.as_slice(),
            matches: &|labels| app.is_none() || labels.value("app") == app.as_deref(),
            required: &Vec::from_iter(app.iter().flat_map(|app| {
                [
                    Required::one_of("zone", ["a"]),
                    Required { is_prefix: self.with_bytes, ..Required::one_of("app", [app, "App-11"]) },
                ]
            })),
            needs_label: &|name| name == "zone" || self.by_app || app.is_some(),
            only: Some(&[(self.segment(self.without.1), SeqSet::from_range(1..99))].into()),
            hiding: self.is_hiding.then_some(&Ending(b'a') as &dyn Hiding),
            ..ScanRequest::new("default", TimeRange { start, end }, &self.segments())
        })
    }

    pub(super) fn counts(&self, world: &World) -> BTreeMap<String, u64> {
        let counts = Mutex::new(BTreeMap::new());
        let add = |rows: logmesh_base::rows::Rows| {
            for (stream, row) in rows.streams.iter().flat_map(|it| it.rows.clone().map(move |row| (it, row))) {
                let level = self.by_level.then(|| rows.metadata_of(row));
                let name = Vec::from_iter(stream.labels.iter().filter(|(name, _)| self.by_app || *name == "zone"));
                let key = format!("{name:?} {:?} {level:?}", self.alike_until(rows.timestamps[row]));
                *counts.lock().entry(key).or_default() +=
                    rows.count_of(row) + u64::from(self.with_bytes) * rows.line_len(row) as u64;
            }
            ControlFlow::Continue(())
        };
        self.ask(|all| {
            world
                .store
                .scan_unordered(&ScanRequest { lines: LineText::Lengths, counting: Some(self), ..all }, &add)
                .unwrap()
        });
        counts.into_inner()
    }

    /// Returns the lines, and the batches that the scan has missed.
    pub(super) fn lines(&self, world: &World) -> Vec<String> {
        let (pieces, outcome) = self.ask(|request| world.scan(&ScanRequest { newest_first: self.by_level, ..request }));
        for (at, piece) in pieces.iter().enumerate() {
            let mut later = pieces[at + 1..].iter().flat_map(|later| &later.rows.timestamps);
            assert!(
                later.all(|time| if self.by_level { *time <= piece.rest } else { *time >= piece.rest }),
                "{self:?}"
            );
        }
        let mut lines =
            Vec::from_iter(pieces.iter().flat_map(texts).chain(outcome.damaged.iter().map(|it| format!("{it:?}"))));
        lines.sort();
        lines
    }

    /// Checks that each entry of a batch that is not known has a footprint.
    fn check_footprints(&self, world: &World) {
        self.ask(|request @ ScanRequest { tenant, range, required, segments, only, .. }| {
            let news = world.store.news(NewsRequest {
                streams: StreamRequest { tenant, range, required },
                select: &number,
                segments,
                only: only.unwrap(),
                known: &[(segments[0], SeqSet::from_range(0..99))].into(),
                known_range: ALWAYS,
                precision: if self.by_level { Precision::Pushes } else { Precision::Streams },
                footprints_max: 1_000,
                is_cancelled: &|| false,
            });
            for rows in world.scan(&ScanRequest { segments: &segments[1..], ..request }).0.iter().map(|it| &it.rows) {
                for (stream, row) in rows.streams.iter().flat_map(|it| it.rows.clone().map(move |row| (it, row))) {
                    let mut own =
                        news.footprints.iter().flatten().filter(|it| Some(it.stream) == number(&stream.labels));
                    assert!(own.any(|it| (it.first..=it.last).contains(&rows.timestamps[row].as_nanos())), "{self:?}");
                }
            }
        });
    }

    pub(super) fn streams(&self, world: &World) -> BTreeSet<String> {
        self.ask(|ScanRequest { tenant, range, required, segments, matches, .. }| {
            let (request, mut apps) = (StreamRequest { tenant, range, required }, BTreeSet::new());
            let mut rest = segments.to_vec();
            if required.is_empty() && self.by_level && segments.len() == 4 {
                let request =
                    TextRequest { streams: request, name: Some("app"), decide: &|_| Some(true), hiding: None };
                rest = world.store.label_texts(request, segments, &mut |app| _ = apps.insert(app.to_owned()));
            }
            let add =
                &mut |labels: &Labels| apps.extend(labels.value("app").filter(|_| matches(labels)).map(str::to_owned));
            world.store.streams(request, &rest, add);
            apps
        })
    }
}

pub(super) fn compare(world: &World, question: &Question) {
    question.check_footprints(world);
    // A listing can have streams that are only near its range.
    let (start, end) = question.seconds;
    let whole = Question { seconds: (start / 3_600 * 3_600, (end + 3_599) / 3_600 * 3_600), ..question.clone() };
    let answer = || (question.counts(world), question.lines(world), whole.streams(world));
    let (with, listed) = (answer(), question.streams(world));
    let present = std::mem::take(&mut world.store.db().unindexed.lock().present);
    assert_eq!(with, answer(), "{question:?}");
    assert!(
        with.0.keys().all(|key| !question.by_app || listed.iter().any(|app| key.contains(app))),
        "{question:?}: {listed:?}"
    );
    world.store.db().unindexed.lock().present = present;
}

pub(super) fn question() -> impl Strategy<Value = Question> {
    let seconds = prop_oneof![(0..1_i64, 3_600..3_601_i64), (0..300_i64, 300..700_i64)];
    let step = proptest::sample::select(vec![30, 45, 120, 7_200]);
    (0..24_u8, seconds, step, any::<[bool; 3]>(), 0..6, (0..12_u32, 0..12_u32)).prop_map(
        |(stream, seconds, step, [by_level, by_app, with_bytes], hiding, without)| Question {
            stream: (stream < 12).then_some(stream),
            seconds,
            step,
            by_level,
            by_app,
            with_bytes,
            is_hiding: hiding == 0,
            hours: [0; 4],
            without,
            word: None,
        },
    )
}

pub(super) fn number(labels: &Labels) -> Option<u64> {
    labels.value("app")?.strip_prefix("app-")?.parse().ok()
}
