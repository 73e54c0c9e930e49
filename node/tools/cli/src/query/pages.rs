//! Reads more entries than a node returns at once.
//!
//! A full page may end in the middle of the entries with one time. These are left out, and the next page begins with them.

use logmesh_protocol::time::TimeRange;

use super::super::client::ClientError;
use super::super::entries::{Direction, StreamEntries};
use super::replies::{Found, Part, Reply, Request};

/// The entries of a log query that have not been read yet.
pub(super) struct Pages<'a> {
    /// The request without its time range. Its limit is the number of entries that are still wanted.
    request: Request<'a>,
    direction: Direction,
    start: i64,
    /// `None` for the present time of the node.
    end: Option<i64>,
    page_max: u64,
}

impl<'a> Pages<'a> {
    /// Returns the pages of a request. `has_end` tells whether the user has typed the end of the range.
    pub(super) fn new(request: Request<'a>, direction: Direction, range: TimeRange, has_end: bool) -> Self {
        let request = Request { limit: request.limit.saturating_add(request.spare), spare: 0, ..request };
        let (start, end) = (range.start.as_nanos(), has_end.then_some(range.end.as_nanos()));
        Self { request, direction, start, end, page_max: PAGE_ENTRIES_MAX }
    }

    /// Returns the next page. Its state says whether it is the last one.
    pub(super) fn next(&mut self) -> Result<Reply, ClientError> {
        let (mut reply, limit) = loop {
            let limit = self.request.limit.min(self.page_max);
            match self.read(self.start, self.end, limit) {
                // The tenant may have a lower maximum, or the lines may be long.
                Err(ClientError::Refused { status: 400, .. }) if limit > 1 => self.page_max = limit.div_ceil(4),
                reply => break (reply?, limit),
            }
        };
        let is_last = reply.data.found.len() < limit || limit == self.request.limit;
        if let Found::Streams(streams) = &mut reply.data.found
            && let Some(edge) = self.last_time(streams).filter(|_| !is_last)
        {
            streams.iter_mut().for_each(|stream| stream.remove_time(edge));
            let is_one_time = reply.data.found.len() == 0;
            if is_one_time {
                // A node returns more entries than usual for a single nanosecond.
                reply = self.read(edge, Some(edge + 1), self.request.limit.min(SAME_TIME_ENTRIES_MAX))?;
            }
            match self.direction {
                Direction::Forward => self.start = edge + i64::from(is_one_time),
                Direction::Backward => self.end = Some(edge + i64::from(!is_one_time)),
            }
        }
        self.request.limit -= reply.data.found.len().min(self.request.limit);
        reply.state.done = is_last || self.request.limit == 0;
        Ok(reply)
    }

    fn last_time(&self, streams: &[StreamEntries]) -> Option<i64> {
        let times = streams.iter().flat_map(StreamEntries::times);
        if self.direction == Direction::Forward { times.max() } else { times.min() }
    }

    fn read(&self, start: i64, end: Option<i64>, limit: u64) -> Result<Reply, ClientError> {
        let others = self.request.parameters.iter().filter(|(name, _)| !matches!(*name, "start" | "since" | "end"));
        let range = [("start", start)].into_iter().chain(end.map(|end| ("end", end)));
        let parameters: Vec<_> = others.cloned().chain(range.map(|(name, time)| (name, time.to_string()))).collect();
        let mut replies = Request { parameters: &parameters, limit, ..self.request }.send()?;
        loop {
            if let Part::Reply(reply) = replies.next(self.request.client)? {
                return Ok(*reply);
            }
        }
    }
}

/// The time at which the printed entries end, and how many of them have it.
#[derive(Clone, Copy, Default)]
pub(super) struct Edge {
    nanos: i64,
    count: u64,
}

impl Edge {
    /// Notes further entries of an answer.
    pub(super) fn advance(&mut self, found: &Found, direction: Direction) {
        let Found::Streams(streams) = found else { return };
        for nanos in streams.iter().flat_map(StreamEntries::times) {
            let is_further = if direction == Direction::Forward { nanos > self.nanos } else { nanos < self.nanos };
            if is_further || self.count == 0 {
                *self = Self { nanos, count: 0 };
            }
            self.count += u64::from(nanos == self.nanos);
        }
    }

    /// Tells whether the query of `pages` has entries beyond this edge.
    pub(super) fn has_more(self, mut pages: Pages<'_>) -> Result<bool, ClientError> {
        match pages.direction {
            Direction::Forward => pages.start = self.nanos,
            Direction::Backward => pages.end = Some(self.nanos + 1),
        }
        pages.request.limit = self.count + 1;
        while !pages.next()?.state.done {}
        Ok(pages.request.limit == 0)
    }
}

/// Maximum entries of a page: the default of `query.entries_max`.
pub(super) const PAGE_ENTRIES_MAX: u64 = 5_000;
/// Maximum entries that are requested for one nanosecond. The node fails before it reaches this number, at its limit for the
/// bytes of an answer, so no entry is skipped without an error.
const SAME_TIME_ENTRIES_MAX: u64 = u32::MAX as u64;
