//! Finds the form of a query that Grafana's editor accepts, and tries it on the newest lines.

use std::collections::BTreeSet;
use std::time::Duration;

use logmesh_analysis::grafana::{is_access_field, logs_of, loki_forms};
use logmesh_api::words::Translation;
use logmesh_logql::{LogExpr, QueryParams, Stage, parse_request, pretty};
use logmesh_protocol::time::{TimeRange, Timestamp};

use super::error::QueryError;
use super::fitting::fitting;
use super::service::QueryService;
use super::tenants::Scope;

/// Lines with their times, and with the fields that a query names.
type Lines = BTreeSet<(Timestamp, String, BTreeSet<(String, String)>)>;

impl QueryService {
    /// Returns a query in Loki's LogQL, with a note if it is seen to have another result.
    pub async fn for_grafana(&self, scope: &Scope, text: &str, range: TimeRange) -> Result<Translation, QueryError> {
        fitting(TRIED_LINES, |limit| {
            self.tried(scope, text, QueryParams { limit, ..QueryParams::range(range.start, range.end, Duration::ZERO) })
        })
        .await
    }

    async fn tried(&self, scope: &Scope, text: &str, params: QueryParams) -> Result<Translation, QueryError> {
        let (mut expr, mut is_equal) = (parse_request(text).map_err(QueryError::invalid)?, true);
        let names = BTreeSet::from_iter(text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_'));
        let mut logs = logs_of(&mut expr);
        logs.retain(|log| log.stages.iter().any(Stage::is_addition));
        if logs.len() > LOGS_MAX {
            return Err(QueryError::invalid(format!("more than {LOGS_MAX} parts of the query have |*, !* or fields")));
        }
        for log in logs {
            let (mut forms, expected) = (loki_forms(log), self.newest(scope, log, &params, &names).await?);
            // Grafana keeps the form, and access logs may arrive later.
            if names.iter().any(|name| is_access_field(name)) {
                forms.reverse();
            }
            let mut equal = None;
            for form in &forms {
                if equal.is_none() && self.newest(scope, form, &params, &names).await? == expected {
                    equal = Some(form);
                }
            }
            is_equal &= equal.is_some();
            *log = equal.or(forms.first()).ok_or_else(|| QueryError::invalid(NO_FORM))?.clone();
        }
        let notes = Vec::from_iter((!is_equal).then(|| DIFFERS.to_owned()));
        Ok(Translation { notes, ..Translation::of_logql(&pretty(&expr)) })
    }

    async fn newest(
        &self,
        scope: &Scope,
        log: &LogExpr,
        params: &QueryParams,
        names: &BTreeSet<&str>,
    ) -> Result<Lines, QueryError> {
        let (streams, _) = self.read_streams(scope, log.clone(), params).await?;
        let is_named = |(name, value): &(String, String)| !value.is_empty() && names.contains(name.as_str());
        let entries = streams.into_iter().flat_map(|stream| stream.entries);
        Ok(entries
            .map(|entry| (entry.timestamp, entry.line, entry.parsed.into_iter().filter(is_named).collect()))
            .collect())
    }
}

const NO_FORM: &str = "Loki's LogQL has no form for this query";
const DIFFERS: &str =
    "this form has another result, because it does not search metadata, and knows fewer escapes and formats";
/// The number of lines on which a form is tried.
const TRIED_LINES: u32 = 100;
/// Maximum log queries that are rewritten, because each takes up to three queries.
const LOGS_MAX: usize = 8;
