//! Queries a server with Loki's API. It waits while the server is busy, and asks for less when it meets a limit.

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use logmesh_client::Failure;
use logmesh_client::client::{Answer, Client};
use logmesh_client::output::{human_duration, printable, warn};
use logmesh_template::units::Nanoseconds;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::connection::{Connection, Pairs};
use super::page::{CATEGORIZE_LABELS, Page, Streams};

/// The queries of one tenant, with the limits that the server has shown.
#[derive(Clone)]
pub(super) struct Reader {
    server: Server,
    tenant: Option<String>,
    retry_for: Duration,
    entries_max: u32,
    /// The longest range to ask for, in nanoseconds.
    length_max: i64,
    /// The number of answers since `length_max` has changed.
    successes: u32,
    /// Until the first answer, a failed connection means a wrong address, and is not retried.
    has_answered: bool,
    warnings: BTreeSet<String>,
}

/// The source or the target of an import.
#[derive(Clone)]
pub(super) enum Server {
    Loki(Connection),
    Node(Client),
}

/// A time range in nanoseconds since 1970, without its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    /// The first nanosecond.
    pub start: i64,
    /// The first nanosecond after the range.
    pub end: i64,
}

/// Why a request has no answer. The texts are whole messages.
#[derive(Debug, PartialEq, Eq)]
enum Refusal {
    /// The same request may succeed later, and not before this time.
    Busy(String, Duration),
    /// It may succeed with fewer entries. Has the numbers in the server's text, one of which may be its limit.
    Entries(String, Vec<u32>),
    /// It may succeed with a shorter range.
    Length(String),
    Failed(String),
}

#[derive(Deserialize)]
struct Envelope<T> {
    status: String,
    data: Option<T>,
    warnings: Option<Vec<String>>,
}

impl Reader {
    pub(super) fn new(server: Server, tenant: Option<String>, entries_max: u32, retry_for: Duration) -> Self {
        let has_answered = matches!(server, Server::Node(_));
        Self {
            server,
            tenant,
            retry_for,
            entries_max,
            length_max: DAY,
            successes: 0,
            has_answered,
            warnings: BTreeSet::new(),
        }
    }

    pub(super) fn tenant(&self) -> Option<&str> {
        self.tenant.as_deref()
    }

    /// Returns the user's query, or else queries that together select each stream of the range once. Loki refuses a selector
    /// that matches everything, but each stream has a first label.
    pub(super) fn queries(&mut self, query: Option<String>, range: Span) -> Result<Vec<String>, Failure> {
        if let Some(query) = query {
            return Ok(vec![query]);
        }
        let mut names = BTreeSet::new();
        self.in_parts(range, |reader, span| {
            let (start, end) = (span.start.to_string(), span.end.to_string());
            names
                .extend(reader.data::<Vec<String>>("labels", &[("start", &start), ("end", &end)])?.unwrap_or_default());
            Ok(())
        })?;
        let mut names: Vec<String> = names.into_iter().filter(|name| is_identifier(name)).collect();
        names.sort_by_key(|name| name != "service_name");
        // Loki's own labels are never the only ones of a stream.
        names.retain(|name| !["__name__", "__stream_shard__", "__time_shard__"].contains(&name.as_str()));
        let without = |earlier: &[String]| earlier.iter().map(|name| format!(", {name}=\"\"")).collect::<String>();
        Ok(names.iter().enumerate().map(|(at, name)| format!("{{{name}!=\"\"{}}}", without(&names[..at]))).collect())
    }

    /// Returns the first entries of a range, and the part of the range that was searched.
    pub(super) fn page(&mut self, query: &str, range: Span) -> Result<(Page, Span), Failure> {
        loop {
            let span = self.first_part(range);
            match self.entries(query, span, self.entries_max) {
                Ok(page) => return Ok((page, span)),
                Err(Refusal::Entries(_, numbers)) if self.entries_max > 2 => {
                    let named = numbers.into_iter().filter(|number| (2..self.entries_max).contains(number)).max();
                    self.entries_max = named.unwrap_or(self.entries_max / 2).max(2);
                }
                Err(refusal) => self.shorten(span, refusal)?,
            }
        }
    }

