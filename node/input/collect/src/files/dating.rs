//! Gives the records of an open file their times, and counts the reasons why these may be wrong.

use std::collections::BTreeMap;
use std::time::Duration;

use logmesh_base::time::Timestamp;
use logmesh_ingest::Repeats;
use logmesh_ingest::table::Row;
use logmesh_ingest::timestamps::{Doubt, FoundTimestamp, Neighbours, TimestampFormat, TimestampReader};

use super::lines::Text;
use crate::status::SourceStatus;
use crate::times::{Times, between, width};

/// The state that is not part of a position.
pub(super) struct Dating {
    /// The last timestamp since the reader was at the end, and whether its line is of unknown age. Lines without one follow it.
    dated: Option<(Timestamp, bool)>,
    /// The timestamp of the line before.
    previous: Option<FoundTimestamp>,
    neighbours: Neighbours,
    repeats: Repeats,
    /// Number of records for each cause, until they are reported.
    causes: BTreeMap<Cause, u64>,
}

/// The place of a record's timestamp.
#[derive(Clone, Copy)]
pub(super) enum Source<'a> {
    /// The value of the field that the job names, and the records after it.
    Field(&'a str, &'a [Text]),
    /// The line, or its columns. The records after it show whether a date is only mentioned.
    Line(&'a Row<'a>, &'a [Text]),
}

/// The times between which a line can have been written.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    /// [`Timestamp::MIN`] for a line that was there before the node watched its file.
    pub(super) earliest: Timestamp,
    pub(super) latest: Timestamp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    Doubt(Doubt),
    /// A line of unknown age, or of a job that names a format, neither has a timestamp nor follows one.
    Missing,
    Future,
    /// A time without a zone is some hours before its line was written.
    Shifted,
    Old,
}

impl Dating {
    pub(super) fn new() -> Self {
        Self {
            dated: None,
            previous: None,
            neighbours: Neighbours::default(),
            repeats: Repeats::new(TIMESTAMPS_MAX),
            causes: BTreeMap::new(),
        }
    }

    /// Returns the timestamp of a line. Ignores a guess before the bounds, because such a date is a part of the message and
    /// would hide or expire the line. A timestamp is not a guess if the job names its format or its field. Neither is one with
    /// a zone, unless it is over a day old and stands where messages have dates.
    pub(super) fn find(
        &mut self,
        reader: &TimestampReader,
        source: Source<'_>,
        line: &str,
        bounds: Bounds,
    ) -> Option<Timestamp> {
        let (Source::Field(_, following) | Source::Line(_, following)) = source;
        let following = following.iter().map(|record| record.text.as_bytes());
        let finding = match source {
            Source::Field(field, _) => self.neighbours.order(reader, reader.read(field.as_bytes()), following.clone()),
            Source::Line(row, _) => self.neighbours.check(reader, row.time(reader, line.as_bytes()), following.clone()),
        };
        let previous = std::mem::replace(&mut self.previous, finding.found);
        let adjacent = previous.into_iter().chain(following.take(1).filter_map(|next| reader.find(next)));
        let is_guess = matches!(source, Source::Line(..)) && reader.format == TimestampFormat::Common;
        let is_local = finding.found.is_some_and(|found| found.is_local);
        let time = finding.nanos().map(Timestamp::from_nanos);
        let ignored = match time {
            Some(time) if time > bounds.latest => {
                Some(if is_local { Cause::Doubt(Doubt::Future) } else { Cause::Future })
            }
            Some(time) if time >= bounds.earliest || !is_guess => None,
            Some(time) if between(time, bounds.earliest) < ZONES_APART_MAX => is_local.then_some(Cause::Shifted),
            Some(_) => (is_local || !finding.found.is_some_and(|it| it.is_certain(adjacent))).then_some(Cause::Old),
            None => None,
        };
        if time.is_some() {
            // The lines before the first timestamp are a header.
            self.causes.remove(&Cause::Missing);
        }
        let is_needed = !is_guess || bounds.earliest == Timestamp::MIN;
        let is_missing = time.is_none() && self.dated.is_none() && is_needed && !line.starts_with([' ', '\t']);
        if let Some(cause) = finding.doubt.map(Cause::Doubt).or(ignored).or(is_missing.then_some(Cause::Missing)) {
            *self.causes.entry(cause).or_default() += 1;
        }
        time.filter(|_| ignored.is_none())
    }

    /// Returns the time of a record with `bytes`. Without a timestamp, it follows the last one, unless that is from the
    /// history of the file and before `earliest`. Otherwise it gets the time `undated`.
    pub(super) fn time(
        &mut self,
        times: &mut Times,
        written: Option<Timestamp>,
        (earliest, undated): (Timestamp, Timestamp),
        bytes: usize,
    ) -> Timestamp {
        self.dated = written.map(|written| (written, earliest == Timestamp::MIN)).or(self.dated);
        let (dated, time) = match (written, self.dated) {
            (Some(written), _) => (written, times.at(written, bytes)),
            (None, Some((dated, is_history))) if dated >= earliest || !is_history => {
                (dated, times.after(Timestamp::MIN, bytes))
            }
            (None, _) => return times.after(undated.max(earliest), bytes),
        };
        // A position knows only the last timestamp, but an earlier one can return.
        Timestamp::from_nanos(self.repeats.reserve(dated.as_nanos(), time.as_nanos(), width(bytes)))
    }

    /// Notes that the reader is at the end, so that the next line can be much later than the last.
    pub(super) fn handle_end(&mut self) {
        self.dated = None;
    }

    /// Moves the counts to the status of the source.
    pub(super) fn report(&mut self, file: &str, status: &mut SourceStatus) {
        for (cause, lines) in std::mem::take(&mut self.causes) {
            let (setting, cause) = match cause {
                Cause::Doubt(doubt) => {
                    (if doubt.is_about_zone() { "timezone" } else { "timestamp" }, doubt.to_string())
                }
                Cause::Missing => ("timestamp", "no time is recognised, so that of the file applies".to_owned()),
                Cause::Future => ("timestamp", "the time is in the future, and is ignored".to_owned()),
                Cause::Shifted => {
                    ("timezone", "a new line has an old time without a zone, which is ignored".to_owned())
                }
                Cause::Old => ("timestamp", "a new line has an old time, which is ignored".to_owned()),
            };
            status.warn(cause, setting, file, lines);
        }
    }
}

/// Maximum timestamps that an open file remembers, in about 16 KiB.
const TIMESTAMPS_MAX: usize = 1000;
/// Maximum difference between two time zones.
const ZONES_APART_MAX: Duration = Duration::from_secs(26 * 3600);
