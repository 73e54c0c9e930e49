//! JSON responses whose keys are sorted, so that their text does not depend on the order of the fields in a type.

use axum::Json;
use axum::response::{IntoResponse, Response};
use serde::Serialize;

/// A JSON response in which the keys of all objects are sorted. Scripts that search the text can rely on the order.
pub(super) struct SortedJson<T>(pub(super) T);

impl<T: Serialize> IntoResponse for SortedJson<T> {
    fn into_response(self) -> Response {
        Json(serde_json::to_value(self.0).expect("all maps of the API have text as keys")).into_response()
    }
}