    /// Returns all entries of a range if the server allows a page that is large enough.
    pub(super) fn larger_page(&mut self, query: &str, span: Span) -> Option<Page> {
        let mut limit = self.entries_max;
        while limit < LARGE_PAGE_ENTRIES_MAX {
            limit = match self.entries(query, span, LARGE_PAGE_ENTRIES_MAX.min(limit * 8)) {
                Ok(page) if !page.is_full => return Some(page),
                Ok(_) => limit * 8,
                Err(Refusal::Entries(_, numbers)) => {
                    let allowed = limit + 1..LARGE_PAGE_ENTRIES_MAX.min(limit * 8);
                    let limit = numbers.into_iter().filter(|number| allowed.contains(number)).max()?;
                    return self.entries(query, span, limit).ok().filter(|page| !page.is_full);
                }
                Err(_) => break,
            };
        }
        None
    }

    /// Counts the entries of queries that have none in common.
    pub(super) fn count(&mut self, queries: &[String], range: Span) -> Result<u64, Failure> {
        let mut total = 0;
        for query in queries {
            self.in_parts(range, |reader, span| {
                // A window includes its end, but not its start.
                let query = format!("sum(count_over_time({query} [{}]))", Nanoseconds(span.end - span.start));
                let data: Option<Value> =
                    reader.data("query", &[("query", &query), ("time", &(span.end - 1).to_string())])?;
                let count = match data.as_ref().and_then(|data| data["result"].as_array()).map(Vec::as_slice) {
                    Some([]) => Some(0.0),
                    Some([sample]) => sample["value"][1].as_str().and_then(|text| text.parse::<f64>().ok()),
                    _ => None,
                };
                total += count.ok_or_else(|| reader.unreadable())?.round() as u64;
                Ok(())
            })?;
        }
        Ok(total)
    }

    /// Returns the limits that the server publishes, or null. Only newer versions of Loki have this route.
    pub(super) fn limits(&mut self) -> Value {
        let answer = self.send("drilldown-limits", &[]).or_else(|refusal| match refusal {
            Refusal::Busy(_, pause) if !pause.is_zero() && pause <= self.retry_for => {
                thread::sleep(pause);
                self.send("drilldown-limits", &[])
            }
            other => Err(other),
        });
        let limits = answer.ok().and_then(|answer| serde_json::from_slice::<Value>(&answer.body).ok());
        limits.and_then(|json| json.get("limits").cloned()).unwrap_or_default()
    }

    fn entries(&mut self, query: &str, span: Span, limit: u32) -> Result<Page, Refusal> {
        let [start, end, entries] = [span.start, span.end, limit.into()].map(|number| number.to_string());
        let parameters =
            [("query", query), ("start", &start), ("end", &end), ("limit", &entries), ("direction", "forward")];
        let streams: Streams = self.data("query_range", &parameters)?.ok_or_else(|| self.unreadable())?;
        if streams.is_merged() {
            self.warn_once(
                "this Loki ignores the flag categorize-labels; if it has structured metadata, that becomes labels",
            );
        }
        let mut entries = streams.into_entries().ok_or_else(|| self.unreadable())?;
        let is_full = entries.len() >= limit as usize && entries.iter().all(|entry| entry.nanos < span.end);
        entries.retain(|entry| (span.start..span.end).contains(&entry.nanos));
        if is_full && entries.is_empty() { Err(self.unreadable()) } else { Ok(Page { entries, is_full }) }
    }

    /// Calls `ask` for consecutive parts of a range, which are as long as the server allows.
    fn in_parts(
        &mut self,
        mut range: Span,
        mut ask: impl FnMut(&mut Self, Span) -> Result<(), Refusal>,
    ) -> Result<(), Failure> {
        while range.start < range.end {
            let span = self.first_part(range);
            match ask(self, span) {
                Ok(()) => range.start = span.end,
                Err(refusal) => self.shorten(span, refusal)?,
            }
        }
        Ok(())
    }

