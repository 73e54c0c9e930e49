//! Queries that describe logs without returning them: streams, labels, volumes, patterns, fields and comparisons.

use std::collections::BTreeSet;

use logmesh_analysis::compare::{Choice, Comparison, LineSet, Report, SampleLimit, Samples};
use logmesh_analysis::miner::{Pattern, merge_patterns};
use logmesh_analysis::words::all_streams;
use logmesh_logql::{self as logql, Expr, LogExpr, QueryParams, Stage, json_string_bytes};
use logmesh_protocol::query::Completeness;
use logmesh_protocol::record::Labels;
use logmesh_protocol::time::TimeRange;

use super::completeness::combine;
use super::coordinate::ScanResults;
use super::discarded::Lines;
use super::error::QueryError;
use super::evaluate::streams_of;
use super::fields::FieldTable;
use super::fitting::{fitting, note_sample};
use super::repeated::{count_of, search_and_scan};
use super::service::{Evaluated, QueryService};
use super::tenants::Scope;
use super::volume::{VolumeMerge, VolumeQuery, VolumeSeries};
use super::wire::{Listing, Outcome, PatternsQuery, Work};

/// The streams that have records in a time range and match a selector.
pub struct StreamSet {
    /// The times of their records.
    pub range: TimeRange,
    /// Stream selectors in LogQL. If there are none, all streams match.
    pub selectors: Vec<String>,
}

impl QueryService {
    /// Returns the labels of each stream.
    pub async fn streams(&self, scope: &Scope, set: StreamSet) -> Result<Evaluated<BTreeSet<Labels>>, QueryError> {
        let items = |outcome| if let Outcome::Streams(found) = outcome { found } else { Vec::new() };
        let size = |labels: &Labels| labels.iter().flat_map(<[&str; 2]>::from).map(json_string_bytes).sum();
        self.unite(self.list(scope, set, Listing::Streams).await?, items, size).await
    }

    /// Returns the values that the streams have for the label `name`, or without a name, the names of their labels.
    pub async fn labels(
        &self,
        scope: &Scope,
        set: StreamSet,
        name: Option<String>,
    ) -> Result<Evaluated<BTreeSet<String>>, QueryError> {
        let list = name.map_or(Listing::Names, Listing::Values);
        let items = |outcome| if let Outcome::Texts(found) = outcome { found } else { Vec::new() };
        self.unite(self.list(scope, set, list).await?, items, |text| json_string_bytes(text)).await
    }

    /// Returns the amount of data in streams.
    pub async fn volume(&self, scope: &Scope, query: VolumeQuery) -> Result<Evaluated<Vec<VolumeSeries>>, QueryError> {
        let work = Work::Volume(query.clone());
        let selector = query.selector.clone().unwrap_or_else(|| all_streams().to_string());
        let (repeated, results) = match count_of(&selector, query.range) {
            Some(part) => Box::pin(search_and_scan(self, scope, &part, work)).await?,
            None => (None, self.scan(scope, work).await?),
        };
        let ScanResults { outcomes, completeness, admitted, repeated_in_parts, .. } = results;
        self.note_query(&completeness);
        let merge = move || -> Result<_, QueryError> {
            let mut merge = VolumeMerge::new(&query);
            for outcome in outcomes {
                if let Outcome::Volume(series) = outcome {
                    merge.add_series(series).map_err(QueryError::Invalid)?;
                }
            }
            repeated.iter().chain(&repeated_in_parts).for_each(|rows| merge.subtract(rows));
            Ok(merge.finish())
        };
        Ok(Evaluated { result: self.run_blocking(merge).await??, completeness, admitted })
    }

    /// Returns the common patterns of lines, the most frequent first.
    pub async fn patterns(&self, scope: &Scope, query: PatternsQuery) -> Result<Evaluated<Vec<Pattern>>, QueryError> {
        let parts_of = |outcome| if let Outcome::LevelPatterns(parts) = outcome { parts } else { Vec::new() };
        let merge = move |outcomes: Vec<Outcome>| Ok(merge_patterns(outcomes.into_iter().flat_map(parts_of).collect()));
        let mut doubts = self.discarded(scope, Lines::of_text(&query.query, query.range)).await?;
        combine(&mut doubts, self.double_weight(scope, count_of(&query.query, query.range)).await);
        Ok(self.scan_and_merge(scope, Work::Patterns(query), merge).await?.doubting(doubts))
    }

