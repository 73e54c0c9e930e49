//! `patterns`: the kinds of lines that a query has.

use std::cmp::Reverse;

use logmesh_base::time::Timestamp;
use schemars::JsonSchema;
use serde::Deserialize;

use super::Tool;
use crate::answer::{Failure, List, ROWS_MAX};
use crate::call::{Call, SECOND_NANOS, Selection, within};
use crate::lines::LINE_SHARE;
use crate::text::{name, quoted, time};
use crate::why::explain;

/// Groups similar lines into patterns, in which <_> stands for the parts that vary. Returns how often and when each occurs.
/// Use it instead of reading many lines.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
pub(super) struct Patterns {
    #[serde(flatten)]
    selection: Selection,
    /// Which patterns come first. new means those that appeared last in the range. Default: frequent.
    order: Order,
    /// Maximum patterns, up to 200. Default: 20.
    #[schemars(with = "std::num::NonZeroUsize")]
    limit: Option<usize>,
}

#[derive(Clone, Copy, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Order {
    #[default]
    Frequent,
    Rare,
    New,
}

#[derive(Deserialize)]
struct Pattern {
    pattern: String,
    level: String,
    /// The start of each step with lines, in seconds, and their number.
    samples: Vec<(i64, u64)>,
}

impl Tool for Patterns {
    async fn run(self, call: &mut Call) -> Result<(), Failure> {
        let limit = within("limit", self.limit, LIMIT, 1..=ROWS_MAX)?;
        let log = call.select(&self.selection, &[("view", "patterns")]).await?;
        let step = call.range.nanos().div_ceil(STEPS * SECOND_NANOS);
        let parameters = [("query", &*log.to_string()), ("step", &step.to_string())];
        let mut patterns: Vec<Pattern> = call.read("/loki/api/v1/patterns", &parameters, "/data").await?;
        let (total, counted) = (call.count(&log).await?, patterns.iter().map(Pattern::lines).sum::<u64>());
        call.fact("matching lines", total);
        if total == 0 {
            explain(call, &self.selection.query, &log).await;
        } else if counted != total {
            call.fact("note", format!("the patterns count {counted} lines, so their numbers are not exact; {INEXACT}"));
        }
        match self.order {
            Order::Frequent => patterns.sort_by_cached_key(|pattern| Reverse(pattern.lines())),
            Order::Rare => patterns.sort_by_cached_key(Pattern::lines),
            Order::New => patterns.sort_by_key(|pattern| Reverse(pattern.samples.first().map(|(time, _)| *time))),
        }
        let rows =
            Vec::from_iter(patterns.iter().take(limit).map(|it| it.show(step as i64, call.bytes_max / LINE_SHARE)));
        let title = "patterns, each with its lines, most frequent level, and the times between which it occurs";
        call.list(List::new(title, rows).of(Some(patterns.len() as u64)));
        Ok(())
    }
}

impl Pattern {
    fn lines(&self) -> u64 {
        self.samples.iter().map(|(_, lines)| lines).sum()
    }

    fn show(&self, step_seconds: i64, bytes_max: usize) -> String {
        let [from, to] = [(self.samples.first(), 0), (self.samples.last(), step_seconds)].map(|(sample, after)| {
            let seconds = sample.map_or(0, |(seconds, _)| seconds + after);
            time(Timestamp::from_nanos(seconds.saturating_mul(SECOND_NANOS as i64)))
        });
        format!("{} {} {from} {to} {}", self.lines(), name(&self.level), quoted(&self.pattern, bytes_max))
    }
}

/// The default number of patterns.
const LIMIT: usize = 20;
/// Number of parts of the range, which is the precision of the times.
const STEPS: u64 = 60;
const INEXACT: &str =
    "nodes drop rare patterns if there are hundreds, and count a line twice that was sent to two nodes";