    fn first_part(&mut self, range: Span) -> Span {
        // A limit for bytes or time may have applied to a busy hour only.
        if self.successes >= SUCCESSES_BEFORE_LONGER {
            (self.length_max, self.successes) = (DAY.min(self.length_max * 2), 0);
        }
        Span { end: range.end.min(range.start + self.length_max), ..range }
    }

    /// Halves the length of further ranges. Fails if that cannot help.
    fn shorten(&mut self, span: Span, refusal: Refusal) -> Result<(), Failure> {
        match refusal {
            Refusal::Length(_) | Refusal::Entries(..) if span.end - span.start > SECOND => {
                (self.length_max, self.successes) = (((span.end - span.start) / 2 / SECOND).max(1) * SECOND, 0);
                Ok(())
            }
            Refusal::Length(why) | Refusal::Entries(why, _) => {
                Err(Failure::NotDone(format!("{why}; even the smallest request fails, so raise that limit")))
            }
            Refusal::Busy(why, _) => Err(Failure::NotDone(format!("{why}; a longer --retry-for waits for more"))),
            Refusal::Failed(why) => Err(Failure::NotDone(why)),
        }
    }

    /// Returns the field `data` of an answer. Retries while the server is busy.
    fn data<T: DeserializeOwned>(&mut self, route: &str, parameters: &Pairs<'_>) -> Result<Option<T>, Refusal> {
        let (start, mut backoff) = (Instant::now(), FIRST_PAUSE);
        let answer = loop {
            match self.send(route, parameters) {
                Err(Refusal::Busy(why, pause))
                    if start.elapsed().saturating_add(pause.max(backoff)) <= self.retry_for =>
                {
                    if pause.max(backoff) >= NOTICED_PAUSE {
                        warn(&format!("{why}; trying again in {}", human_duration(pause.max(backoff))));
                    }
                    thread::sleep(pause.max(backoff));
                    backoff = PAUSE_MAX.min(backoff * 2);
                }
                outcome => break outcome?,
            }
        };
        let envelope = serde_json::from_str::<Envelope<T>>(&String::from_utf8_lossy(&answer.body)).ok();
        let envelope = envelope.filter(|envelope| envelope.status == "success").ok_or_else(|| self.unreadable())?;
        for warning in envelope.warnings.into_iter().flatten() {
            self.warn_once(&format!("{} says: {}", self.base(), printable(&warning)));
        }
        self.successes += 1;
        Ok(envelope.data)
    }

    fn send(&mut self, route: &str, parameters: &Pairs<'_>) -> Result<Answer, Refusal> {
        let (path, base) = (format!("/loki/api/v1/{route}"), self.base().to_owned());
        let mut headers = vec![("x-loki-response-encoding-flags", CATEGORIZE_LABELS)];
        headers.extend(self.tenant.as_deref().map(|tenant| ("x-scope-orgid", tenant)));
        let outcome = match &mut self.server {
            Server::Loki(loki) => match loki.get(&path, parameters, &headers) {
                Err(ureq::Error::BodyExceedsLimit(_)) => {
                    return Err(Refusal::Entries("the answer is too large".into(), Vec::new()));
                }
                outcome => outcome.map_err(|error| format!("no answer from Loki at {base}: {error}")),
            },
            Server::Node(node) => node.get(&path, parameters, &headers).map_err(|error| error.to_string()),
        };
        let mut answer = outcome.map_err(|why| match self.has_answered {
            true => Refusal::Busy(why, Duration::ZERO),
            false => Refusal::Failed(format!("{why}; check the address, and for a certificate of your own, --loki-ca")),
        })?;
        self.has_answered = true;
        if answer.complete == Some(false) {
            return Err(Refusal::Busy(
                format!("the answer of {base} is incomplete; `logmesh query` on that mesh says why"),
                Duration::ZERO,
            ));
        } else if answer.status.is_success() {
            return Ok(answer);
        }
        if let Server::Loki(loki) = &self.server {
            answer.body = loki.redact(String::from_utf8_lossy(&answer.body).into_owned()).into();
        }
        Err(Refusal::of(&base, answer.status.as_u16(), &answer.text(), answer.retry_after))
    }

    fn base(&self) -> &str {
        match &self.server {
            Server::Loki(loki) => loki.base(),
            Server::Node(node) => node.base(),
        }
    }

