//! The route for the counts of rules and the positions of collection.

use axum::Json;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use logmesh_api::deposits::BYTES_MAX;
use logmesh_api::forwarding::Answer;
use logmesh_intake::forwarders::deposits::{DepositError, name_of};
use logmesh_intake::run_blocking;

use crate::app::{SharedApp, deposits};
use crate::http::body;
use crate::http::refusal::Refused;

/// `POST /logmesh/v1/forward/deposit`
pub(in crate::http) async fn take(State(app): State<SharedApp>, request: Request) -> Result<Json<Answer>, Refused> {
    let (parts, body) = request.into_parts();
    let (identity, mut share) = (super::identify(&app, &parts)?, app.intake.share());
    app.forwarders.admit_deposit(&identity).map_err(refusal)?;
    let body = body::read(&parts.headers, body, BYTES_MAX, &mut share).await?;
    let (own, sender) = (app.clone(), identity.clone());
    let inherits = run_blocking(move || {
        own.forwarders.deposit(&own.store, &sender, &body, |tenant, counts, oldest| {
            own.intake.on_applied_elsewhere(tenant, counts, oldest)
        })
    });
    let (inherits, mut inherited) = (inherits.await?.map_err(refusal)?, None);
    app.intake.reaches.save(&app.policies).await;
    if inherits {
        super::wait_until_current(&app).await?;
        let (found, is_whole) = deposits::find(&app, &name_of(&identity)).await;
        inherited = app.forwarders.inheritance(&identity, found);
        inherited.iter_mut().for_each(|positions| positions.is_final &= is_whole);
    }
    Ok(Json(Answer { run: app.forwarders.run.clone(), inherited, ..Answer::default() }))
}

fn refusal(error: DepositError) -> Refused {
    let with = |status| Refused::new(status, error.to_string());
    match error {
        DepositError::Malformed => with(StatusCode::BAD_REQUEST),
        DepositError::Limited(wait) => with(StatusCode::TOO_MANY_REQUESTS).retry_after(wait),
        DepositError::OtherBase => with(StatusCode::PRECONDITION_FAILED),
        DepositError::Store => with(StatusCode::SERVICE_UNAVAILABLE),
    }
}
