//! `words` and `words/why`: translates a search in plain words to LogQL, and says why it finds nothing. `grafana`
//! translates that LogQL to Loki's. `matching` says whether a saved query has matched anything lately.

use axum::extract::State;
use axum::response::Response;
use logmesh_alerts::rule::source::logql_of;
use logmesh_alerts::rule::team::beyond_selector;
use logmesh_analysis::question::is_question;
use logmesh_analysis::words::{all_streams, is_meant_as_logql};
use logmesh_api::dashboards::with_variables;
use logmesh_api::matching::MatchState;
use logmesh_api::words::Translation;
use logmesh_protocol::query::{Completeness, Doubt};
use logmesh_query::{Watched, WordSearch};
use serde_json::json;

use super::super::refusal::Refused;
use super::request::{HOUR, HttpRequest, ReadRequest};
use crate::app::{App, SharedApp};

/// `/logmesh/v1/words`
pub(in super::super) async fn words(State(app): State<SharedApp>, request: HttpRequest) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    let typed = request.params.first("words").unwrap_or_default();
    let text = &with_variables(typed, request.params.iter()).map_err(Refused::bad_request)?;
    let (mut translation, gaps) = match is_meant_as_logql(text) && !request.params.flag("force")? {
        _ if request.params.flag("questions")? && is_question(text) => {
            search(&app, &request)?.translate_question(text).await?
        }
        true => (Translation::of_logql(text), Completeness::default()),
        false => search(&app, &request)?.translate(text).await?,
    };
    translation.filled = (text != typed).then(|| text.clone());
    request.answer_bare(json!(translation), &gaps)
}

/// `/logmesh/v1/words/why`
pub(in super::super) async fn why(State(app): State<SharedApp>, request: HttpRequest) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    let (why, completeness) = search(&app, &request)?.why(request.params.first("words").unwrap_or_default()).await?;
    request.answer_bare(json!(why), &completeness)
}

/// `/logmesh/v1/grafana`
pub(in super::super) async fn for_grafana(
    State(app): State<SharedApp>,
    request: HttpRequest,
) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    let query = match request.params.first("measure") {
        Some(_) => logql_of(&request.log_query()?, |name| request.params.first(name)).map_err(Refused::bad_request)?,
        None => request.params.required("query")?.to_owned(),
    };
    let form = app.queries.for_grafana(&request.scope, &query, request.range(HOUR)?).await?;
    request.answer_bare(json!(form), &Completeness::default())
}

/// `/logmesh/v1/matching`
pub(in super::super) async fn matching(
    State(app): State<SharedApp>,
    request: HttpRequest,
) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    let (query, is_whole) = (request.params.required("query")?.to_owned(), request.params.flag("whole")?);
    let watched = Watched { scope: request.scope.clone(), query, is_whole };
    let mut matching = app.queries.watch(&watched).await?;
    if matching.state == MatchState::Unmatched && watched.scope.selector.is_some() {
        let lack = matching.message;
        matching.message = app.queries.run_blocking(move || beyond_selector(&watched, &lack).unwrap_or(lack)).await?;
    }
    let mut completeness = Completeness::default();
    if matching.state == MatchState::Unknown {
        completeness.note_doubt(Doubt::Unsearched, &matching.message);
    }
    request.answer_bare(json!(matching), &completeness)
}

fn search<'a>(app: &'a App, request: &'a ReadRequest) -> Result<WordSearch<'a>, Refused> {
    let within = match request.params.first("query") {
        None | Some("") => all_streams(),
        Some(_) => request.log_query()?,
    };
    let fields = request.params.all("fields").flat_map(|list| list.split(',')).filter(|name| !name.is_empty());
    let search = WordSearch::new(&app.queries, &request.scope, within, request.range(HOUR)?).with_fields(fields);
    Ok(if request.params.flag("lasting")? { search.lasting() } else { search })
}
