//! `check` and `complete`: errors and completions for query editors. Positions count Unicode code points from 0.

use std::collections::BTreeSet;
use std::ops::Range;

use axum::extract::State;
use axum::response::Response;
use logmesh_analysis::editing::{Cursor, Diagnosis, Expected, STAGE_NAMES, diagnose, function_names};
use logmesh_logql::{self as logql, Expr, QueryParams, Stream};
use logmesh_protocol::query::Completeness;
use serde_json::{Value, json};

use super::super::refusal::Refused;
use super::labels::texts_of;
use super::request::{HOUR, HttpRequest, ReadRequest};
use crate::app::{App, SharedApp};

/// `/logmesh/v1/check`
pub(in super::super) async fn check(State(app): State<SharedApp>, request: HttpRequest) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    let query = query_of(&request)?.to_owned();
    let answer = app.queries.run_blocking(move || {
        let Some(Diagnosis { message, span, suggestion }) = diagnose(&query) else {
            return json!({ "valid": true });
        };
        let (position, length) = in_characters(&query, span);
        json!({ "valid": false, "message": message, "position": position, "length": length, "suggestion": suggestion })
    });
    request.answer_bare(answer.await?, &Completeness::default())
}

/// `/logmesh/v1/complete`
pub(in super::super) async fn complete(
    State(app): State<SharedApp>,
    request: HttpRequest,
) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    let (query, limit) = (query_of(&request)?, request.limit(ITEMS_LIMIT)? as usize);
    let mut boundaries = query.char_indices().map(|(at, _)| at).chain([query.len()]);
    let at = request.params.number("position")?.map_or(Some(query.len()), |position| boundaries.nth(position as usize));
    let at = at.ok_or_else(|| Refused::bad_request("parameter position: lies after the end of the query"))?;
    let cursor = Cursor::at(query, at);
    let (mut items, completeness) = candidates(&app, &request, &cursor).await?;
    let typed = cursor.typed.to_lowercase();
    items.retain(|(_, text)| text.to_lowercase().contains(&typed));
    items.sort_by_cached_key(|(_, text)| (text != cursor.typed, !text.to_lowercase().starts_with(&typed)));
    let (position, length) = in_characters(query, cursor.replaced.clone());
    let after = query[cursor.replaced.end..].trim_start();
    let shown: Vec<Value> = items.iter().take(limit).map(|(kind, text)| kind.to_json(text, after)).collect();
    let answer = json!({
        "position": position, "length": length, "typed": cursor.typed, "items": shown, "more": items.len() > limit,
    });
    request.answer_bare(answer, &completeness)
}

/// The kinds of completions.
#[derive(Clone, Copy)]
enum Kind {
    Function,
    Stage,
    Label,
    Field,
    Value,
}

impl Kind {
    /// Writes a completion. `after` is the rest of the query.
    fn to_json(self, text: &str, after: &str) -> Value {
        let with = |next: &str| format!("{text}{}", if after.starts_with(['(', '=', '!']) { "" } else { next });
        let (kind, insert) = match self {
            Self::Function => ("function", with("(")),
            Self::Stage => ("stage", text.to_owned()),
            Self::Label => ("label", with("=\"")),
            Self::Field => ("field", text.to_owned()),
            Self::Value => ("value", json!(text).to_string()),
        };
        json!({ "kind": kind, "text": text, "insert": insert })
    }

    fn items(self, texts: impl IntoIterator<Item = impl Into<String>>) -> Vec<(Self, String)> {
        texts.into_iter().map(|text| (self, text.into())).collect()
    }
}

async fn candidates(
    app: &App,
    request: &ReadRequest,
    cursor: &Cursor<'_>,
) -> Result<(Vec<(Kind, String)>, Completeness), Refused> {
    let selectors = logql::RegexAllowance::default().parse_selector(&cursor.scope);
    let selectors = selectors.iter().map(ToString::to_string).collect();
    let (kind, (texts, completeness)) = match cursor.expected {
        Expected::Other => return Ok(Default::default()),
        Expected::Function => return Ok((Kind::Function.items(function_names()), Completeness::default())),
        Expected::Label => (Kind::Label, texts_of(app, request, selectors, None).await?),
        Expected::LabelValue(name) => (Kind::Value, texts_of(app, request, selectors, Some(name.to_owned())).await?),
        Expected::Stage | Expected::Field => (Kind::Field, sample(app, request, &cursor.scope, None).await?),
        Expected::FieldValue(name) => (Kind::Value, sample(app, request, &cursor.scope, Some(name)).await?),
    };
    let mut items = if cursor.expected == Expected::Stage { Kind::Stage.items(STAGE_NAMES) } else { Vec::new() };
    items.extend(kind.items(texts));
    Ok((items, completeness))
}

/// Returns the values of `field` in the newest lines of `query`, or the names of all their fields.
async fn sample(
    app: &App,
    request: &ReadRequest,
    query: &str,
    field: Option<&str>,
) -> Result<(BTreeSet<String>, Completeness), Refused> {
    let Ok(Expr::Log(log)) = logql::parse_request(query) else { return Ok(Default::default()) };
    let range = request.range(HOUR)?;
    let params = QueryParams { limit: SAMPLE_LINES, ..QueryParams::range(range.start, range.end, HOUR) };
    let (streams, completeness) = app.queries.read_sample(&request.scope, log, &params).await?;
    let texts = streams.iter().flat_map(pairs).filter_map(|(name, value)| match field {
        Some(field) => (name == field).then_some(value),
        None => Some(name),
    });
    Ok((texts.map(str::to_owned).collect(), completeness))
}

fn pairs(stream: &Stream) -> impl Iterator<Item = (&str, &str)> {
    let fields = stream.entries.iter().flat_map(|entry| entry.metadata.iter().chain(&entry.parsed));
    stream.labels.iter().chain(fields.map(|(name, value)| (name.as_str(), value.as_str())))
}

fn query_of(request: &ReadRequest) -> Result<&str, Refused> {
    let query = request.params.first("query").unwrap_or_default();
    if query.len() > logql::QUERY_BYTES_MAX {
        return Err(Refused::bad_request(format!("parameter query: more than {} bytes", logql::QUERY_BYTES_MAX)));
    }
    Ok(query)
}

/// Converts a range of bytes to a position and a length in characters.
fn in_characters(text: &str, span: Range<usize>) -> (usize, usize) {
    (text[..span.start].chars().count(), text[span].chars().count())
}

/// Default maximum of completions in an answer.
const ITEMS_LIMIT: u32 = 50;
/// Number of lines from which fields and their values are taken. A guess.
const SAMPLE_LINES: u32 = 200;
