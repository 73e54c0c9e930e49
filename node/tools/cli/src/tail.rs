//! `logmesh tail`: follows a log query over a WebSocket of Loki's API. Reconnects if the node restarts, and then queries the
//! entries that it has missed.

mod position;

use std::io::{self, Write};
use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::Args;
use logmesh_settings::config::{parse_duration, show_duration};
use serde::Deserialize;
use serde::de::IgnoredAny;
use tungstenite::Message;

use self::position::{Position, Source};
use super::client::{Client, ClientError, Target, WebSocket};
use super::entries::{self, Direction, Output, StreamEntries};
use super::node_names::NodeNames;
use super::output::{Paint, human_count, stdout, warn};
use super::period::now;
use super::query::error::located;
use super::query::{ANSWER_TIMEOUT, read_forward};
use super::shortening::Shortening;
use super::words::{Searching, aloud, is_words};
use super::{Exit, Failure};

/// Prints new log entries of all nodes as they arrive.
///
/// After a lost connection, it prints the missed entries. These may be dated up to 30 minutes, or 100,000 entries, before the
/// newest printed one.
#[derive(Debug, Args)]
pub(super) struct Tail {
    /// The entries to print, in words, such as 'timeout -health', or in LogQL, such as '{app="web"} |= "error"'
    #[arg(value_name = "QUERY")]
    logql: String,
    /// Read QUERY as words, even if it is valid LogQL or looks like it
    #[arg(long)]
    words: bool,
    /// How far back to look for older entries, such as 15m or 6h. They are printed first
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = parse_duration)]
    since: Duration,
    /// Maximum number of older entries to print first
    #[arg(long, default_value_t = 10)]
    limit: u64,
    /// Hold back new entries for this time (at most 5s), so that entries from different nodes are printed in order of
    /// time
    #[arg(long, value_name = "TIME", default_value = "0s", value_parser = parse_duration)]
    delay_for: Duration,
    /// What to print of each entry: time, labels and line (default), only the line (raw), or all three as a JSON object
    /// (jsonl)
    #[arg(long, value_enum, default_value_t = Output::Default, hide_possible_values = true)]
    output: Output,
    #[command(flatten)]
    shortening: Shortening,
    /// Follow the logs of this tenant
    #[arg(long, env = "LOGMESH_TENANT")]
    tenant: Option<String>,
    #[command(flatten)]
    target: Target,
}

/// The parameters that `logmesh tail` and `logmesh query --follow` have in common.
#[derive(Debug)]
pub(super) struct Follow<'a> {
    pub(super) typed: &'a str,
    /// Whether `typed` is words, whatever it looks like.
    pub(super) words: bool,
    pub(super) since: Duration,
    pub(super) limit: u64,
    pub(super) delay_for: Duration,
    pub(super) output: Output,
    pub(super) shortening: &'a Shortening,
    pub(super) tenant: Option<&'a str>,
    pub(super) target: &'a Target,
}

/// The state of a tail across its connections.
struct Session<'a> {
    follow: &'a Follow<'a>,
    /// The client for queries.
    client: &'a Client,
    logql: &'a str,
    position: Position,
    began_nanos: i64,
    /// Whether the node has sent an entry.
    has_begun: bool,
}

/// A message from the node.
#[derive(Debug, Deserialize)]
struct Frame {
    #[serde(default)]
    streams: Vec<StreamEntries>,
    #[serde(default)]
    dropped_entries: Option<Vec<IgnoredAny>>,
    /// Reasons why entries may be missing. Loki does not send this field.
    #[serde(default)]
    warnings: Vec<String>,
}

impl Tail {
    /// Follows until the process ends.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        let Self { words, since, limit, delay_for, output, ref shortening, .. } = self;
        let (typed, tenant, target) = (self.logql.as_str(), self.tenant.as_deref(), &self.target);
        Follow { typed, words, since, limit, delay_for, output, shortening, tenant, target }.run()
    }
}

