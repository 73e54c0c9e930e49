//! Pages through a range, so that each entry appears once, also if many have the same time.

use logmesh_client::Failure;

use super::crowd::Split;
use super::page::{Entry, Page};
use super::reader::{DAY, Reader, SECOND, Span, show_time};
use super::state::{Position, Progress};

/// The entries that are left, day by day, and within a day query by query.
pub(super) struct Pages {
    reader: Reader,
    range: Span,
    queries: Vec<String>,
    position: Position,
    /// The length of the next range. It follows the density of entries, because Loki searches more than it returns.
    length: i64,
    /// The parts of the nanosecond at `position` that are left, if it has more entries than a page.
    crowd: Vec<Part>,
}

/// Some entries.
pub(super) struct Batch {
    pub(super) entries: Vec<Entry>,
    /// Where to continue once these entries are stored. `None` in the middle of a nanosecond.
    pub(super) next: Option<Position>,
}

/// A query for some entries of a nanosecond.
struct Part {
    query: String,
    /// The number of filters that were added.
    depth: usize,
}

impl Pages {
    pub(super) fn new(reader: Reader, progress: &Progress) -> Self {
        let Progress { range, queries, position, .. } = progress.clone();
        Self { reader, range, queries, position, length: DAY, crowd: Vec::new() }
    }

    /// Reads the next entries. Returns `None` at the end.
    pub(super) fn read(&mut self) -> Result<Option<Batch>, Failure> {
        if let Some(part) = self.crowd.pop() {
            return self.read_part(&part).map(Some);
        }
        let Position { nanos: start, query: at } = self.position;
        let Some(query) = self.queries.get(at).filter(|_| start < self.range.end).cloned() else { return Ok(None) };
        let (Page { mut entries, is_full }, span) =
            self.reader.page(&query, Span { start, end: self.day().end.min(start + self.length) })?;
        let Some(last) = entries.iter().map(|entry| entry.nanos).max().filter(|_| is_full) else {
            self.length = DAY.min(self.length * 4);
            return Ok(Some(Batch { entries, next: Some(self.advance(span.end)) }));
        };
        self.length = ((last - start) * 4).clamp(SECOND, DAY);
        if last > start {
            // The next page begins with all entries of the last time, because this one may lack some.
            entries.retain(|entry| entry.nanos < last);
            return Ok(Some(Batch { entries, next: Some(self.advance(last)) }));
        }
        if let Some(page) = self.reader.larger_page(&query, self.nanosecond()) {
            return Ok(Some(Batch { entries: page.entries, next: Some(self.advance(start + 1)) }));
        }
        self.divide(&Part { query, depth: 0 }, &entries).map(Some)
    }

    fn read_part(&mut self, part: &Part) -> Result<Batch, Failure> {
        let (page, _) = self.reader.page(&part.query, self.nanosecond())?;
        if page.is_full {
            return self.divide(part, &page.entries);
        }
        Ok(Batch { entries: page.entries, next: self.crowd.is_empty().then(|| self.advance(self.position.nanos + 1)) })
    }

    /// Replaces a part whose page is full by two. The second filter is the opposite of the first, so no entry is left out.
    fn divide(&mut self, part: &Part, entries: &[Entry]) -> Result<Batch, Failure> {
        let is_new = |split: &Split| [true, false].iter().all(|passes| !part.query.contains(&split.stage(*passes)));
        let Some(split) = Split::of(entries).filter(|split| is_new(split) && part.depth < FILTERS_MAX) else {
            return Err(Failure::NotDone(format!(
                "at {}, Loki has more entries than the {} that it returns at once, and filters cannot divide them; raise \
                 its max_entries_limit_per_query",
                show_time(self.position.nanos),
                entries.len()
            )));
        };
        self.crowd.extend(
            [true, false]
                .map(|passes| Part { query: part.query.clone() + &split.stage(passes), depth: part.depth + 1 }),
        );
        Ok(Batch { entries: Vec::new(), next: None })
    }

    /// Marks the entries of the present query before a time of the present day as read.
    fn advance(&mut self, nanos: i64) -> Position {
        let (day, query) = (self.day(), self.position.query);
        self.position = match nanos < day.end {
            true => Position { nanos, query },
            false if query + 1 < self.queries.len() => Position { nanos: day.start, query: query + 1 },
            false => Position { nanos: day.end, query: 0 },
        };
        if nanos >= day.end {
            self.length = DAY;
        }
        self.position
    }

    fn day(&self) -> Span {
        let start = self.position.nanos / DAY * DAY;
        Span { start: start.max(self.range.start), end: self.range.end.min(start + DAY) }
    }

    fn nanosecond(&self) -> Span {
        Span { start: self.position.nanos, end: self.position.nanos + 1 }
    }
}

/// Maximum number of filters that are added to a query.
const FILTERS_MAX: usize = 100;
