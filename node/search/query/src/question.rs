//! Answers a question: finds its tables, subqueries and lines, and runs its plan as a metric query.

mod table;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use jiff::tz::TimeZone;
use logmesh_analysis::question::{Column, Context, Lowered, Question, Set};
use logmesh_analysis::words::{all_streams, field_label, is_meant_as_logql, with_lists, with_own_labels};
use logmesh_api::question::Table;
use logmesh_logql::question::{End, Input, Program, Slot};
use logmesh_logql::{
    Answered, Expr, Focus, Focused, LabelFilter, LogExpr, Lookup, MatchOp, Matcher, Plan, Stage, parse_request,
};
use logmesh_protocol::level::Feature;
use logmesh_protocol::query::Completeness;
use logmesh_protocol::record::DETECTED_LEVEL;
use logmesh_protocol::time::TimeRange;
use logmesh_runtime::limits::Limit;
use parking_lot::Mutex;
use tokio::time::timeout;

use super::completeness::combine;
use super::error::QueryError;
use super::evaluate::{FOCUSED_SCANS_MAX, lacks_memory};
use super::passes::Passes;
use super::service::{Evaluated, QueryService};
use super::tenants::Scope;
use super::words::WordSearch;

/// A question and its circumstances.
#[derive(Clone, Debug)]
pub struct Asking {
    /// The search and its stages.
    pub text: String,
    /// The lines within which it searches. `None` stands for all.
    pub within: Option<LogExpr>,
    /// The times of the records.
    pub range: TimeRange,
    /// The zone of bins and printed times. It must have a name.
    pub zone: TimeZone,
    /// Maximum rows of the answer, up to [`ROWS_MAX`].
    pub rows_max: usize,
    /// Whether the words must also be right for later lines, as in a rule.
    pub is_lasting: bool,
    /// Whether the answer has the way from each row to its lines.
    pub has_links: bool,
}

/// A question that runs.
struct Inquiry<'a> {
    service: &'a QueryService,
    scope: &'a Scope,
    asking: &'a Asking,
    notes: Vec<String>,
    /// The combined completeness of the scans of the question and its subqueries, and the gaps of those that have planned them.
    completeness: Arc<Mutex<Completeness>>,
}

impl Asking {
    /// Returns a question about all lines, with the default number of rows, in UTC.
    pub fn new(text: impl Into<String>, range: TimeRange) -> Self {
        let (zone, rows_max) = (TimeZone::UTC, DEFAULT_ROWS);
        Self { text: text.into(), within: None, range, zone, rows_max, is_lasting: false, has_links: false }
    }

    /// Sets the zone by its name.
    pub fn in_zone(self, name: &str) -> Result<Self, QueryError> {
        let unknown =
            |_| QueryError::invalid(format!("there is no zone {name:?}; write one like Europe/Berlin or UTC"));
        Ok(Self { zone: TimeZone::get(name).map_err(unknown)?, ..self })
    }
}

impl QueryService {
    /// Answers a question. One time limit applies to all its scans.
    pub async fn ask(&self, scope: &Scope, asking: &Asking) -> Result<(Table, Completeness), QueryError> {
        if asking.rows_max > ROWS_MAX || asking.range.nanos() == 0 {
            return Err(QueryError::invalid(format!(
                "a question needs a time range, and returns at most {ROWS_MAX} rows"
            )));
        }
        let text = asking.text.clone();
        let question = self.run_blocking(move || Question::read(&text)).await?.map_err(QueryError::invalid)?;
        let mut inquiry = Inquiry { service: self, scope, asking, notes: Vec::new(), completeness: Arc::default() };
        let answered = timeout(self.timeout, Box::pin(inquiry.answer(&question, None))).await;
        let (plan, Evaluated { result, admitted, .. }) = answered.map_err(|_| QueryError::TimedOut(self.timeout))??;
        let (Inquiry { notes, completeness, .. }, asking) = (inquiry, asking.clone());
        let table = self.run_blocking(move || {
            admitted.iter().try_for_each(|admitted| admitted.reserve_answer(table::size_bytes(&result)))?;
            Ok::<_, QueryError>(table::of(&plan, result, &asking, notes))
        });
        Ok((table.await??, completeness.lock().clone()))
    }
}

