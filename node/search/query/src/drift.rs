//! Comparisons for drift, and the profiles that they use as baselines.

use std::time::Duration;

use logmesh_analysis::compare::{Choice, Drift, DriftOptions, LineSet, Outline, Profile, SetSize, Unmatched};
use logmesh_api::baselines::Baseline;
use logmesh_logql::{self as logql, Expr, MatchOp, QueryParams, QueryResult, parse_timestamp};
use logmesh_protocol::query::{Claim, Completeness, Doubt};

use super::completeness::require;
use super::error::QueryError;
use super::mask::{Masks, Quoted};
use super::service::QueryService;
use super::tenants::Scope;
use crate::baselines::{Baselines, Header, Version, is_visible};

/// The baseline of a comparison.
pub enum Against {
    /// Lines that a query selects.
    Lines(LineSet),
    /// The query of a saved baseline, unless it comes from a file, and its profile.
    Saved(Option<String>, Box<Profile>),
}

impl QueryService {
    /// Compares a selection with a baseline. An incomplete answer neither passes nor fails.
    pub async fn drift(
        &self,
        scope: &Scope,
        (selection, against): (LineSet, Against),
        mut options: DriftOptions,
    ) -> Result<(Drift, Completeness), QueryError> {
        // A line of the selection never counts for the baseline, so the same set twice leaves that sample empty.
        let (query, sets, saved) = match against {
            Against::Lines(baseline) => (baseline.query.clone(), [selection, baseline], None),
            Against::Saved(query, profile) => {
                (query.unwrap_or_default(), [selection.clone(), selection], Some(*profile))
            }
        };
        if let Some(profile) = &saved {
            options = options.for_saved(profile).map_err(QueryError::Invalid)?;
        }
        options.choice = options.choice.without_filters([&sets[0].query, &query]);
        let samples = self.sample(scope, sets.map(|set| options.choice.extracting(set))).await?;
        let mut drift = self.run_blocking(move || Drift::new(&samples.result, saved, &options)).await?;
        if !samples.completeness.supports(Claim::Representative) {
            drift.note_incomplete();
        }
        Ok((drift, samples.completeness))
    }

    /// Explains why no line of `set` has this value of the field `by`.
    pub async fn explain_split(
        &self,
        scope: &Scope,
        set: LineSet,
        (by, value): (String, String),
    ) -> Result<Option<Unmatched>, QueryError> {
        let (samples, completeness) = self.sample(scope, [set.clone(), set]).await?.into_parts();
        let is_settled = completeness.supports(Claim::Settled);
        self.run_blocking(move || Unmatched::of_split(&samples, &by, &value).filter(|_| is_settled)).await
    }

    /// Returns the profile of a set, and how its fields were read. Fails if lines may be missing.
    pub async fn profile(
        &self,
        scope: &Scope,
        set: &LineSet,
        (choice, each): (Choice, Option<String>),
    ) -> Result<(Profile, Vec<Outline>), QueryError> {
        let (samples, mut completeness) =
            self.sample(scope, [set, set].map(|set| choice.extracting(set.clone()))).await?.into_parts();
        require(&completeness, Claim::Representative)?;
        let read = self.run_blocking(move || Profile::of_selection(&samples, choice, each)).await?;
        let (mut profile, outlines) = read.map_err(QueryError::Invalid)?;
        self.recount(scope, set, &mut profile.size, &mut completeness).await?;
        Ok((profile, outlines))
    }

    /// Corrects the size of a sampled set, which includes a line once for each node that has received it.
    /// If the count is incomplete, keeps the size and adds the reasons to the doubts of the `sample`.
    pub async fn recount(
        &self,
        scope: &Scope,
        set: &LineSet,
        size: &mut SetSize,
        sample: &mut Completeness,
    ) -> Result<(), QueryError> {
        if size.lines == size.examined {
            return Ok(());
        }
        let (query, nanos) = (&set.query, set.range.nanos());
        let count = format!("sum(count_over_time({query} | drop __error__, __error_details__ [{nanos}ns]))");
        let params = QueryParams::instant(set.range.end.saturating_sub(Duration::from_nanos(1)));
        let (result, completeness) =
            self.evaluate(scope, &logql::parse(&count).map_err(QueryError::invalid)?, &params).await?;
        if !completeness.supports(Claim::Acknowledged) {
            if sample.complete {
                let reasons = completeness.objections(Claim::Acknowledged).join("; ");
                sample.note_doubt(Doubt::DoubleWeight, format!("the totals may count lines twice: {reasons}"));
            }
        } else if let QueryResult::Vector(sums) = result
            && let Some(sum) = sums.first()
        {
            size.lines = size.lines.min(sum.value as u64).max(size.examined);
        }
        Ok(())
    }

    /// Returns a saved baseline of the scope's tenant. Its texts are hidden while a deletion may cover its lines.
    pub fn baseline(&self, scope: &Scope, name: &str) -> Result<(Baseline, Box<Profile>), QueryError> {
        self.refuse_while_looking()?;
        let [tenant] = &scope.tenants[..] else {
            return Err(QueryError::invalid("a saved baseline belongs to one tenant; name only that"));
        };
        let table = self.policies.table();
        let baselines = Baselines::of(&table);
        let found = baselines.find(tenant, name).filter(|(_, about)| is_visible(about, scope.owner.as_deref()));
        let version = found.and_then(|(key, _)| Version::read(&table, key));
        let version = version.ok_or_else(|| {
            QueryError::Invalid(format!("there is no baseline {name:?}; `logmesh baseline list` shows all"))
        })?;
        let unreadable = || QueryError::Invalid(format!("this node cannot read the baseline {name:?}; save it again"));
        let mut profile = version.profile().ok_or_else(unreadable)?;
        let masks = self.coordinator.local.deleted.borrow().masks.clone();
        if !masks.deletions_of(&version.header).is_empty() || version.has(&masks.texts) {
            profile.conceal();
        }
        Ok((version.header.about, Box::new(profile)))
    }
}

impl Masks {
    /// Returns the ids of the deletions that may cover lines of a baseline, and whether each is being erased.
    pub fn deletions_of(&self, header: &Header) -> Vec<(String, bool)> {
        let Some(quoted) = quoted(&header.about).filter(|_| !header.is_concealed) else { return Vec::new() };
        let all = self.covering(&quoted).into_iter().map(|(id, is_erased)| (id.to_string(), is_erased));
        all.filter(|(id, _)| !header.without.contains(id)).collect()
    }

    /// Returns whether a baseline may have text of erased lines.
    pub fn erases_from(&self, header: &Header) -> bool {
        self.has_erasures() && self.deletions_of(header).iter().any(|(_, is_erased)| *is_erased)
    }
}

/// Returns the records of a baseline, or `None` if it comes from a file.
fn quoted(about: &Baseline) -> Option<Quoted> {
    let matchers = match logql::parse(about.query.as_ref()?) {
        Ok(Expr::Log(log)) => log.selector.matchers,
        Ok(Expr::Metric(_)) | Err(_) => Vec::new(),
    };
    let equal = matchers.into_iter().filter(|matcher| matcher.op == MatchOp::Equal);
    let streams = vec![equal.map(|matcher| (matcher.name, matcher.value)).collect()];
    let [first, last] = [&about.start, &about.end].map(|time| parse_timestamp(time.as_ref()?).ok());
    Some(Quoted { tenant: about.tenant.clone(), streams, first: first?, last: last?, deletions: None })
}
