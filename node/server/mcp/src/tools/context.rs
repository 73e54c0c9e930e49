//! `context`: one line, and those before and after it.

use std::time::Duration;

use logmesh_base::time::TimeRange;
use schemars::JsonSchema;
use serde::Deserialize;

use super::Tool;
use crate::answer::{Failure, List, ROWS_MAX};
use crate::call::{Call, read_time, within};
use crate::lines::{LINE_SHARE, Line, Printer};

/// Returns a line that search has found, and the lines before and after it of all levels. The cause of an error often
/// stands shortly before its first occurrence.
#[derive(Deserialize, JsonSchema)]
pub(super) struct Context {
    /// The time of the line, exactly as search has printed it.
    time: String,
    /// The query of that search. It chooses among lines with the same time.
    #[serde(default)]
    query: String,
    /// Where the other lines come from. Default: stream.
    #[serde(default)]
    scope: Scope,
    /// Maximum lines on each side, up to 200. Default: 10.
    #[serde(default)]
    #[schemars(with = "std::num::NonZeroUsize")]
    limit: Option<usize>,
}

#[derive(Clone, Copy, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Scope {
    #[default]
    Stream,
    Service,
    All,
}

#[derive(Deserialize)]
struct Found {
    address: String,
}

#[derive(Deserialize)]
struct Around {
    #[serde(flatten)]
    line: Line,
    before: Vec<Line>,
    after: Vec<Line>,
}

impl Tool for Context {
    async fn run(self, call: &mut Call) -> Result<(), Failure> {
        let (limit, time) = (within("limit", self.limit, LIMIT, 1..=ROWS_MAX)?, read_time("time", &self.time)?);
        call.range = TimeRange { start: time.saturating_sub(AROUND), end: time.saturating_add(AROUND) };
        let query = call.translate(&self.query).await?.to_string();
        let parameters = [("query", query.as_str()), ("time", &crate::text::time(time))];
        let found: Vec<Found> = call.read("/logmesh/v1/addresses", &parameters, "/lines").await?;
        let Some(Found { address }) = found.first() else {
            call.link("/", &[("query", &query)]);
            call.fact(
                "empty because",
                "no line of the query has exactly this time; copy it from search, with all digits",
            );
            return Ok(());
        };
        call.link(&format!("/line/{address}"), &[("start", ""), ("end", "")]);
        if found.len() > 1 {
            call.fact("note", "several lines have this time, and this is one of them; choose with query");
        }
        let path = format!("/logmesh/v1/line/{address}");
        let parameters = [("around", &*limit.to_string()), ("circle", &self.circle(call, &path).await?.to_string())];
        let Around { line, before, after } = call.read(&path, &parameters, "").await?;
        let (mut printer, bytes_max) = (Printer::new(call, before.iter().chain([&line]).chain(&after)), call.bytes_max);
        let own = printer.row(&line, bytes_max / OWN_SHARE);
        let mut row = |line| printer.row(line, bytes_max / LINE_SHARE);
        call.list(List::new("the nearest lines before it", before.iter().rev().map(&mut row)).reversed());
        call.list(List::new("the line", [own]));
        call.list(List::new("the nearest lines after it", after.iter().map(&mut row)));
        Ok(())
    }
}

impl Context {
    /// Returns the position of the scope among the selectors around the line at `path`.
    async fn circle(&self, call: &mut Call, path: &str) -> Result<usize, Failure> {
        let mark = match self.scope {
            Scope::Stream => return Ok(0),
            Scope::Service => "service_name=\"",
            Scope::All => "{",
        };
        let circles: Vec<String> = call.read(path, &[], "/circles").await?;
        Ok(circles.iter().rposition(|circle| circle.contains(mark)).unwrap_or(0))
    }
}

/// The default number of lines on each side.
const LIMIT: usize = 10;
/// The distance within which a node looks for the lines around a line.
const AROUND: Duration = Duration::from_hours(1);
/// The text of the line itself takes at most one in this many bytes of the budget.
const OWN_SHARE: usize = 3;