impl Inquiry<'_> {
    /// Answers a question. A subquery returns the different values for the field `set_of`.
    async fn answer(
        &mut self,
        question: &Question,
        set_of: Option<&str>,
    ) -> Result<(Lowered, Evaluated<Answered>), QueryError> {
        let (Asking { zone, rows_max, .. }, mut tables) = (self.asking, BTreeMap::new());
        for name in question.tables() {
            tables.insert(name.to_owned(), self.service.table(self.scope, name).await?);
        }
        let mut sets = Vec::new();
        for (field, set) in &question.sets {
            sets.push(match set {
                Set::Table(name) => tables[name].clone(),
                Set::Values(values) => Arc::new(set_of_texts(values)),
                Set::Subquery(inner) => Arc::new(Box::pin(self.values(inner, field)).await?),
            });
        }
        let rows_max = if set_of.is_some() { VALUES_MAX } else { *rows_max };
        let zone = zone.iana_name().unwrap_or("UTC");
        let mut context = Context { tables, sets, zone, rows_max, set_of, has_unknown_services: false };
        let notes = self.notes.len();
        let hoped = Box::pin(self.search(question, true)).await?;
        let (mut plan, mut log, mut evaluated) =
            Box::pin(self.first_answer(question, &mut context, hoped.clone())).await?;
        if !evaluated.result.has_lines {
            evaluated.admitted = None;
            let hoped_notes = self.notes.split_off(notes);
            let tried = Box::pin(self.search(question, false)).await?;
            if tried == hoped {
                self.notes.splice(notes.., hoped_notes);
            } else {
                (plan, log, evaluated) = Box::pin(self.first_answer(question, &mut context, tried)).await?;
            }
        }
        let lists = Box::pin(self.explain_gaps(question, (&plan, &log), &mut evaluated)).await?;
        if !lists.is_empty() {
            plan = question.lower(&context).map_err(QueryError::invalid)?;
            evaluated = Box::pin(self.run_from_edge(&mut plan, &with_lists(log, &lists))).await?;
        }
        combine(&mut self.completeness.lock(), evaluated.completeness.clone());
        Ok((plan, evaluated))
    }

    /// Plans a question for the lines of `log`, and runs it. Also returns the query that extracts its fields.
    async fn first_answer(
        &mut self,
        question: &Question,
        context: &mut Context<'_>,
        log: LogExpr,
    ) -> Result<(Lowered, LogExpr, Evaluated<Answered>), QueryError> {
        let mut plan = question.lower(context).map_err(QueryError::invalid)?;
        if !context.has_unknown_services && plan.fields.iter().any(|key| key == SERVICE_NAME) {
            let unknown = Matcher { name: SERVICE_NAME.into(), op: MatchOp::Equal, value: "unknown_service".into() };
            if self.within(log.clone()).has_streams(unknown).await? {
                context.has_unknown_services = true;
                plan = question.lower(context).map_err(QueryError::invalid)?;
            }
        }
        if plan.program.tables.iter().map(|table| table.text_bytes()).sum::<usize>() > TABLES_BYTES_MAX {
            return Err(QueryError::invalid(format!(
                "the tables and subqueries of a question exceed {TABLES_BYTES_MAX} bytes"
            )));
        }
        let log = self.with_fields(log, &plan).await?;
        let evaluated = Box::pin(self.run_from_edge(&mut plan, &log)).await?;
        Ok((plan, log, evaluated))
    }

    /// Notes why a search has found nothing. Returns the keys of the columns that are empty because they are arrays or objects.
    async fn explain_gaps(
        &mut self,
        question: &Question,
        (plan, log): (&Lowered, &LogExpr),
        evaluated: &mut Evaluated<Answered>,
    ) -> Result<Vec<String>, QueryError> {
        let (Answered { rows, has_lines, .. }, mut lists) = (&evaluated.result, Vec::new());
        if !has_lines && !self.asking.is_lasting && !is_meant_as_logql(question.search()) {
            evaluated.admitted = None;
            let words = Vec::from_iter([question.search()].into_iter().chain(question.filters())).join(" ");
            let why = self.within(self.asking.within.clone().unwrap_or_else(all_streams)).cause(&words).await;
            self.notes.extend(why.ok().filter(|message| !message.is_empty()));
        }
        for (at, Column { name, .. }) in plan.columns.iter().enumerate().filter(|_| *has_lines) {
            if plan.fields.contains(name) && !plan.lists.contains(name) && rows.iter().all(|row| row[at].is_empty()) {
                evaluated.admitted = None;
                lists.extend(self.within(log.clone()).has_list(name).await?.then(|| name.clone()));
            }
        }
        Ok(lists)
    }

    async fn values(&mut self, subquery: &Question, field: &str) -> Result<Lookup, QueryError> {
        let Answered { rows, cuts, .. } = self.answer(subquery, Some(field)).await?.1.result;
        if cuts.last().is_some_and(|(_, is_cut)| *is_cut) {
            return Err(QueryError::invalid(format!(
                "the subquery for {field} has more than {VALUES_MAX} values; narrow it"
            )));
        }
        Ok(set_of_texts(&Vec::from_iter(rows.iter().map(|row| row[0].text()))))
    }

    /// Returns the query for the search of a question, and for its first filters. See [`WordSearch::asking`].
    async fn search(&mut self, question: &Question, is_hopeful: bool) -> Result<LogExpr, QueryError> {
        let (mut log, is_logql) =
            (self.asking.within.clone().unwrap_or_else(all_streams), is_meant_as_logql(question.search()));
        if let Some(Expr::Log(own)) =
            is_logql.then(|| parse_request(question.search())).transpose().map_err(QueryError::invalid)?
        {
            log.selector.matchers.retain(|_| self.asking.within.is_some());
            log.selector.matchers.extend(own.selector.matchers);
            log.stages.extend(own.stages);
        }
        let texts = (!is_logql).then(|| question.search()).into_iter().chain(question.filters());
        for text in Vec::from_iter(texts.filter(|text| !matches!(*text, "" | "*"))) {
            let (found, notes) =
                self.within(log).asking(self.asking.is_lasting, is_hopeful).translate_to_log(text).await?;
            log = found;
            self.notes.extend(notes);
        }
        Ok(log)
    }

    /// Makes a query extract the fields of a plan, unless it does so or all streams have them as labels.
    async fn with_fields(&mut self, log: LogExpr, plan: &Lowered) -> Result<LogExpr, QueryError> {
        let reads_all =
            |stage: &Stage| matches!(stage, Stage::Json(fields) | Stage::Logfmt { fields, .. } if fields.is_empty());
        let own = String::from_iter(
            log.stages.iter().filter(|it| !it.is_filter() && !matches!(it, Stage::Fields(_))).map(Stage::to_string),
        );
        let is_named = |key: &str| own.split(|it: char| !it.is_alphanumeric() && it != '_').any(|word| word == key);
        let (has_all, mut search) = (log.stages.iter().any(reads_all), self.within(log));
        let mut keys =
            Vec::from_iter(plan.fields.iter().filter(|key| *key != DETECTED_LEVEL && *key != SERVICE_NAME).cloned());
        let notes = search.notes_on_hidden(&keys).await?;
        keys.retain(|key| search.is_saved(key) || !(is_named(key) || has_all && field_label(key) == *key));
        if search.are_labels(&keys).await? {
            keys.clear();
        }
        let mut log = with_lists(with_own_labels(search.extracting(&keys)?, &plan.rivals), &plan.lists);
        self.notes.extend(notes);
        for (label, table, column) in &plan.demands {
            log.stages.extend(narrowing(label, table, *column));
        }
        Ok(log)
    }

    fn within(&self, log: LogExpr) -> WordSearch<'_> {
        WordSearch::new(self.service, self.scope, log, self.asking.range).reporting_to(&self.completeness)
    }

    fn limits_scanned_bytes(&self) -> bool {
        self.service.limiter.readers(&self.scope.tenants).max(Limit::ScannedBytes) < u64::MAX
    }

    /// Runs a plan. If it wants the newest or oldest records, a short part of the range often has enough.
    async fn run_from_edge(&self, plan: &mut Lowered, log: &LogExpr) -> Result<Evaluated<Answered>, QueryError> {
        let (whole, columns) = (self.asking.range, Vec::from_iter(plan.columns.iter().map(|column| column.slot)));
        let is_limited = self.limits_scanned_bytes();
        if let End::Top { order, .. } = &plan.program.phases[0].end
            && let Some(first) =
                order.first().copied().filter(|first| plan.program.inputs.contains(&(first.slot, Input::Time)))
        {
            let lengths = std::iter::successors(Some(EDGE_MIN), |length| length.checked_mul(EDGE_GROWTH));
            for length in lengths.take_while(|length| length.as_nanos() * 4 < whole.nanos().into() && !is_limited) {
                let part = match first.is_descending {
                    true => TimeRange { start: whole.end.saturating_sub(length), ..whole },
                    false => TimeRange { end: whole.start.saturating_add(length), ..whole },
                };
                let evaluated = self.run(&mut plan.program.clone(), &columns, log.clone(), part).await?;
                if evaluated.result.cuts.first().is_some_and(|(_, is_cut)| *is_cut) {
                    return Ok(evaluated);
                }
            }
        }
        self.run(&mut plan.program, &columns, log.clone(), whole).await
    }

    /// Runs a program until its units are settled and its quantiles are exact.
    async fn run(
        &self,
        program: &mut Program,
        columns: &[Slot],
        mut log: LogExpr,
        range: TimeRange,
    ) -> Result<Evaluated<Answered>, QueryError> {
        let plan_of = |program: &Program, log: &LogExpr| program.plan(log.clone(), range).map_err(QueryError::invalid);
        if program.only_looks_up() {
            program.run_at_coordinator(&mut log);
        }
        if let Err(off) = self.service.coordinator.mesh.level().require(Feature::Questions)
            && plan_of(program, &log)?.0.part().is_some_and(|part| part.program().is_some())
            && !program.run_at_coordinator(&mut log)
        {
            return Err(QueryError::invalid(off));
        }
        // Failed scans do not tell their bytes, so they would escape this limit.
        let may_focus = !self.limits_scanned_bytes();
        let (mut focus, mut refusal): (Option<Arc<Focus>>, _) = (None, None);
        for _ in 0..FOCUSED_SCANS_MAX as usize + program.phases.len() {
            let (plan, count) = plan_of(program, &log)?;
            let next = match self.scan(focus.iter().fold(plan.clone(), Plan::focused), &count, (program, columns)).await
            {
                Ok(Evaluated { result: Answered { again: Some(other), .. }, .. }) => {
                    *program = other;
                    focus = focus.map(|_| Arc::new(Focus::first()));
                    continue;
                }
                Ok(evaluated) => match focus.as_deref().map_or(Focused::Exact, Focus::outcome) {
                    Focused::Exact => return Ok(evaluated),
                    Focused::Again(next) => Some(next),
                    Focused::TooMany => None,
                },
                Err(error) if may_focus && plan.has_quantile() && lacks_memory(&error) => {
                    refusal = Some(error);
                    focus.as_deref().map_or_else(|| Some(Focus::first()), Focus::coarser)
                }
                Err(error) => return Err(error),
            };
            let Some(next) = next else { break };
            focus = Some(Arc::new(next));
        }
        Err(refusal.unwrap_or_else(|| QueryError::invalid("the units of the values keep changing; ask again")))
    }

    async fn scan(
        &self,
        plan: Plan,
        count: &Expr,
        (program, columns): (&Program, &[Slot]),
    ) -> Result<Evaluated<Answered>, QueryError> {
        let (program, columns) = (program.clone(), columns.to_vec());
        let discarded = self.service.discarded_in(self.scope, count, &plan).boxed().await?;
        let finish = move |passes: &mut Passes, plan: &Plan, _: &mut Completeness| {
            passes.merge_with(
                plan,
                |error| QueryError::invalid(error),
                |merge, budget, scanner| merge.finish_question((&program, &columns), budget, scanner),
            )
        };
        Ok(self
            .service
            .evaluate_in_passes(self.scope, plan, finish, |answered, _| answered)
            .boxed()
            .await?
            .doubting(discarded))
    }
}

