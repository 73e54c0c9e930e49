//! The routes of `logmesh export`.

use std::convert::Infallible;
use std::time::Duration;

use axum::Json;
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use logmesh_api::export::{Batches, Export, Hours};
use logmesh_export::{FIELDS_MAX, Kind, is_key};
use logmesh_protocol::segment::Window;
use logmesh_query::{PageQuery, Values};

use super::super::held::hold;
use super::super::params::Params;
use super::super::refusal::Refused;
use super::request::{HOUR, HttpRequest, ReadRequest, bad_request};
use crate::app::SharedApp;

/// `/logmesh/v1/export`
pub(in super::super) async fn export(
    State(app): State<SharedApp>,
    request: HttpRequest,
) -> Result<Json<Export>, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    let range = request.range(HOUR)?;
    app.queries.check_export(request.log_query()?, range)?;
    let (tenants, selector) = (request.scope.tenants, request.scope.selector);
    Ok(Json(Export { tenants, selector, start: range.start.as_nanos(), end: range.end.as_nanos() }))
}

/// `/logmesh/v1/export/hours`
pub(in super::super) async fn export_hours(
    State(app): State<SharedApp>,
    request: HttpRequest,
) -> Result<Json<Hours>, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    let tenant = (&request.scope, request.params.required("tenant")?);
    let with_others = request.caller.grant().covers_all();
    Ok(Json(app.queries.export_hours(tenant, request.log_query()?, request.range(HOUR)?, with_others).await?))
}

/// `/logmesh/v1/export/rows`
pub(in super::super) async fn export_rows(
    State(app): State<SharedApp>,
    request: HttpRequest,
) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    let (tenant, range) = ((&request.scope, request.params.required("tenant")?), request.range(HOUR)?);
    if Window::of(range.start) != Window::of(range.end.saturating_sub(Duration::from_nanos(1))) {
        return Err(Refused::bad_request("the range of a page must lie within one hour"));
    }
    let page = app.queries.export_page(tenant, request.log_query()?, range, page_query(&request.params)?).await?;
    let (head, rows) = page.result;
    let bytes: usize = rows.iter().map(Bytes::len).sum();
    let memory = page.admitted.map(|admitted| admitted.into_memory(bytes));
    let head = Bytes::from(format!("{}\n", serde_json::json!(head)));
    let length = [(CONTENT_LENGTH, head.len() + bytes)];
    let body = Body::from_stream(futures::stream::iter([head].into_iter().chain(rows).map(Ok::<_, Infallible>)));
    Ok(hold(([(CONTENT_TYPE, "application/octet-stream")], length, body).into_response(), memory))
}

fn page_query(params: &Params) -> Result<PageQuery, Refused> {
    let batches = params.required("batches")?.parse();
    let Batches(batches) = batches.map_err(|why| bad_request(format!("parameter batches: {why}")))?;
    let marks = PageQuery::parse_marks(params.first("marks").unwrap_or_default());
    let marks = marks.ok_or_else(|| bad_request("parameter marks: must be the value in the previous page"))?;
    let seed = u64::from_str_radix(params.required("seed")?, 16);
    let seed = seed.map_err(|_| bad_request("parameter seed: must be up to 16 hexadecimal digits"))?;
    let typed = |text: &str| {
        text.rsplit_once(':').and_then(|(name, kind)| Some((name.to_owned(), Kind::named(&kind.to_lowercase())?)))
    };
    let fields: Option<Vec<_>> = params.all("field").map(typed).collect();
    let fields = fields.ok_or_else(|| bad_request("parameter field: must be a name and a type, such as status:int"))?;
    if fields.len() > FIELDS_MAX {
        return Err(bad_request(format!("parameter field: more than {FIELDS_MAX} fields")));
    }
    let (stripes, has_keys) = (params.first("stripes") == Some("true"), fields.iter().any(|(field, _)| is_key(field)));
    let columns = if has_keys { Values::Keys { fields, stripes } } else { Values::Columns { fields, stripes } };
    Ok(PageQuery { batches, marks, seed, values: params.number("sample")?.map_or(columns, Values::Sample) })
}
