//! Says why a selection has no lines. The node explains words; for LogQL, small queries find the part that removes all lines.

use std::time::Duration;

use logmesh_analysis::words::{all_streams, is_meant_as_logql};
use logmesh_api::tokens::WHOAMI_PATH;
use logmesh_api::words::{WHY_PATH, Why};
use logmesh_logql::{LogExpr, Selector};
use serde_json::Value;

use crate::answer::{Failure, List};
use crate::call::Call;
use crate::text::{name, sentence, time};

/// Adds the reason why `log`, which was typed as `typed`, has no lines in the range.
pub(crate) async fn explain(call: &mut Call, typed: &str, log: &LogExpr) {
    let reason = match is_meant_as_logql(typed) {
        true => of_logql(call, log).await,
        false => of_words(call, typed).await,
    };
    let reason = reason.unwrap_or_else(|failure| format!("not known, because of the error {}", sentence(&failure.0)));
    call.fact("empty because", reason);
    // The following hints are optional, so a limit or a timeout must not fail the call.
    let start = call.range.start;
    let (from, to) = (time(start.saturating_sub(LOOKED_BACK)), time(start));
    if matches!(finds(call, log, &[("start", &from), ("end", &to)]).await, Ok(true)) {
        call.fact("earlier", "the query has lines in the 24 hours before the range");
    }
    if let Ok(Some(selector)) = call.read::<Option<String>>(WHOAMI_PATH, &[], "/selector").await {
        call.fact("the token sees only", sentence(&selector));
    }
}

async fn of_words(call: &mut Call, words: &str) -> Result<String, Failure> {
    let Why { message, hints } = call.read(WHY_PATH, &[("words", words)], "").await?;
    let hints = hints.iter().map(|hint| format!("{} lines for {}", hint.lines, sentence(&hint.words)));
    call.list(List::new("similar queries", hints));
    Ok(if message.is_empty() { ARRIVED.to_owned() } else { sentence(&message) })
}

async fn of_logql(call: &mut Call, log: &LogExpr) -> Result<String, Failure> {
    let with_stages = |count: usize| LogExpr { selector: log.selector.clone(), stages: log.stages[..count].to_vec() };
    if !finds(call, &with_stages(0), &[]).await? {
        return of_selector(call, &log.selector).await;
    }
    let filters = log.stages.iter().enumerate().filter(|(_, stage)| stage.is_filter());
    let filters = Vec::from_iter(filters);
    for (at, stage) in filters.iter().take(TRIES_MAX) {
        if !finds(call, &with_stages(at + 1), &[]).await? {
            return Ok(format!("the stage {} removes all remaining lines", sentence(&stage.to_string())));
        }
    }
    Ok(if filters.len() > TRIES_MAX {
        format!("a filter after the first {TRIES_MAX} removes all lines")
    } else {
        ARRIVED.to_owned()
    })
}

async fn of_selector(call: &mut Call, selector: &Selector) -> Result<String, Failure> {
    if !finds(call, &all_streams(), &[]).await? {
        return Ok("there are no lines to search in this time range".to_owned());
    }
    for matcher in selector.matchers.iter().take(TRIES_MAX) {
        let mut alone = all_streams();
        alone.selector.matchers.push(matcher.clone());
        if finds(call, &alone, &[]).await? {
            continue;
        }
        let values: Vec<String> =
            call.read(&format!("/loki/api/v1/label/{}/values", matcher.name), &[], "/data").await?;
        if values.is_empty() {
            return Ok(format!("no stream has the label {}; the tool fields lists the labels", name(&matcher.name)));
        }
        call.list(List::new("values of this label", values.iter().map(|value| name(value))));
        return Ok(format!("no stream passes {}", sentence(&matcher.to_string())));
    }
    Ok("no stream passes all matchers of the selector together".to_owned())
}

async fn finds(call: &mut Call, log: &LogExpr, range: &[(&str, &str)]) -> Result<bool, Failure> {
    let query = log.to_string();
    let parameters = [&[("query", query.as_str()), ("limit", "1")], range].concat();
    Ok(!call.read::<Vec<Value>>("/loki/api/v1/query_range", &parameters, "/data/result").await?.is_empty())
}

const ARRIVED: &str = "lines have arrived only during this call; repeat it";
/// Maximum matchers or filters that are tried. Each needs a query.
const TRIES_MAX: usize = 8;
/// Time before the range in which the query is tried, too.
const LOOKED_BACK: Duration = Duration::from_hours(24);
