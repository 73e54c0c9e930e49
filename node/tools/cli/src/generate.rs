//! `logmesh generate`: writes realistic logs to the standard output, or sends them to a node or to Loki and measures how
//! fast it accepts them.

mod batches;
mod files;
mod load;
mod otlp;
mod rate;
mod report;
mod stop;

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use logmesh_generate::{Generator, Kind};
use logmesh_settings::config::{parse_duration, parse_size};

use self::batches::{Batch, Batches};
use self::files::PushFiles;
use self::load::Load;
use self::rate::{Rate, parse_rate};
use self::report::Report;
use super::client::{ClientError, Credentials};
use super::output::{stdout, warn};
use super::period::{now, parse_time};
use super::{Exit, Failure};

/// Generates realistic logs.
#[derive(Clone, Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Generate {
    /// The format of the logs. With --to, otlp is sent as OpenTelemetry, and the others as pushes of Loki
    #[arg(long, value_name = "KIND", default_value = "json", value_parser = kind_parser())]
    kind: Kind,
    /// How much to generate, such as 500MB or 10GB [default: 100MB, or no limit with --duration]
    #[arg(long, value_parser = parse_size)]
    size: Option<u64>,
    /// A number that selects the hosts and their logs. The same number always gives the same logs, except for the
    /// timestamps. To repeat these, too, add --until. With --to, the share of each host varies unless --clients is 1
    #[arg(long, value_name = "NUMBER", default_value_t = 1)]
    seed: u64,
    /// Spread the timestamps evenly over this time, such as 6h or 7d [default: 1h; with --to, all lines get the current
    /// time]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    since: Option<Duration>,
    /// The timestamp of the last line, such as '2026-11-23 14:00' (local time) or 2026-11-23T14:00:00Z [default: now]
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    until: Option<i64>,
    /// Send the logs to this node or Loki instead of printing them, such as http://127.0.0.1:3100
    #[arg(long, visible_alias = "node", value_name = "URL")]
    to: Option<String>,
    /// Write the logs of four hosts into this directory instead of printing them, to give several systems the same logs.
    /// Each push becomes two files: NUMBER.push has the body of the request, and NUMBER.ndjson the same records as JSON
    #[arg(long, value_name = "DIR", conflicts_with = "to")]
    pushes: Option<PathBuf>,
    /// Send at most this much per second, such as 5MB or 200lines [default: no limit]
    #[arg(long, value_parser = parse_rate, requires = "to")]
    rate: Option<Rate>,
    /// Stop after this time, such as 30s or 10m. Ctrl-C stops earlier, and also prints the results
    #[arg(long, value_name = "TIME", value_parser = parse_duration, requires = "to")]
    duration: Option<Duration>,
    /// The number of clients that send at the same time. Each sends the logs of another host
    #[arg(long, value_name = "N", default_value_t = 4, requires = "to")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=256))]
    clients: u16,
    /// Store the logs for this tenant
    #[arg(long, env = "LOGMESH_TENANT")]
    tenant: Option<String>,
    /// Print the results as JSON
    #[arg(long, requires = "to")]
    json: bool,
    #[command(flatten)]
    credentials: Credentials,
}