impl Follow<'_> {
    /// Prints entries until the process ends, the node refuses the request, or the node is unreachable for
    /// [`RECONNECT_MAX`].
    pub(super) fn run(&self) -> Result<Exit, Failure> {
        if self.delay_for.as_secs() > 5 || self.delay_for.subsec_nanos() > 0 {
            return Err(Failure::Usage("--delay-for must be a whole number of seconds, at most 5".to_owned()));
        }
        let (mut client, mut reader) = (self.target.client(CONNECT_TIMEOUT)?, self.target.client(ANSWER_TIMEOUT)?);
        let logql = &self.logql()?;
        // The user has not asked for the fields that the translation of words extracts.
        client.categorizes = logql.as_str() != self.typed;
        reader.categorizes = client.categorizes;
        let (start, began_nanos) = (now().saturating_sub(self.since).as_nanos(), now().as_nanos());
        let position = Position::new(if self.limit == 0 { began_nanos } else { start });
        let mut session = Session { follow: self, client: &reader, logql, position, began_nanos, has_begun: false };
        let mut socket = self.connect(&client, logql, start, self.limit).map_err(|error| located(logql, error))?;
        let mut told = String::new();
        loop {
            let connected_at = Instant::now();
            let lost = session.show(&mut socket, !told.is_empty())?;
            let start = session.position.resume(Source::Connection, now().as_nanos());
            // A node can accept connections and close each of them at once. Give its reason only once.
            if lost != told || connected_at.elapsed() > RECONNECT_MAX {
                let from = entries::local_time(start);
                warn(&format!("the connection was lost ({lost}); connecting again, for entries dated {from} or later"));
                told = lost;
            }
            sleep(RECONNECT_PAUSE);
            let gave_up = Instant::now() + RECONNECT_MAX;
            socket = loop {
                match self.connect(&client, logql, start, self.limit) {
                    Err(error) if is_passing(&error) && Instant::now() < gave_up => sleep(RECONNECT_PAUSE),
                    connected => break connected?,
                }
            };
        }
    }

    fn logql(&self) -> Result<String, Failure> {
        if !self.words && !is_words(self.typed) {
            return Ok(self.typed.to_owned());
        }
        let (client, range) = (&self.target.client(ANSWER_TIMEOUT)?, &[("since", show_duration(self.since))]);
        aloud(Searching { client, tenant: self.tenant, range }.lasting(self.typed, "", &[])?)
    }

    fn connect(&self, client: &Client, logql: &str, start: i64, limit: u64) -> Result<WebSocket, ClientError> {
        let (start, limit) = (start.to_string(), limit.to_string());
        let delay = self.delay_for.as_secs().to_string();
        let parameters = [("query", logql), ("start", &start), ("limit", &limit), ("delay_for", &delay)];
        let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(parameters).finish();
        client.websocket(&format!("/loki/api/v1/tail?{query}"), self.tenant)
    }
}

