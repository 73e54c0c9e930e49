//! The condition `silent`: a label value that had lines has none in the window.

use std::collections::HashSet;
use std::time::Duration;

use logmesh_logql::LogExpr;
use logmesh_protocol::time::Timestamp;
use logmesh_query::QueryError;
use logmesh_template::units::Nanoseconds;

use super::counts::{Counted, Counts, Reader, Times, observed, pairs};
use super::options::{FORGET_AFTER, Options};
use super::sightings::{Sightings, distance};
use crate::alert::{Observation, Observed, Pairs};

/// The settings of the condition.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Silent {
    counted: Counted,
    /// The words or the query, for the summary.
    search: String,
    /// The time after the last line at which the alert ends, because the source is probably gone for good.
    forget_after: Duration,
}

impl Silent {
    pub(super) fn new(counted: Counted, options: &mut Options<'_>) -> Result<Self, String> {
        let forget_after = options.duration(FORGET_AFTER)?.unwrap_or(DAY.max(counted.window * 2));
        if forget_after <= counted.window {
            return Err(format!("{FORGET_AFTER} must be longer than the window of the expression"));
        }
        let mut search = options.search().unwrap_or_else(|| counted.log.to_string());
        if search.len() > SEARCH_BYTES_MAX {
            search.replace_range(search.floor_char_boundary(SEARCH_BYTES_MAX).., "…");
        }
        Ok(Self { counted, search, forget_after })
    }

    /// Returns the silent sources. The value of each is the number of seconds for which it has at least been silent.
    pub(super) async fn observe(
        &self,
        reader: Reader<'_>,
        earlier: &mut Sightings,
        times: Times,
    ) -> Result<Vec<Observation>, QueryError> {
        let window = self.counted.window;
        let additions = earlier.read(reader, &self.counted, self.forget_after - window, times.before(window)).await?;
        earlier.require_whole()?;
        let (recent, completeness) = reader.count(&self.counted, window, times).await?;
        let (silent, mut owned) = (self.clone(), std::mem::take(earlier));
        let judge = move || {
            let (mut observations, mut total) = (Vec::new(), 0);
            for ((at, added), recent) in times.iter().zip(&additions).zip(&recent) {
                owned.advance(added, at.saturating_sub(window));
                let series = silent.find(&owned, recent, at);
                total += series.len();
                observations.push(Observation { series, completeness: completeness.clone(), reports_absence: true });
                if total > SERIES_MAX {
                    break;
                }
            }
            (observations, owned)
        };
        let (observations, owned) = reader.queries.run_blocking(judge).await?;
        *earlier = owned;
        Ok(observations)
    }

    /// Returns the query for the last lines of a source, and how far back they can be.
    pub(super) fn lines(&self, labels: &Pairs) -> (LogExpr, Duration) {
        (self.counted.lines(labels), self.forget_after)
    }

    fn find(&self, earlier: &Sightings, recent: &Counts, at: Timestamp) -> Vec<Observed> {
        let recent: HashSet<_> = recent.iter().map(|(key, _)| key).collect();
        let mut silent: Vec<_> = earlier.iter().filter(|(key, _)| !recent.contains(key)).collect();
        silent.sort();
        let series = silent.into_iter().map(|(key, last)| {
            let seconds = distance(last, at).as_secs();
            let source = if key.iter().len() == 0 { String::new() } else { format!(" from {key}") };
            let window = Nanoseconds(self.counted.window.as_nanos() as i64);
            let finding = format!("The search “{}” has had no lines{source} for more than {window}", self.search);
            observed(pairs(key), seconds as f64, finding)
        });
        // Lines without the labels come from no particular source.
        series.filter(|series| self.counted.by.is_empty() || !series.labels.is_empty()).collect()
    }
}

/// Maximum length of the search in a summary. The rest is cut.
const SEARCH_BYTES_MAX: usize = 200;
const DAY: Duration = Duration::from_hours(24);
/// Number of series after which a call observes no further time.
const SERIES_MAX: usize = 20_000;
