//! Finds all records that match a selector, page by page.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::push::now_nanos;
use super::{Client, SHORT_TIMEOUT, eventually};

/// The result of all pages.
#[derive(Clone, Debug, Default)]
pub struct Found {
    /// The number of times that each line was found.
    pub lines: BTreeMap<String, u64>,
    /// Whether every page was marked as complete.
    pub complete: bool,
    /// The distinct warnings of all pages.
    pub warnings: Vec<String>,
}

impl Found {
    /// Fails unless all lines in `wanted` were found.
    pub fn assert_has<'a>(&self, wanted: impl IntoIterator<Item = &'a str>) {
        let missing: Vec<&str> = wanted.into_iter().filter(|line| !self.lines.contains_key(*line)).collect();
        let told = if self.complete { "the answer is marked as complete".to_owned() } else { self.warnings.join("; ") };
        assert!(missing.is_empty(), "{} lines are missing, the first is {:?}; {told}", missing.len(), missing[0]);
    }

    /// Fails if a line was found twice or is not in `pushed`.
    pub fn assert_nothing_else<'a>(&self, pushed: impl IntoIterator<Item = &'a str>) {
        let pushed: BTreeSet<&str> = pushed.into_iter().collect();
        let phantom = self.lines.keys().find(|line| !pushed.contains(line.as_str()));
        assert_eq!(phantom, None, "never pushed");
        let duplicate = self.lines.iter().find(|(_, count)| **count != 1);
        assert_eq!(duplicate, None, "found twice");
    }

    /// Fails unless every page was marked as complete, without warnings.
    pub fn assert_complete(&self) {
        assert!(self.complete && self.warnings.is_empty(), "{}", self.warnings.join("; "));
    }
}

/// Returns all matching records of the last hours. Panics unless every answer is a 200. The records need distinct
/// timestamps, because each page starts after the last timestamp of the previous one.
pub fn find_all(client: &Client, selector: &str) -> Found {
    let mut found = Found { complete: true, ..Found::default() };
    let end = (now_nanos() + 60_000_000_000).to_string();
    let mut start = now_nanos() - HOURS_BACK * 3_600_000_000_000;
    loop {
        let (from, limit) = (start.to_string(), PAGE.to_string());
        let params =
            [("query", selector), ("start", &from), ("end", &end), ("limit", &limit), ("direction", "forward")];
        let reply = client.get_with("/loki/api/v1/query_range", &params);
        let reply = reply.unwrap_or_else(|error| panic!("{}: {error}", client.url("")));
        assert_eq!(reply.status, 200, "{}: {}", client.url(""), reply.text());
        let page = entries(&reply.json());
        found.complete &= reply.is_complete();
        let warnings = reply.warnings();
        if !warnings.is_empty() && !found.warnings.contains(&warnings) {
            found.warnings.push(warnings);
        }
        let last = page.iter().map(|(at, _)| *at).max();
        let whole = page.len() < PAGE;
        for (_, line) in page {
            *found.lines.entry(line).or_default() += 1;
        }
        match last {
            Some(last) if !whole => start = last + 1,
            Some(_) | None => return found,
        }
    }
}

/// Returns the number of matching records of the last hours, according to `count_over_time`.
pub fn count(client: &Client, selector: &str) -> u64 {
    let query = format!("sum(count_over_time({selector}[{HOURS_BACK}h]))");
    let reply = client.get_with("/loki/api/v1/query", &[("query", &query)]);
    let reply = reply.unwrap_or_else(|error| panic!("{}: {error}", client.url("")));
    assert_eq!(reply.status, 200, "{query}: {}", reply.text());
    let json = reply.json();
    let samples = json["data"]["result"].as_array().unwrap_or_else(|| panic!("not a vector: {}", reply.text()));
    let value = |sample: &Value| sample["value"][1].as_str().and_then(|text| text.parse::<f64>().ok());
    samples.iter().map(|sample| value(sample).unwrap_or_else(|| panic!("not a number: {sample}")) as u64).sum()
}

/// Waits until the mesh has recorded an event of this kind whose line contains `text`. Returns the number of such events.
pub fn wait_event(client: &Client, event: &str, text: &str) -> usize {
    let form = format!(r#"query={{service_name="logmesh"}} |= "{text}" | event="{event}""#);
    eventually(SHORT_TIMEOUT, &form, || {
        let reply = client.post("/loki/api/v1/query_range", &[("x-scope-orgid", "logmesh:events")], form.as_bytes());
        let reply = reply.ok().filter(|reply| reply.status == 200)?;
        Some(entries(&reply.json()).len()).filter(|count| *count > 0)
    })
}

fn entries(json: &Value) -> Vec<(u64, String)> {
    assert_eq!(json["data"]["resultType"], "streams", "{json}");
    let streams = json["data"]["result"].as_array().expect("streams are a list");
    let values = streams.iter().flat_map(|stream| stream["values"].as_array().expect("values are a list"));
    let text = |value: &Value| value.as_str().expect("times and lines are text").to_owned();
    values.map(|value| (text(&value[0]).parse().expect("times are nanoseconds"), text(&value[1]))).collect()
}

const PAGE: usize = 5_000;
const HOURS_BACK: u64 = 4;
