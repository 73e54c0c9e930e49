//! Keeps the surveys of slow nodes for all scans of one query, so that the query waits for each of them only once.
//!
//! An answer that a node gave after the query began lists every batch that it had acknowledged before. So it serves each
//! scan of that query, and must never serve another query.

use std::time::Duration;

use super::plan::{SurveyAnswer, overlaps};
use crate::id::NodeId;
use crate::member::MemberTable;
use crate::segment::Window;
use crate::time::{Instant, TimeRange};

/// The answers that slow nodes have given to one query.
#[derive(Debug, Default)]
pub struct KeptSurveys {
    /// The range of the whole query.
    whole: Option<TimeRange>,
    kept: Vec<(Surveyed, SurveyAnswer)>,
}

/// A request for a survey.
#[derive(Clone, Debug)]
pub struct Surveyed {
    /// The node that is asked.
    pub node: NodeId,
    /// The time range of the records.
    pub range: TimeRange,
    /// The nodes that scan their own segments.
    pub except: Vec<NodeId>,
    /// When the request is sent.
    pub at: Instant,
}

impl KeptSurveys {
    /// Returns the state of a query whose scans read parts of `whole`.
    pub fn of_slices(whole: TimeRange) -> Self {
        Self { whole: Some(whole), kept: Vec::new() }
    }

    /// Returns the range to ask for, so that the answer also serves later slices. A slice can look back from its start.
    pub fn widen(&self, range: TimeRange) -> TimeRange {
        let Some(whole) = self.whole else { return range };
        let start = whole.start.saturating_sub(Duration::from_nanos(range.nanos()));
        TimeRange { start: start.min(range.start), end: whole.end.max(range.end) }
    }

    /// Keeps the answer to a request.
    pub fn keep(&mut self, request: Surveyed, answer: SurveyAnswer) {
        self.kept.retain(|(kept, _)| request.at.since(kept.at) < AGE_MAX);
        self.kept.push((request, answer));
    }

    /// Returns the answer to a request, if the node has given it for the member table `table`.
    pub fn recall(&self, request: &Surveyed, table: &MemberTable) -> Option<SurveyAnswer> {
        let serves = |(kept, answer): &&(Surveyed, SurveyAnswer)| {
            (kept.node, &kept.except, answer.members) == (request.node, &request.except, table.digest())
                && has_windows_of(&kept.range, &request.range)
                && request.at.since(kept.at) < AGE_MAX
        };
        self.kept.iter().rev().find(serves).map(|(_, answer)| answer.clone())
    }

    /// Forgets the answers of all other nodes. A node that has scanned by itself may have read newer batches, and before
    /// [`Query::restart`](super::Query::restart), any answer may be the cause of the failure.
    pub fn retain(&mut self, is_kept: impl Fn(NodeId) -> bool) {
        self.kept.retain(|(request, _)| is_kept(request.node));
    }
}

impl SurveyAnswer {
    /// Removes the batches outside `range`.
    pub(super) fn narrow(&mut self, range: &TimeRange) {
        self.rows.retain(|row| overlaps(row.segment.window, range));
        self.damaged.retain(|segment, seqs| seqs.is_empty() || overlaps(segment.window, range));
    }
}

/// Returns whether a survey of `kept` lists all segments of `range`. Surveys list whole windows.
fn has_windows_of(kept: &TimeRange, range: &TimeRange) -> bool {
    [range.start, range.end.saturating_sub(Duration::from_nanos(1))]
        .into_iter()
        .all(|it| overlaps(Window::of(it), kept))
}

/// Maximum age of an answer. Together with the time for a survey, it is shorter than the time for which a node keeps a
/// segment that it has handed over. So the segment is listed by that node or by its holders.
const AGE_MAX: Duration = Duration::from_secs(4);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_serves_the_windows_that_it_lists_while_it_is_young() {
        let request = |(start, end): (u32, u32), age| {
            let range = TimeRange { start: Window(start).start(), end: Window(end).end() };
            Surveyed { node: NodeId::from_bytes([1; 32]), range, except: Vec::new(), at: Instant::default() + age }
        };
        let (mut kept, table, mut first) =
            (KeptSurveys::default(), MemberTable::new(), request((5, 6), Duration::ZERO));
        first.range.end = first.range.end.saturating_sub(Window::LENGTH / 2);
        kept.keep(first, SurveyAnswer { members: table.digest(), ..SurveyAnswer::default() });
        let cases = [((5, 6), AGE_MAX / 2), ((4, 6), AGE_MAX / 2), ((6, 7), AGE_MAX / 2), ((5, 6), AGE_MAX)];
        let served = cases.map(|(windows, age)| kept.recall(&request(windows, age), &table).is_some());
        assert_eq!(served, [true, false, false, false]);
    }
}
