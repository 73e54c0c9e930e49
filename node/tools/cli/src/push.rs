//! `logmesh push`: sends the lines of files to a node, each with the time at which it was written.

mod request;
mod sending;
mod shared;
mod source;
mod times;
mod warnings;

use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use clap::Args;
use jiff::tz::TimeZone;
use logmesh_collect::Multiline;
use logmesh_ingest::table::Header;
use logmesh_ingest::text::{Encoding, parse_encoding};
use logmesh_ingest::timestamps::{TimestampFormat, zone_named};
use logmesh_settings::config::parse_duration;

use self::sending::{Sending, Tally, sentence};
use self::times::now_nanos;
use super::client::{Credentials, DEFAULT_URL, Target};
use super::entries::local_time;
use super::output::{human_bytes, human_count, human_duration, printable, progress_bar, stdout, warn};
use super::{Exit, Failure};

/// Sends the lines of files to a node.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Push {
    /// The files to send. They can be compressed with gzip or zstd. In a JSON array, each object is a line. Without
    /// files, or for the name `-`, reads the standard input
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
    /// A label for all lines, such as app=web. Queries select lines by their labels. Can be repeated [default:
    /// job=push]
    #[arg(long = "label", short, value_name = "NAME=VALUE", value_parser = parse_label)]
    labels: Vec<(String, String)>,
    /// The format of the timestamps in the lines: auto (detect it), iso, syslog, access-log, ctime, epoch, dmy, mdy, ymd,
    /// or a pattern such as '%d/%m/%Y %H:%M:%S'. Use the word none to give all lines the current time
    #[arg(long, value_name = "FORMAT", default_value = "auto", value_parser = parse_time_format)]
    time_format: TimeFormat,
    /// The time zone of timestamps that do not include one, such as UTC or Europe/Berlin [default: that of this
    /// machine]
    #[arg(long, value_name = "ZONE", value_parser = parse_time_zone)]
    time_zone: Option<TimeZone>,
    /// The encoding of the files: auto (UTF-8), or a name such as latin1, utf-16le or shift_jis. A byte order mark wins
    #[arg(long, value_name = "NAME", default_value = "auto", value_parser = parse_text_encoding)]
    encoding: TextEncoding,
    /// Join the lines of stack traces: none, java, python, go, node, dotnet, ruby, php, rust, auto (all of them), or a
    /// regular expression that matches the first line of each record
    #[arg(long, value_name = "RULE", default_value = "none", value_parser = parse_joining)]
    multiline: Joining,
    /// The columns, which become fields: auto (those in the header of a CSV file or in #Fields), none, or names such as
    /// time,level,message
    #[arg(long, value_name = "NAMES", default_value = "auto")]
    header: Header,
    /// The HTTP address of the node to send to
    #[arg(long, visible_alias = "node", env = "LOGMESH_URL", default_value = DEFAULT_URL, value_name = "URL")]
    to: String,
    /// Store the lines for this tenant. Queries see only the logs of their own tenant
    #[arg(long, env = "LOGMESH_TENANT")]
    tenant: Option<String>,
    /// How many nodes should have stored the lines before the push reports success. If this takes longer than 250ms
    /// (the node's setting replication.ack_timeout), the push succeeds with fewer copies [default: 2, or 1 if there is
    /// only one node]
    #[arg(long, value_name = "N")]
    copies: Option<u8>,
    /// The number of files to send at the same time
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = clap::value_parser!(u8).range(1..=32))]
    parallel: u8,
    /// How long to retry if the node does not answer or cannot accept more lines
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = parse_duration)]
    retry_for: Duration,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    credentials: Credentials,
}

/// How to find the time of a line. With `None`, all lines get the current time.
#[derive(Clone, Debug)]
struct TimeFormat(Option<TimestampFormat>);

