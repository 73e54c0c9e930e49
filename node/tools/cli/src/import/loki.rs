//! `logmesh import --from-loki`: copies a time range from Loki into the mesh.

use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use logmesh_import::loki::{Connection, DAY, Job, LokiFlags, Plan, SECOND, Span, Tenants};
use logmesh_logql::{Expr, LogExpr, Stage};
use logmesh_settings::config::parse_duration;

use crate::client::Target;
use crate::output::{human_count, stderr, stdout, warn};
use crate::period::{check_time, now, parse_ends};
use crate::{Exit, Failure};

/// The flags for copying from Loki.
#[derive(Debug, Args)]
pub(super) struct FromLoki {
    /// Copy log entries from the Loki at this address, such as http://loki:3100
    #[arg(long, value_name = "URL", conflicts_with = "file", help_heading = HEADING)]
    from_loki: Option<String>,
    /// The streams to copy, such as '{namespace="shop"}'. Filters may follow [default: all streams]
    #[arg(long, visible_alias = "selector", value_name = "LOGQL", conflicts_with = "file", help_heading = HEADING)]
    query: Option<String>,
    /// How far back to copy, such as 6h or 30d
    #[arg(long, value_name = "TIME", value_parser = parse_duration, conflicts_with_all = ["file", "from"], help_heading = HEADING)]
    since: Option<Duration>,
    /// Copy from this time, such as '2026-11-23 14:00' (local time) or 2026-11-23T14:00:00Z
    #[arg(long, value_name = "TIME", value_parser = check_time, conflicts_with = "file", help_heading = HEADING)]
    from: Option<String>,
    /// Copy up to this time, which is not included [default: now]
    #[arg(long, value_name = "TIME", value_parser = check_time, conflicts_with = "file", help_heading = HEADING)]
    to: Option<String>,
    /// The tenant to copy, which keeps its name. Can be repeated
    #[arg(long, env = "LOGMESH_TENANT", value_delimiter = ',', help_heading = HEADING)]
    tenant: Vec<String>,
    /// The name of the tenant in Loki, if it differs from --tenant
    #[arg(long, env = "LOKI_ORG_ID", value_name = "TENANT", help_heading = HEADING)]
    loki_tenant: Option<String>,
    /// Go on although the mesh rejects, drops or changes entries, and count them
    #[arg(long, conflicts_with = "file", help_heading = HEADING)]
    allow_loss: bool,
    /// Only run the checks, and count the entries in Loki
    #[arg(long, conflicts_with = "file", help_heading = HEADING)]
    dry_run: bool,
    /// The directory that records how far an import has come [default: ~/.local/state/logmesh]
    #[arg(long, value_name = "DIR", conflicts_with = "file", help_heading = HEADING)]
    state_dir: Option<PathBuf>,
    /// Begin again instead of continuing an interrupted import
    #[arg(long, conflicts_with = "file", help_heading = HEADING)]
    restart: bool,
    /// The number of entries to ask for at once. It shrinks if Loki allows fewer
    #[arg(long, value_name = "N", default_value_t = 5000, value_parser = clap::value_parser!(u32).range(2..=100_000), help_heading = HEADING)]
    page_entries: u32,
    /// How long to retry a request while Loki or the node is busy or away
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = parse_duration, help_heading = HEADING)]
    retry_for: Duration,
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    loki: LokiFlags,
}

