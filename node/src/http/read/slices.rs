//! Answers that arrive in parts: each slice of the time range is followed by one line of JSON.
//!
//! The body of the response drives the work, so a disconnect cancels it.

use std::convert::Infallible;

use axum::body::{Body, Bytes};
use axum::response::{IntoResponse, Response};
use futures::{StreamExt, stream};
use logmesh_api::slices::SliceState;
use logmesh_query::{Progress, Slice, Sliced, Slices};
use serde_json::json;

use super::super::missing;
use super::super::refusal::Refused;
use super::interim::Lines;
use super::request::ReadRequest;

/// Answers with the line that `print` returns for each slice. An error before the first line gets an HTTP status. A later
/// error is the last line.
pub(super) async fn respond<Q: Sliced + Clone>(
    request: &ReadRequest,
    slices: Slices<Q>,
    print: impl FnOnce(Slice<'_, Q>) -> Bytes + Clone + Send + Sync + 'static,
) -> Result<Response, Refused> {
    let wants_interim = request.params.flag("interim")? && !request.strict;
    let (first, rest) = Lines::new(slices.strict(request.strict).within_timeout(), print, wants_interim).next().await?;
    let others = stream::unfold(rest, |rest| async {
        Some(rest?.next().await.unwrap_or_else(|error| (error_line(&error.into()), None)))
    });
    let lines = stream::iter([first]).chain(others).map(Ok::<_, Infallible>);
    // The second header keeps nginx from holding lines back.
    let headers = [("content-type", "application/x-ndjson"), ("x-accel-buffering", "no")];
    Ok((headers, Body::from_stream(lines)).into_response())
}

/// Returns the line of a slice, with its line break. `data` is JSON, and `others` continues a JSON object.
pub(super) fn line(data: &str, others: &str, progress: &Progress) -> String {
    let Progress { share, is_done, is_interim, completeness, .. } = progress;
    let state = SliceState { progress: *share, done: *is_done, complete: completeness.complete };
    let state = serde_json::to_string(&state).expect("a number and two flags are valid JSON");
    let (state, missing) = (state.trim_matches(['{', '}']), missing::fields_text(completeness));
    let interim = if *is_interim { ",\"interim\":true" } else { "" };
    format!("{{\"data\":{data}{others}{interim},{state}{missing}}}\n")
}

fn error_line(error: &Refused) -> Bytes {
    format!("{}\n", json!({ "error": error.to_string(), "status": error.status().as_u16() })).into()
}