    fn unreadable(&self) -> Refusal {
        Refusal::Failed(format!("the answer of {} does not follow Loki's API; check the address", self.base()))
    }

    fn warn_once(&mut self, text: &str) {
        if self.warnings.len() < WARNINGS_MAX && self.warnings.insert(text.to_owned()) {
            warn(text);
        }
    }
}

impl Refusal {
    /// Classifies an error. Loki has no codes for its limits, so the words decide. A wrong guess only wastes requests.
    fn of(base: &str, status: u16, said: &str, retry_after: Option<Duration>) -> Self {
        let (why, lower) = (format!("{base} answers with status {status}: {said}"), said.to_lowercase());
        let says = |words: &[&str]| words.iter().any(|word| lower.contains(word));
        match status {
            429 | 502 | 503 => Self::Busy(why, retry_after.unwrap_or_default()),
            401 | 403 if says(&["no org id"]) => Self::Failed(format!("{why}; name the tenant with --tenant")),
            401 | 403 => Self::Failed(format!(
                "{why}; check the tenant, and LOKI_USERNAME with LOKI_PASSWORD, or LOKI_BEARER_TOKEN"
            )),
            300..=399 | 404 | 405 => Self::Failed(format!("{why}; check the address and its scheme")),
            _ if says(&["parse error"]) => Self::Failed(why),
            _ if says(&["entries", "larger than max", "resourceexhausted", "response too large"]) || status == 413 => {
                Self::Entries(
                    why,
                    said.split(|c: char| !c.is_ascii_digit()).filter_map(|text| text.parse().ok()).collect(),
                )
            }
            408 | 504 => Self::Length(why),
            _ if says(&["limit", "exceed", "too many", "maximum", "_max", "timeout", "timed out"]) => Self::Length(why),
            500.. => Self::Busy(why, retry_after.unwrap_or_default()),
            _ => Self::Failed(why),
        }
    }
}

impl Span {
    /// Divides the range at each midnight in UTC.
    pub(super) fn days(self) -> impl Iterator<Item = Self> {
        (self.start / DAY..=(self.end - 1) / DAY)
            .map(move |day| Self { start: self.start.max(day * DAY), end: self.end.min((day + 1) * DAY) })
    }
}

/// Returns a time in a form that `--from` and `--to` accept.
pub(super) fn show_time(nanos: i64) -> String {
    jiff::Timestamp::from_nanosecond(nanos.into()).map_or_else(|_| nanos.to_string(), |time| time.to_string())
}

/// Returns whether a query can name this label.
pub(super) fn is_identifier(name: &str) -> bool {
    name.starts_with(|c: char| !c.is_ascii_digit()) && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

/// A second in nanoseconds.
pub const SECOND: i64 = 1_000_000_000;
/// A day in nanoseconds.
pub const DAY: i64 = 86_400 * SECOND;
/// Maximum entries of a page for a single nanosecond. Filters divide more.
const LARGE_PAGE_ENTRIES_MAX: u32 = 100_000;
const SUCCESSES_BEFORE_LONGER: u32 = 20;
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// The shortest pause that the user is told about.
const NOTICED_PAUSE: Duration = Duration::from_secs(1);
/// Maximum number of different warnings of a server that are shown.
const WARNINGS_MAX: usize = 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_lead_to_waiting_to_smaller_requests_or_to_the_end() {
        for (status, said, expected) in [
            (429, "too many outstanding requests", "Busy"),
            (500, "empty ring", "Busy"),
            (400, "max entries limit per query exceeded, limit > max_entries_limit (5000 > 1000)", "Entries"),
            (500, "rpc error: code = ResourceExhausted desc = grpc: received message larger than max", "Entries"),
            (400, "the query time range exceeds the limit (query length: 24h, limit: 1h)", "Length"),
            (400, "the query would read too many bytes", "Length"),
            (504, "", "Length"),
            (400, "parse error at line 1, col 2: limit", "Failed"),
            (401, "no org id", "Failed"),
        ] {
            assert!(format!("{:?}", Refusal::of("loki", status, said, None)).starts_with(expected), "{said}");
        }
    }
}
