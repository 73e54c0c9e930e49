//! `logmesh tail`: follows a log query over a WebSocket of Loki's API. Reconnects if the node restarts.

mod position;

use std::io::{self, Write};
use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::Args;
use logmesh_runtime::config::{parse_duration, show_duration};
use serde::Deserialize;
use serde::de::IgnoredAny;
use tungstenite::Message;

use self::position::Position;
use super::client::{Client, ClientError, Target, WebSocket};
use super::entries::{self, Direction, Output, StreamEntries};
use super::node_names::NodeNames;
use super::output::{Paint, human_count, stdout, warn};
use super::query::ANSWER_TIMEOUT;
use super::query::error::located;
use super::shortening::Shortening;
use super::words::{Searching, aloud, is_words};
use super::{Exit, Failure};

/// Prints new log entries of all nodes as they arrive.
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
        let (mut client, logql) = (self.target.client(CONNECT_TIMEOUT)?, &self.logql()?);
        // The user has not asked for the fields that the translation of words extracts.
        client.categorizes = logql.as_str() != self.typed;
        let begun = jiff::Timestamp::now().as_nanosecond() - self.since.as_nanos() as i128;
        let (mut position, mut limit) = (Position::new(i64::try_from(begun).unwrap_or(0)), self.limit);
        let mut socket =
            self.connect(&client, logql, position.resume(), limit).map_err(|error| located(logql, error))?;
        let mut told = String::new();
        loop {
            let connected_at = Instant::now();
            let lost = self.show(&client, &mut socket, &mut position)?;
            // A node can accept connections and close each of them at once. Give its reason only once.
            if lost != told || connected_at.elapsed() > RECONNECT_MAX {
                warn(&format!("the connection was lost ({lost}); connecting again"));
                told = lost;
            }
            sleep(RECONNECT_PAUSE);
            // Raise the limit, because many entries may arrive before the connection is restored.
            limit = limit.max(CATCH_UP_LIMIT);
            let gave_up = Instant::now() + RECONNECT_MAX;
            socket = loop {
                match self.connect(&client, logql, position.resume(), limit) {
                    Err(ClientError::Unreachable { .. } | ClientError::Refused { status: 429 | 500.., .. })
                        if Instant::now() < gave_up =>
                    {
                        sleep(RECONNECT_PAUSE);
                    }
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

    /// Prints entries until the connection is lost. Returns the reason.
    fn show(&self, client: &Client, socket: &mut WebSocket, position: &mut Position) -> Result<String, Failure> {
        let mut out = io::BufWriter::new(stdout().with_colours(self.output == Output::Default));
        let mut warned = Vec::new();
        loop {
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
            let Ok(mut frame) = serde_json::from_str::<Frame>(&text) else {
                return Ok("the node sent a message that cannot be read".to_owned());
            };
            for stream in &mut frame.streams {
                stream.retain(|labels, nanos, line| position.is_new(labels, nanos, line));
            }
            let style = (self.output, Paint::stdout());
            entries::print(&mut out, &frame.streams, (Direction::Forward, u64::MAX), style, self.shortening)?;
            out.flush()?;
            self.shortening.explain();
            if frame.warnings != warned {
                tell(&warned, &frame.warnings, &NodeNames::of(client, self.tenant));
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
/// Number of missed entries to request after a lost connection is restored, unless `--limit` is higher.
const CATCH_UP_LIMIT: u64 = 1_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_is_read_with_and_without_dropped_entries() {
        for dropped in ["", ",\"dropped_entries\":null", ",\"dropped_entries\":[]"] {
            let text = format!("{{\"streams\":[{{\"stream\":{{\"a\":\"b\"}},\"values\":[[\"7\",\"x\"]]}}]{dropped}}}");
            let mut frame: Frame = serde_json::from_str(&text).unwrap();
            let mut position = Position::new(0);
            frame.streams[0].retain(|labels, nanos, line| position.is_new(labels, nanos, line));
            assert_eq!(position.resume(), 7);
            assert_eq!(frame.dropped_entries.map_or(0, |dropped| dropped.len()), 0);
        }
    }
}