impl FromLoki {
    /// Checks all tenants, and then copies and counts one after the other.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        let (from, to) = parse_ends(self.from.as_deref(), self.to.as_deref()).map_err(Failure::Usage)?;
        let (query, range) = (self.query.as_deref().map(parse_query).transpose()?, self.range(from, to)?);
        let plan = Plan {
            connection: &Connection::new(self.from_loki.as_deref().unwrap_or_default(), &self.loki)?,
            node: &self.target.client(NODE_TIMEOUT)?,
            query: query.as_ref(),
            range,
            typed_range: (self.since, from, to),
            state_dir: self.state_dir.as_deref(),
            restart: self.restart,
            allow_loss: self.allow_loss,
            page_entries: self.page_entries,
            retry_for: self.retry_for,
        };
        let mut jobs: Vec<Job> = self.tenants()?.into_iter().map(|it| plan.prepare(it)).collect::<Result<_, _>>()?;
        let mut exit = Exit::Done;
        for job in &mut jobs {
            let what = job.describe();
            if self.dry_run {
                writeln!(stdout(), "Loki has {} entries {what}. Nothing was copied.", human_count(job.count()?))?;
            } else if !copy(&plan, job).inspect_err(|_| warn("the same command continues from here"))? {
                exit = Exit::Failed;
            }
        }
        if !self.dry_run {
            jobs.iter().for_each(Job::finish);
        }
        Ok(exit)
    }

    fn range(&self, from: Option<i64>, to: Option<i64>) -> Result<Span, Failure> {
        // Whole seconds give ranges that every version of Loki can count.
        let now = now().as_nanos() / SECOND * SECOND + SECOND;
        let end = to.map_or(now, |to| to.min(now + DAY));
        let since = |since: Duration| end.min(now).saturating_sub(i64::try_from(since.as_nanos()).unwrap_or(i64::MAX));
        let problem = match from.or(self.since.map(since)) {
            None => "say which times to copy, for example with --since 30d or --from 2026-11-23",
            Some(..EARLIEST) => "the range begins before 2002; write its start like 2026-11-23T14:00:00Z",
            Some(start) if start >= end => "the range must begin before it ends",
            Some(start) => return Ok(Span { start, end }),
        };
        Err(Failure::Usage(problem.into()))
    }

    /// Returns the name of each tenant in Loki and in the mesh.
    fn tenants(&self) -> Result<Vec<Tenants>, Failure> {
        let is_plain =
            |name: &String| !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'|');
        if !self.tenant.iter().chain(&self.loki_tenant).all(is_plain) {
            return Err(Failure::Usage("a tenant is one name; repeat --tenant to copy several".into()));
        }
        match (&self.loki_tenant, &self.tenant[..]) {
            (from, []) => Ok(vec![(from.clone(), from.clone())]),
            (Some(from), [to]) => Ok(vec![(Some(from.clone()), Some(to.clone()))]),
            (Some(_), _) => Err(Failure::Usage("--loki-tenant and LOKI_ORG_ID go with one --tenant only".into())),
            (None, names) => Ok(names.iter().map(|name| (Some(name.clone()), Some(name.clone()))).collect()),
        }
    }
}

/// Copies what is left, and compares the counts. Returns whether the mesh has all entries.
fn copy(plan: &Plan<'_>, job: &mut Job) -> Result<bool, Failure> {
    let verb = if job.is_begun() { "Continuing to copy" } else { "Copying" };
    let _ = writeln!(stderr(), "{verb} the entries {}.", job.describe());
    let stored = plan.copy(job)?;
    let _ = writeln!(stderr(), "Comparing the counts.");
    let report = plan.compare(job)?;
    writeln!(stdout(), "Copied {} entries {}.", human_count(stored), job.describe())?;
    report.lines.iter().try_for_each(|line| writeln!(stdout(), "{line}"))?;
    Ok(report.is_complete)
}

/// Parses a query that selects entries and leaves them as they are.
fn parse_query(text: &str) -> Result<LogExpr, Failure> {
    let is_filter = |stage: &Stage| matches!(stage, Stage::LineFilter(_) | Stage::LabelFilter(_));
    match logmesh_logql::parse(text).map_err(|error| Failure::Usage(format!("--query: {error}")))? {
        Expr::Log(query) if query.stages.iter().all(is_filter) => Ok(query),
        Expr::Log(_) | Expr::Metric(_) => {
            Err(Failure::Usage("--query takes a selector, and filters of lines or labels, but no other stages".into()))
        }
    }
}

const HEADING: &str = "Copying from Loki";
/// The year 2002. Earlier times are mistakes, such as seconds in place of nanoseconds.
const EARLIEST: i64 = 1_009_843_200 * SECOND;
/// Maximum wait for an answer of the node, which is above the default of `query.timeout`.
const NODE_TIMEOUT: Duration = Duration::from_secs(300);
