//! Copies a time range through Loki's query API. It never passes an entry that the mesh has not
//! stored as it is, unless the user allows that.

mod checks;
mod connection;
mod copy;
mod counts;
mod crowd;
mod page;
mod pages;
mod reader;
mod state;

use std::path::Path;
use std::time::Duration;

use logmesh_client::Failure;
use logmesh_client::client::Client;
use logmesh_client::output::warn;
use logmesh_logql::LogExpr;

use self::checks::Mesh;
pub use self::connection::{Connection, LokiFlags};
use self::copy::Copier;
pub use self::counts::Report;
pub use self::reader::{DAY, SECOND, Span};
use self::reader::{Reader, Server, show_time};
use self::state::{Progress, StateFile};

/// The source, the target and the range of an import.
pub struct Plan<'a> {
    /// The source.
    pub connection: &'a Connection,
    /// The target.
    pub node: &'a Client,
    /// `None` for all streams.
    pub query: Option<&'a LogExpr>,
    /// The times to copy, unless an interrupted import continues.
    pub range: Span,
    /// `--since`, `--from` and `--to`. They identify an interrupted import, whose range has an earlier "now".
    pub typed_range: (Option<Duration>, Option<i64>, Option<i64>),
    /// The directory that records how far an import has come.
    pub state_dir: Option<&'a Path>,
    /// Whether to ignore an interrupted import.
    pub restart: bool,
    /// Whether to go on although the mesh rejects, drops or changes entries.
    pub allow_loss: bool,
    /// The number of entries to ask for at once.
    pub page_entries: u32,
    /// How long to repeat a request.
    pub retry_for: Duration,
}

/// The import of one tenant.
pub struct Job {
    source: Reader,
    target: Reader,
    mesh: Mesh,
    file: StateFile,
    progress: Progress,
}

impl Plan<'_> {
    /// Finds where the import of a tenant begins or continues, and checks that the mesh keeps the rest.
    pub fn prepare(&self, (from, to): Tenants) -> Result<Job, Failure> {
        let Self { connection, node, query, range, typed_range: (since, start, end), .. } = *self;
        let address = |url: &str| url.replace("//localhost:", "//127.0.0.1:");
        if address(connection.base()) == address(node.base()) && from == to {
            let advice = "name the Logmesh node with --node or LOGMESH_URL";
            return Err(Failure::Usage(format!("{} is both the source and the target; {advice}", node.base())));
        }
        let mesh = Mesh::ask(node, to.as_deref())?;
        let text = query.map(ToString::to_string);
        let key = serde_json::json!([connection.base(), from, node.base(), to, text, since, start, end]);
        let file = StateFile::new(self.state_dir, &key.to_string())?;
        let reader = |server, tenant| Reader::new(server, tenant, self.page_entries, self.retry_for);
        let (mut source, target) =
            (reader(Server::Loki(connection.clone()), from), reader(Server::Node(node.clone()), to));
        let progress = match if self.restart { None } else { file.load()? } {
            Some(progress) => progress,
            None => Progress::new(range, source.queries(text, range)?),
        };
        let problems = mesh.problems(&mut source, &progress, query)?;
        if !problems.is_empty() && !self.allow_loss {
            let list = problems.join("\n- ");
            return Err(Failure::NotDone(format!(
                "the copy would not be exact:\n- {list}\nTo copy anyway, add --allow-loss"
            )));
        }
        problems.iter().for_each(|problem| warn(problem));
        Ok(Job { source, target, mesh, file, progress })
    }

    /// Copies what is left. Returns the number of stored entries, including those of interrupted runs.
    pub fn copy(&self, job: &mut Job) -> Result<u64, Failure> {
        let copier =
            Copier { mesh: &job.mesh, file: &job.file, allows_loss: self.allow_loss, retry_for: self.retry_for };
        copier.run(job.source.clone(), &mut job.progress).map(|()| job.progress.tally.stored)
    }

    /// Compares the counts of Loki, of the import and of the mesh.
    pub fn compare(&self, job: &mut Job) -> Result<Report, Failure> {
        let ours = job.target.queries(self.query.map(ToString::to_string), job.progress.range)?;
        let mut days = Vec::new();
        for span in job.progress.range.days() {
            let (loki, mesh) = (job.source.count(&job.progress.queries, span)?, job.target.count(&ours, span)?);
            days.push(counts::Day { span, loki, mesh });
        }
        Ok(counts::report(&job.progress.tally, &days))
    }
}

/// The name of a tenant in Loki and in the mesh.
pub type Tenants = (Option<String>, Option<String>);

impl Job {
    /// Tells whether an interrupted import continues.
    pub fn is_begun(&self) -> bool {
        self.progress.is_begun()
    }

    /// Counts the entries in Loki.
    pub fn count(&mut self) -> Result<u64, Failure> {
        self.source.count(&self.progress.queries, self.progress.range)
    }

    /// Forgets how far the import has come.
    pub fn finish(&self) {
        self.file.remove();
    }

    /// Names the tenant and the range.
    pub fn describe(&self) -> String {
        let Span { start, end } = self.progress.range;
        let tenant = self.source.tenant().map(|name| format!("of the tenant {name} ")).unwrap_or_default();
        format!("{tenant}from {} to {}", show_time(start), show_time(end))
    }
}