impl Generate {
    /// Prints or sends the logs.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        match (self.to.clone(), self.pushes.clone()) {
            (Some(url), _) => self.send(&url, &mut stdout()),
            (None, Some(directory)) => self.write_pushes(&directory),
            (None, None) => self.print(&mut stdout()),
        }
    }

    fn print(self, out: &mut impl Write) -> Result<Exit, Failure> {
        self.each_batch(1, |batch| out.write_all(batch.text.as_bytes()))?;
        Ok(Exit::Done)
    }

    fn write_pushes(self, directory: &Path) -> Result<Exit, Failure> {
        let written = PushFiles::create(directory, self.kind)
            .and_then(|mut files| self.each_batch(self.clients, |batch| files.add(batch)));
        written.map_err(|error| Failure::NotDone(format!("cannot write to {}: {error}", directory.display())))?;
        Ok(Exit::Done)
    }

    /// Generates all logs, and passes them to `take`. Each batch has entries of all `hosts`.
    fn each_batch(&self, hosts: u16, mut take: impl FnMut(&Batch) -> io::Result<()>) -> io::Result<()> {
        let size = self.size().unwrap_or(u64::MAX);
        let mut batches = Batches::new((0..hosts).map(|host| self.generator(host)).collect());
        let mut written = 0;
        while written < size {
            let mut limit = Rate::batch_limit(None);
            limit.bytes = limit.bytes.min(size - written);
            let batch = batches.next(limit, |bytes| self.time(written + bytes, Duration::ZERO));
            take(&batch)?;
            written += batch.bytes();
        }
        Ok(())
    }

    fn send(self, url: &str, out: &mut impl Write) -> Result<Exit, Failure> {
        let is_json = self.json;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (report, elapsed, outcome) = runtime.block_on(Load::new(self, url)?.run());
        // Do not wait for clients whose target hangs.
        runtime.shutdown_background();
        if is_json {
            writeln!(out, "{}", report.json(elapsed))?;
        } else {
            write!(out, "{}", report.table(elapsed))?;
        }
        outcome.map_err(explained)?;
        let Report { errors, first_error, .. } = report;
        let Some(error) = first_error else { return Ok(Exit::Done) };
        warn(&format!("pushes that failed or were accepted only in part: {errors}. The first error: {error}"));
        Ok(Exit::Failed)
    }

    /// Returns how many bytes to generate. `None` if only the duration limits the run.
    fn size(&self) -> Option<u64> {
        self.size.or(self.duration.is_none().then_some(DEFAULT_BYTES))
    }

    /// Returns the logs of one client. Each client has another host, also in runs with different seeds. If several nodes
    /// received the same streams, metric queries would be slower than usual, because they look for duplicates.
    fn generator(&self, client: u16) -> Generator {
        let host = self.seed.wrapping_mul(u64::from(self.clients)).wrapping_add(u64::from(client));
        Generator::new(self.kind, self.seed, host as u16)
    }

    /// Returns the timestamp of the next line in nanoseconds since 1970. `bytes` is the size of the lines before it, and
    /// `elapsed` the time since the start.
    fn time(&self, bytes: u64, elapsed: Duration) -> i64 {
        let by_size = self.size().map(|size| bytes as f64 / size as f64);
        let by_time = self.duration.map(|duration| elapsed.as_secs_f64() / duration.as_secs_f64());
        let done = by_size.or(by_time).unwrap_or(1.0);
        let end = self.until.unwrap_or_else(|| now().as_nanos());
        let default = if self.to.is_some() { Duration::ZERO } else { DEFAULT_SINCE };
        let since = self.since.unwrap_or(default).as_nanos() as f64;
        end.saturating_sub((since * (1.0 - done)) as i64)
    }
}

fn kind_parser() -> impl TypedValueParser<Value = Kind> {
    PossibleValuesParser::new(Kind::ALL.map(Kind::name)).map(|name| {
        Kind::ALL.into_iter().find(|kind| kind.name() == name).expect("clap accepts only the names of kinds")
    })
}

/// Adds what to do to an error, where the answer of the target does not say it.
fn explained(error: ClientError) -> Failure {
    let ClientError::Refused { status, .. } = error else { return error.into() };
    let advice = match status {
        401 | 403 => "give a token with --token, and if the target has several tenants, select one with --tenant",
        404 | 405 => "--to needs the address of a node or of Loki, such as http://127.0.0.1:3100",
        400 => "if the lines are too old for the target, choose a shorter --since",
        _ => return error.into(),
    };
    Failure::NotDone(format!("{error}; {advice}"))
}

const DEFAULT_BYTES: u64 = 100_000_000;
const DEFAULT_SINCE: Duration = Duration::from_secs(3600);
const EXAMPLES: &str = "\
Examples:
  # a file with a gigabyte of access log
  logmesh generate --kind access --size 1GB > access.log
  # how much does the node on this host accept?
  logmesh generate --to http://127.0.0.1:3100 --duration 30s
  # fill a node with logs of the last week
  logmesh generate --to http://127.0.0.1:3100 --size 10GB --since 7d
  # a steady load for an hour, or until Ctrl-C
  logmesh generate --to http://127.0.0.1:3100 --rate 2MB --duration 1h

The logs that it sends have the label job=\"generate\", or with --kind otlp service_namespace=\"generate\":
  logmesh query '{job=\"generate\", level=\"error\"}'
  logmesh delete '{job=\"generate\"}' --since 30d";

#[cfg(test)]
mod tests;
