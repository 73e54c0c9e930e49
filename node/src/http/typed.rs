//! `/logmesh/v1/typed` reads a time range or an amount as the commands do.

use axum::body::Bytes;
use axum::http::Uri;
use logmesh_api::typed::Typed;
use logmesh_ingest::text::units::parse_amount;
use logmesh_ingest::timestamps::{TypedRange, TypedTimes, zone_named};

use super::params::Params;
use super::refusal::Refused;
use super::sorted_json::SortedJson;

/// `GET /logmesh/v1/typed?range=…&zone=…&amount=…`
pub(super) async fn read(uri: Uri) -> Result<SortedJson<Typed>, Refused> {
    let params = Params::read(&uri, &Bytes::new());
    let zone =
        zone_named(params.first("zone").unwrap_or("UTC")).map_err(|why| Refused::bad_request(why.to_string()))?;
    let amount = params.first("amount").map(parse_amount).transpose().map_err(Refused::bad_request)?;
    let range = params.first("range").map(|text| TypedTimes::in_zone(zone).range(text));
    let (since, between) = match range.transpose().map_err(Refused::bad_request)? {
        Some(TypedRange::Last(length)) => (Some(length.as_secs_f64()), None),
        Some(TypedRange::Between(start, end)) => (None, Some((start.to_string(), end.to_string()))),
        None => (None, None),
    };
    Ok(SortedJson(Typed { since, between, amount: amount.map(|(number, unit)| (number, unit.to_owned())) }))
}