impl Session<'_> {
    /// Prints entries until the connection is lost, after the missed ones if the tail `is_behind`. Returns the reason.
    fn show(&mut self, socket: &mut WebSocket, mut is_behind: bool) -> Result<String, Failure> {
        let mut warned = Vec::new();
        loop {
            if std::mem::take(&mut is_behind) {
                match self.catch_up() {
                    Ok(warnings) if warnings.is_empty() => {}
                    Ok(warnings) => tell(&warned, &warnings, &NodeNames::of(self.client, self.follow.tenant)),
                    Err(Failure::Client(error)) if is_passing(&error) => return Ok(error.to_string()),
                    Err(Failure::Client(error)) => warn(&format!("entries may be missing: {error}")),
                    Err(failure) => return Err(failure),
                }
            }
            let text = match socket.read() {
                Ok(Message::Text(text)) => text,
                Ok(Message::Close(frame)) => {
                    let said = frame.map(|frame| frame.reason.to_string()).filter(|reason| !reason.is_empty());
                    return Ok(said.unwrap_or_else(|| "the node closed it".to_owned()));
                }
                // Ignore these messages. The next read also answers pings.
                Ok(Message::Ping(_) | Message::Pong(_) | Message::Binary(_) | Message::Frame(_)) => continue,
                Err(error) => return Ok(error.to_string()),
            };
            let Ok(frame) = serde_json::from_str::<Frame>(&text) else {
                return Ok("the node sent a message that cannot be read".to_owned());
            };
            self.skip_older(&frame.streams);
            self.print(Source::Connection, frame.streams)?;
            if frame.warnings != warned {
                tell(&warned, &frame.warnings, &NodeNames::of(self.client, self.follow.tenant));
                // The node itself sends only the latest entries of a node that returns.
                is_behind = frame.warnings.len() < warned.len();
                warned = frame.warnings;
            }
            let dropped = frame.dropped_entries.map_or(0, |dropped| dropped.len());
            if dropped > 0 {
                let count = human_count(dropped as u64);
                warn(&format!(
                    "at least {count} entries were left out, because they arrived faster than they could be printed"
                ));
            }
        }
    }

    /// Keeps later queries from returning the older entries that `--limit` may have left out before the first frame.
    fn skip_older(&mut self, streams: &[StreamEntries]) {
        let Some(oldest) = streams.iter().flat_map(StreamEntries::times).min() else { return };
        let count = streams.iter().map(StreamEntries::len).sum::<usize>() as u64;
        if !std::mem::replace(&mut self.has_begun, true) && count >= self.follow.limit.min(FRAME_ENTRIES_MAX) {
            self.position.skip_to(oldest.min(self.began_nanos));
        }
    }

    /// Prints the stored entries that the tail has missed. Returns why some may still be missing.
    fn catch_up(&mut self) -> Result<Vec<String>, Failure> {
        let (client, query) = (self.client, (self.logql, self.follow.tenant));
        let mut read = |end| {
            let start = self.position.resume(Source::Query, now().as_nanos());
            read_forward(client, query, (start, end), |streams| self.print(Source::Query, streams))
        };
        match read(Some(now().saturating_add(AHEAD_MAX).as_nanos())) {
            // The tenant may have a limit for the range of a query.
            Err(Failure::Client(ClientError::Refused { status: 400, .. })) => read(None),
            outcome => outcome,
        }
    }

    /// Prints those entries that are new.
    fn print(&mut self, source: Source, mut streams: Vec<StreamEntries>) -> Result<(), Failure> {
        for stream in &mut streams {
            stream.retain(|labels, nanos, line| self.position.is_new(source, labels, nanos, line));
        }
        self.position.trim();
        let Follow { output, shortening, .. } = *self.follow;
        let mut out = io::BufWriter::new(stdout().with_colours(output == Output::Default));
        entries::print(&mut out, &streams, (Direction::Forward, u64::MAX), (output, Paint::stdout()), shortening)?;
        out.flush()?;
        shortening.explain();
        Ok(())
    }
}

/// Tells whether the same request may succeed later.
fn is_passing(error: &ClientError) -> bool {
    matches!(error, ClientError::Unreachable { .. } | ClientError::Refused { status: 429 | 500.., .. })
}

/// Prints a warning for each new reason why entries may be missing, and a message if no reason remains.
fn tell(before: &[String], now: &[String], names: &NodeNames) {
    for warning in now.iter().filter(|warning| !before.contains(warning)) {
        warn(&format!("entries may be missing: {}", names.apply(warning)));
    }
    if now.is_empty() {
        warn("the entries of all nodes are shown again");
    }
}

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to try to reconnect.
const RECONNECT_MAX: Duration = Duration::from_secs(60);
const RECONNECT_PAUSE: Duration = Duration::from_secs(1);
/// Maximum entries in a frame of a node.
const FRAME_ENTRIES_MAX: u64 = 1_000;
/// How far ahead a tail looks for missed entries: the greatest `limits.future_max`.
const AHEAD_MAX: Duration = Duration::from_hours(24);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_is_read_with_and_without_dropped_entries() {
        for dropped in ["", ",\"dropped_entries\":null", ",\"dropped_entries\":[]"] {
            let text = format!("{{\"streams\":[{{\"stream\":{{\"a\":\"b\"}},\"values\":[[\"7\",\"x\"]]}}]{dropped}}}");
            let frame: Frame = serde_json::from_str(&text).unwrap();
            assert_eq!(Vec::from_iter(frame.streams[0].times()), [7]);
            assert_eq!(frame.dropped_entries.map_or(0, |dropped| dropped.len()), 0);
        }
    }
}
