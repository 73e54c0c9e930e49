//! Joins lines by an id over the whole mesh. Each pass covers as many shards of the ids as fit into the memory.

use std::time::Instant;

use logmesh_analysis::words::{all_streams, is_meant_as_logql};
use logmesh_experiment::SHARDS;
use logmesh_logql::{Expr, LogExpr, parse_request};
use logmesh_protocol::query::Completeness;
use logmesh_protocol::time::TimeRange;

use super::completeness::combine;
use super::error::QueryError;
use super::passes::SENT_BYTES_MAX;
use super::service::{Evaluated, QueryService};
use super::tenants::Scope;
use super::wire::{Method, Outcome, Work};
use super::words::WordSearch;

/// The state of a join on its coordinator.
pub(super) trait Join: Send + 'static {
    /// Returns the request for a pass from the shard `first` on, whose shards may take `bytes_max`.
    fn work(&self, first: usize, method: Method, bytes_max: u64) -> Work;

    /// Adds the results of a pass, and returns the first shard that remains. Adds nothing and returns `None` if the method
    /// was not exact.
    fn add(&mut self, method: Method, outcomes: Vec<Outcome>) -> Result<Option<usize>, QueryError>;
}

impl QueryService {
    /// Reads the parameter `name`, which has words or LogQL. Adds the gaps of their translation to `gaps`.
    pub async fn log_query(
        &self,
        scope: &Scope,
        range: TimeRange,
        (name, text): (&str, &str),
        gaps: &mut Completeness,
    ) -> Result<LogExpr, QueryError> {
        let text = match is_meant_as_logql(text) {
            true => text.to_owned(),
            false => {
                let (translation, own) = WordSearch::new(self, scope, all_streams(), range).translate(text).await?;
                combine(gaps, own);
                translation.query
            }
        };
        let invalid = |why: String| QueryError::Invalid(format!("parameter {name}: {why}"));
        match parse_request(&text).map_err(|error| invalid(error.to_string()))? {
            Expr::Log(log) => Ok(log),
            Expr::Metric(_) => Err(invalid("must be a log query, not a metric query".to_owned())),
        }
    }

    /// Runs all passes of a join. The limits of time and of scanned bytes apply to their sum.
    pub(super) async fn join<J: Join>(
        &self,
        scope: &Scope,
        range: TimeRange,
        mut join: J,
    ) -> Result<Evaluated<J>, QueryError> {
        let is_alone = self.live_nodes() == 1 && !self.coordinator.reads_archive(range).await;
        let (mut first, mut method) = (0, if is_alone { Method::Join } else { Method::List });
        let (began, mut admitted, mut bytes, mut completeness) = (Instant::now(), None, 0, None::<Completeness>);
        while first < SHARDS {
            if began.elapsed() > self.timeout {
                return Err(QueryError::TimedOut(self.timeout));
            }
            let work = join.work(first, method, self.shard_bytes_max(method) as u64);
            let results = self.scan_with(scope, work, admitted).await?;
            bytes += results.read.bytes;
            self.limiter.readers(&scope.tenants).check_scanned(bytes)?;
            let outcomes = results.outcomes;
            let (end, added) = self.run_blocking(move || (join.add(method, outcomes), join)).await?;
            join = added;
            admitted = results.admitted.inspect(|admitted| admitted.release());
            let Some(end) = end? else {
                method = if method == Method::Join { Method::List } else { Method::ListExactly };
                continue;
            };
            first = end.max(first + 1);
            match &mut completeness {
                Some(all) => combine(all, results.completeness),
                None => completeness = Some(results.completeness),
            }
        }
        let completeness = completeness.expect("there is a pass");
        self.note_query(&completeness);
        Ok(Evaluated { result: join, completeness, admitted })
    }

    /// Returns the memory for the shards of a scan. A join sends and merges nothing, so it takes the budgets of these stages,
    /// too. The lists of all nodes share one budget.
    fn shard_bytes_max(&self, method: Method) -> usize {
        let bytes = self.coordinator.admission.budget().bytes_max();
        match method {
            Method::Join => 3 * bytes,
            Method::List | Method::ListExactly => (bytes / self.live_nodes()).min(SENT_BYTES_MAX),
        }
    }
}