    /// Returns the fields of the lines that a log query returns. Examines fewer lines if they are too large.
    pub async fn fields(
        &self,
        scope: &Scope,
        log: LogExpr,
        params: &QueryParams,
    ) -> Result<Evaluated<FieldTable>, QueryError> {
        let examine = |limit| {
            let (parsers, expr) = (parsers(&log.stages), Expr::Log(log.clone()));
            let table = move |result, _| FieldTable::of(&streams_of(result), &parsers);
            async move {
                let Evaluated { result, mut completeness, admitted } =
                    self.evaluate_with(scope, &expr, &QueryParams { limit, ..*params }, table).await?;
                note_sample(&mut completeness, limit, params.limit);
                Ok(Evaluated { result: result.map_err(QueryError::Invalid)?, completeness, admitted })
            }
        };
        fitting(params.limit, examine).await
    }

    /// Returns the chosen fields in which a selection differs from a baseline by at least `threshold`.
    pub async fn compare(
        &self,
        scope: &Scope,
        selection_and_baseline: [LineSet; 2],
        threshold: f64,
        choice: Choice,
    ) -> Result<Evaluated<Report>, QueryError> {
        let sets = selection_and_baseline.map(|set| choice.extracting(set));
        let Evaluated { result: samples, completeness, admitted } = self.sample(scope, sets).await?;
        let result = self.run_blocking(move || Report::new(&samples, threshold, &choice)).await?;
        Ok(Evaluated { result, completeness, admitted })
    }

    /// Returns the samples of a selection and a baseline.
    pub(super) async fn sample(&self, scope: &Scope, sets: [LineSet; 2]) -> Result<Evaluated<Samples>, QueryError> {
        let work = |limit| Work::Compare(Comparison { sets: sets.clone(), limit });
        let samples_of = |outcome| if let Outcome::Samples(samples) = outcome { Some(samples) } else { None };
        let mut doubts = Completeness::default();
        for set in &sets {
            combine(&mut doubts, self.discarded(scope, Lines::of_text(&set.query, set.range)).await?);
        }
        let mut results = self.scan_counted(scope, work(SampleLimit::first(self.live_nodes()))).await?;
        let mut scans = 1;
        let samples = loop {
            let outcomes = std::mem::take(&mut results.outcomes);
            let samples =
                self.run_blocking(move || Samples::merge(outcomes.into_iter().filter_map(samples_of))).await?;
            let Some(limit) = samples.next_limit().filter(|_| scans < COMPARE_SCANS_MAX) else { break samples };
            // The results hold a permit to run a query, which the next scan may need.
            drop((results, samples));
            results = self.scan(scope, work(limit)).await?;
            scans += 1;
        };
        Ok(Evaluated { result: samples, completeness: results.completeness, admitted: results.admitted }
            .doubting(doubts))
    }

    async fn list(&self, scope: &Scope, set: StreamSet, list: Listing) -> Result<ScanResults, QueryError> {
        let StreamSet { range, selectors } = set;
        let mut regexes = logql::RegexAllowance::default();
        for selector in &selectors {
            regexes.parse_selector(selector).map_err(QueryError::invalid)?;
        }
        // The lists of peers count twice while they arrive, so all lists then take three quarters of the memory for queries.
        let bytes_max = self.coordinator.admission.budget().bytes_max() / 2 * 3 / self.live_nodes();
        self.scan_counted(scope, Work::Streams { range, selectors, list, bytes_max }).await
    }

    /// Unites the lists of all nodes, and reserves the memory for the answer.
    async fn unite<T: Ord + Send + 'static>(
        &self,
        ScanResults { outcomes, completeness, admitted, .. }: ScanResults,
        items: fn(Outcome) -> Vec<T>,
        json_bytes: fn(&T) -> usize,
    ) -> Result<Evaluated<BTreeSet<T>>, QueryError> {
        let unite = move || {
            let result = BTreeSet::from_iter(outcomes.into_iter().flat_map(items));
            admitted.iter().try_for_each(|admitted| admitted.reserve_answer(result.iter().map(json_bytes).sum()))?;
            Ok(Evaluated { result, completeness, admitted })
        };
        self.run_blocking(unite).await?
    }
}

/// Returns the parsers among `json` and `logfmt` that a query uses, or both if it uses no parser at all.
fn parsers(stages: &[Stage]) -> Vec<&'static str> {
    let json = stages.iter().any(|stage| matches!(stage, Stage::Json(_)));
    let logfmt = stages.iter().any(|stage| matches!(stage, Stage::Logfmt { .. }));
    let others = stages
        .iter()
        .any(|stage| matches!(stage, Stage::Pattern(_) | Stage::Regexp(_) | Stage::Unpack | Stage::Fields(_)));
    let named = [("json", json), ("logfmt", logfmt)].into_iter();
    named.filter(|(_, is_named)| *is_named || !(json || logfmt || others)).map(|(name, _)| name).collect()
}

/// Maximum scans for one comparison. After these, it uses the samples as they are, even if they could be larger.
const COMPARE_SCANS_MAX: usize = 4;
