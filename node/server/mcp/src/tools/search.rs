//! `search`: the newest or oldest lines of a query, and the number of all.

use std::time::Duration;

use logmesh_base::time::Timestamp;
use schemars::JsonSchema;
use serde::Deserialize;

use super::Tool;
use crate::answer::{Failure, List, ROWS_MAX, Row};
use crate::call::{Call, Selection, within};
use crate::lines::{LINE_SHARE, Labels, Line, Printer, nanoseconds};
use crate::text::{sentence, time};
use crate::why::explain;

/// Returns log lines, the exact number of all matching lines, and how to get the next ones.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
pub(super) struct Search {
    #[serde(flatten)]
    selection: Selection,
    /// Which lines come first. Default: newest.
    order: Order,
    /// Maximum lines, up to 200. Default: 20.
    #[schemars(with = "std::num::NonZeroUsize")]
    limit: Option<usize>,
}

#[derive(Clone, Copy, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Order {
    #[default]
    Newest,
    Oldest,
}

#[derive(Deserialize)]
struct Stream {
    stream: Labels,
    values: Vec<Entry>,
}

#[derive(Deserialize)]
struct Entry(#[serde(deserialize_with = "nanoseconds")] Timestamp, String, #[serde(default)] Categories);

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Categories {
    structured_metadata: Labels,
}

impl Tool for Search {
    async fn run(self, call: &mut Call) -> Result<(), Failure> {
        let limit = within("limit", self.limit, LIMIT, 1..=ROWS_MAX)?;
        let log = call.select(&self.selection, &[]).await?;
        let (direction, title) = match self.order {
            Order::Newest => ("backward", "lines, newest first"),
            Order::Oldest => ("forward", "lines, oldest first"),
        };
        // One more line shows whether there are others, and where they begin.
        let parameters = [("query", &*log.to_string()), ("direction", direction), ("limit", &(limit + 1).to_string())];
        let streams = call.read("/loki/api/v1/query_range", &parameters, "/data/result").await?;
        let rows = self.rows(call, streams);
        let total = if rows.len() > limit { call.count(&log).await } else { Ok(rows.len() as u64) };
        match &total {
            Ok(total) => call.fact("matching lines", total),
            Err(failure) => {
                call.fact(
                    "matching lines",
                    format!("more than {limit}; the count failed with {}", sentence(&failure.0)),
                );
            }
        }
        if rows.is_empty() {
            explain(call, &self.selection.query, &log).await;
        }
        call.list(List::new(title, rows).of(total.ok()).up_to(limit));
        Ok(())
    }
}

impl Search {
    fn rows(&self, call: &mut Call, streams: Vec<Stream>) -> Vec<Row> {
        let mut lines = Vec::new();
        for Stream { stream, values } in streams {
            for Entry(time, line, categories) in values {
                lines.push(Line { time, stream: stream.clone(), metadata: categories.structured_metadata, line });
            }
        }
        lines.sort_by(|a, b| if self.order == Order::Newest { b.time.cmp(&a.time) } else { a.time.cmp(&b.time) });
        let mut printer = Printer::new(call, &lines);
        let rows = lines.iter().enumerate().map(|(at, line)| {
            let repeated = lines[..at].iter().filter(|shown| shown.time == line.time).count();
            let rest = (repeated < at).then(|| self.continuation(call, line.time, repeated));
            Row { rest, ..printer.row(line, call.bytes_max / LINE_SHARE) }
        });
        rows.collect()
    }

    /// Returns the range of the lines from `next` on. It cannot divide the lines of one nanosecond.
    fn continuation(&self, call: &Call, next: Timestamp, repeated: usize) -> String {
        let [start, end] = match self.order {
            Order::Newest => [call.range.start, next.saturating_add(Duration::from_nanos(1))],
            Order::Oldest => [next, call.range.end],
        };
        let repeats = if repeated > 0 { format!(", which repeats {repeated} lines") } else { String::new() };
        format!("continue with start={} end={}{repeats}", time(start), time(end))
    }
}

/// The default number of lines.
const LIMIT: usize = 20;
