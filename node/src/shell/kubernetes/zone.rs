//! Takes `node.zone` from a label of the host. Without an answer, a node keeps its zone, because a change moves data.

use std::iter::repeat;
use std::time::Duration;

use backon::Retryable;
use data_encoding::HEXLOWER;
use futures::FutureExt;
use logmesh_kubernetes::Api;
use logmesh_protocol::codec;
use logmesh_protocol::member::ZONE_BYTES_MAX;
use logmesh_runtime::jobs::Outcome;
use logmesh_settings::config::{Config, check_node_name};
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::{ASK_EVERY, get_node};
use crate::app::{App, SharedApp};

/// Sets the zone, unless it is configured. `saved` is that of the last run. Returns the failure if the host was not read.
pub(in crate::shell) async fn take(config: &mut Config, saved: Option<String>) -> Option<String> {
    if config.kubernetes.zone_label.is_empty() || !config.own.zone.is_empty() || config.is_forwarder() {
        return None;
    }
    let Some(api) = config.kubernetes_api() else {
        warn!("kubernetes.zone_label has no effect outside a pod");
        return None;
    };
    let mut failure = "the API server has not answered in time".to_owned();
    let asking = (|| read(&api, config)).retry(repeat(RETRY_PAUSE)).when(|_| saved.is_none());
    let asking = asking.notify(|latest, _| failure.clone_from(latest));
    let found = timeout(if saved.is_some() { RESTART_WAIT } else { FIRST_WAIT }, asking).await.unwrap_or(Err(failure));
    config.own.zone = found.clone().ok().flatten().or(saved).unwrap_or_default();
    match found {
        Ok(Some(_)) => info!(zone = config.own.zone, "took the zone from the host"),
        Ok(None) => warn!(zone = config.own.zone, "the host has no label {}", config.kubernetes.zone_label),
        Err(_) => {}
    }
    found.err()
}

/// Reports the `failure` of [`take`] until the host can be read.
pub(in crate::shell) fn ask_again(app: &SharedApp, failure: &str) {
    report(app, failure);
    app.jobs.spawn(JOB, app.clone(), |app| watch(app).boxed());
}

async fn watch(app: &App) -> Outcome {
    let Some(api) = app.config.kubernetes_api() else { return Ok(()) };
    loop {
        sleep(ASK_EVERY).await;
        match read(&api, &app.config).await {
            Err(failure) => report(app, &failure),
            Ok(zone) => {
                let other = zone.filter(|zone| *zone != app.config.own.zone);
                let problem =
                    other.map(|zone| format!("this node runs without the zone {zone} of its host; restart it"));
                app.lifecycle.report(JOB, Vec::from_iter(problem));
                return Ok(());
            }
        }
    }
}

fn report(app: &App, failure: &str) {
    let problem = format!("cannot read the zone of the host, so this node has {:?}: {failure}", app.config.own.zone);
    app.lifecycle.report(JOB, vec![problem]);
}

/// Returns the zone, or `None` if the host lacks the label.
async fn read(api: &Api, config: &Config) -> Result<Option<String>, String> {
    let host = Some(&config.collect.kubernetes_node).filter(|host| !host.is_empty()).unwrap_or(&config.own.name);
    let node = get_node(api, host).await.map_err(|error| error.to_string())?;
    let value = node["metadata"]["labels"][&config.kubernetes.zone_label].as_str();
    Ok(value.filter(|value| !value.is_empty()).map(fit))
}

/// Returns a valid zone. Different values give different zones.
fn fit(value: &str) -> String {
    if value.len() <= ZONE_BYTES_MAX && check_node_name(value).is_ok() {
        return value.to_owned();
    }
    let hash = HEXLOWER.encode(&codec::digest(value.as_bytes()));
    let start = value.chars().filter(char::is_ascii_alphanumeric).take(ZONE_BYTES_MAX - hash.len() - 1);
    format!("{}-{hash}", String::from_iter(start))
}

const JOB: &str = "zone";
/// Maximum wait for the API server at the first start.
const FIRST_WAIT: Duration = Duration::from_secs(30);
/// Maximum wait at a later start.
const RESTART_WAIT: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_value_gives_a_valid_zone_of_its_own() {
        let zones = ["eu-1a", "eu 1a", "eu/1a", &"z".repeat(70), &"z".repeat(71)].map(fit);
        assert!(zones.iter().all(|zone| zone.len() <= ZONE_BYTES_MAX && check_node_name(zone).is_ok()));
        assert_eq!((zones[0].as_str(), std::collections::BTreeSet::from_iter(&zones).len()), ("eu-1a", 5));
    }
}