fn set_of_texts(texts: &[impl AsRef<str>]) -> Lookup {
    Lookup::new(vec![String::new()], texts.iter().map(|text| [text.as_ref()]))
}

/// Returns a filter for the values of a column, by which the index can skip blocks, if they are few.
fn narrowing(label: &str, table: &Lookup, column: usize) -> Option<Stage> {
    (table.row_count() <= NARROWING_VALUES_MAX && !table.has_networks(column)).then_some(())?;
    let values = Vec::from_iter((0..table.row_count()).map(|row| regex::escape(table.cell(row, column))));
    // Without values, the filter must pass no line. The question itself drops those with this text.
    let value = if values.is_empty() { "no such value".to_owned() } else { values.join("|") };
    let matcher = Matcher { name: label.to_owned(), op: MatchOp::Match, value };
    (matcher.value.len() <= NARROWING_BYTES_MAX).then_some(Stage::LabelFilter(LabelFilter::Text(matcher)))
}

/// Maximum rows of an answer.
pub const ROWS_MAX: usize = 1_000_000;
const DEFAULT_ROWS: usize = 10_000;
/// Maximum different values of a subquery.
const VALUES_MAX: usize = 500_000;
/// Maximum text in the tables of a question. They travel with its scans.
const TABLES_BYTES_MAX: usize = 24 << 20;
const NARROWING_VALUES_MAX: usize = 500;
const NARROWING_BYTES_MAX: usize = 20 << 10;
/// The first part of a range in which the newest records are sought, and the factor from one part to the next.
const EDGE_MIN: Duration = Duration::from_secs(15);
const EDGE_GROWTH: u32 = 8;
const SERVICE_NAME: &str = "service_name";