/// The encoding of the files. `None` stands for `auto`.
#[derive(Clone, Debug)]
struct TextEncoding(Option<&'static Encoding>);

/// The rule that joins lines. With `None`, each line is a record.
#[derive(Clone, Debug)]
struct Joining(Option<Multiline>);

impl Push {
    /// Sends everything and prints the result.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        self.run_to(&mut stdout())
    }

    fn run_to(self, out: &mut impl Write) -> Result<Exit, Failure> {
        let started = Instant::now();
        if self.files.iter().filter(|path| path.as_os_str() == "-").count() > 1 {
            return Err(Failure::Usage("the standard input (-) can be read only once".to_owned()));
        }
        if self.files.is_empty() && io::stdin().is_terminal() {
            warn("reading lines from the terminal; end with Ctrl-D, or name a file");
        }
        if let Some(label) = self.files.iter().find(|path| looks_like_label(path)) {
            let label = printable(&label.display().to_string());
            return Err(Failure::Usage(format!("there is no file {label}; to add a label, write --label {label}")));
        }
        let (sources, errors) = source::open_all(&self.files);
        let tally = Tally { complaints: errors.iter().map(|error| sentence(error)).collect(), ..Tally::default() };
        let bar = progress_bar(sources.iter().map(|source| source.bytes).sum());
        let client = Target::at(&self.to, &self.credentials).client(ANSWER_TIMEOUT)?;
        let shared = (sources.len() > 1).then(Default::default);
        let sending = Sending { push: &self, client, tally: Mutex::new(tally), bar, shared };
        let outcome = sending.send_all(sources);
        sending.bar.finish_and_clear();
        let tally = sending.tally.into_inner().unwrap_or_else(PoisonError::into_inner);
        self.print(out, &tally, started.elapsed())?;
        outcome?;
        Ok(tally.exit())
    }

    fn labels(&self) -> Vec<(String, String)> {
        if self.labels.is_empty() { vec![("job".to_owned(), "push".to_owned())] } else { self.labels.clone() }
    }

    fn zone(&self) -> TimeZone {
        self.time_zone.clone().unwrap_or_else(TimeZone::system)
    }

    fn print(&self, out: &mut impl Write, tally: &Tally, elapsed: Duration) -> io::Result<()> {
        tally.complaints.iter().for_each(|complaint| warn(complaint));
        if !tally.timeless.is_empty() {
            let names = tally.timeless.iter().take(NAMES_MAX).cloned().collect::<Vec<_>>().join(", ");
            let more = if tally.timeless.len() > NAMES_MAX { " and others" } else { "" };
            warn(&format!(
                "no timestamps were recognised in {names}{more}, so these lines got the current time; --time-format says \
                 how they are written"
            ));
        }
        if tally.dropped > 0 {
            let lines = if tally.dropped == 1 { "line" } else { "lines" };
            let count = human_count(tally.dropped);
            warn(&format!("rules discarded {count} {lines}; `logmesh status` names the rules that drop records"));
        }
        if self.json {
            return writeln!(out, "{}", json(tally, elapsed));
        }
        let copies = match tally.copies {
            None => String::new(),
            Some(1) => " on 1 node".to_owned(),
            Some(copies) => format!(" on at least {copies} nodes"),
        };
        let lines = if tally.accepted == 1 { "line" } else { "lines" };
        // The node does not say which lines it rejected, so their bytes and times are known only for all lines together.
        let sent = if tally.rejected + tally.dropped > 0 { " sent" } else { "" };
        let (count, bytes) = (human_count(tally.accepted), human_bytes(tally.bytes));
        let (took, speed) = (human_duration(elapsed), megabytes_per_second(tally, elapsed));
        let dropped = if tally.dropped > 0 {
            format!(", {} discarded by rules", human_count(tally.dropped))
        } else {
            String::new()
        };
        writeln!(out, "{count} {lines} stored{copies}{dropped} ({bytes}{sent} in {took}, {speed:.1} MB/s)")?;
        if tally.accepted > 0 { self.print_times(out, tally) } else { Ok(()) }
    }

    /// Prints which timestamps were recognised. If the lines are too old for the default time range of a query, also
    /// prints a command that finds them.
    fn print_times(&self, out: &mut impl Write, tally: &Tally) -> io::Result<()> {
        let times = &tally.times;
        let (Some((first, last)), false) = (times.range, times.layouts.is_empty()) else { return Ok(()) };
        let mut layouts: Vec<_> = times.layouts.iter().collect();
        layouts.sort_by_key(|(_, count)| std::cmp::Reverse(**count));
        let layouts: Vec<&str> = layouts.iter().map(|(layout, _)| layout.describe()).collect();
        let zone = self.zone();
        let zone = if times.has_local {
            format!(", in time zone {}", zone.iana_name().unwrap_or("of this machine"))
        } else {
            String::new()
        };
        writeln!(out, "timestamps: {}{zone}", layouts.join(", "))?;
        if times.without > 0 {
            writeln!(out, "lines without one, which get the time of a neighbour: {}", human_count(times.without))?;
        }
        let of = if tally.rejected > 0 { "all lines, stored or not: " } else { "" };
        writeln!(out, "{of}from {} to {}", local_time(first), local_time(last))?;
        if last < now_nanos() - HOUR_NANOS {
            let pairs: Vec<String> = self.labels().iter().map(|(name, value)| format!("{name}={value:?}")).collect();
            // Suggest at most 30 days. By default, nodes refuse queries over a longer range, and also reject older
            // lines.
            let days = ((now_nanos() - first) / (24 * HOUR_NANOS) + 1).min(30);
            writeln!(out, "show them: logmesh query '{{{}}}' --since {days}d", pairs.join(", "))?;
        }
        Ok(())
    }
}

fn json(tally: &Tally, elapsed: Duration) -> serde_json::Value {
    serde_json::json!({
        "accepted": tally.accepted,
        "rejected": tally.rejected,
        "dropped": tally.dropped,
        "bytes": tally.bytes,
        "seconds": elapsed.as_secs_f64(),
        "megabytes_per_second": megabytes_per_second(tally, elapsed),
        "copies": tally.copies,
        "without_timestamp": tally.times.without,
        "warnings": tally.warnings,
        "from": tally.times.range.map(|(first, _)| local_time(first)),
        "to": tally.times.range.map(|(_, last)| local_time(last)),
    })
}

fn megabytes_per_second(tally: &Tally, elapsed: Duration) -> f64 {
    tally.bytes as f64 / 1e6 / elapsed.as_secs_f64().max(1e-9)
}

/// Returns whether the user has probably forgotten `--label` before this argument.
fn looks_like_label(path: &Path) -> bool {
    !path.exists() && path.to_str().is_some_and(|typed| parse_label(typed).is_ok())
}

/// Parses `name=value`.
pub(super) fn parse_label(typed: &str) -> Result<(String, String), String> {
    let (name, value) = typed.split_once('=').ok_or("a label is written name=value")?;
    let begins_well = name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_');
    if !begins_well || !name.bytes().all(|c| c.is_ascii_alphanumeric() || c == b'_') {
        return Err(format!(
            "the label name {name:?} can only have letters, digits and _, and cannot begin with a digit"
        ));
    }
    Ok((name.to_owned(), value.to_owned()))
}

fn parse_time_format(typed: &str) -> Result<TimeFormat, String> {
    if typed == "none" { Ok(TimeFormat(None)) } else { typed.parse().map(|format| TimeFormat(Some(format))) }
}

fn parse_text_encoding(typed: &str) -> Result<TextEncoding, String> {
    parse_encoding(typed).map(TextEncoding)
}

fn parse_joining(typed: &str) -> Result<Joining, String> {
    Multiline::parse(typed).map(Joining)
}

fn parse_time_zone(typed: &str) -> Result<TimeZone, String> {
    zone_named(typed).map_err(|_| "unknown time zone; write it like UTC or Europe/Berlin".to_owned())
}

const EXAMPLES: &str = "\
Examples:
  logmesh push /var/log/syslog /var/log/syslog.2.gz --label job=syslog
  journalctl --follow -o short-iso | logmesh push --label job=journal
  logmesh push access.log --label app=web --time-format '%d/%m/%Y %H:%M:%S' --time-zone UTC
  logmesh push shop.log --label app=shop --multiline java

Each line is stored with its own timestamp. If you send a file again, queries still
show each line once, provided that the lines have timestamps.";
/// Maximum time to wait for an answer. Nodes usually answer within `replication.ack_timeout`, but a busy disk can delay
/// this by seconds.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);
const HOUR_NANOS: i64 = 3_600_000_000_000;
/// Maximum number of files that a warning names.
const NAMES_MAX: usize = 5;

#[cfg(test)]
mod tests;
