//! The node and the tenant whose rules a command uses.

use std::io::Write;
use std::time::Duration;

use logmesh_api::alerts::groups::{GROUPS_PATH, GroupSpec};
use logmesh_api::alerts::receivers::{DELIVERY_PATH, Delivery, Recipients};
use logmesh_api::alerts::states::{GroupStatus, Groups, RULES_PATH};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;

use crate::Failure;
use crate::client::{Answer, Client};
use crate::output::{printable, stdout, warn};
pub(super) use crate::place::Place;

/// Sends requests for one tenant.
pub(super) struct Ruler {
    pub(super) client: Client,
    pub(super) tenant: Option<String>,
}

impl Place {
    pub(super) fn connect(self) -> Result<Ruler, Failure> {
        self.connect_for(ANSWER_TIMEOUT)
    }

    /// Like [`Place::connect`], for answers that can take `timeout`.
    pub(super) fn connect_for(&self, timeout: Duration) -> Result<Ruler, Failure> {
        Ok(Ruler { client: self.client(timeout)?, tenant: self.tenant.clone() })
    }
}

impl Ruler {
    pub(super) fn headers(&self) -> Vec<(&str, &str)> {
        Vec::from_iter(self.tenant.as_deref().map(|tenant| ("x-scope-orgid", tenant)))
    }

    /// Sends a GET request that must succeed.
    pub(super) fn get(&self, path: &str, parameters: &[(&str, &str)]) -> Result<Answer, Failure> {
        Ok(self.client.get(path, parameters, &self.headers())?.accepted(&self.client)?)
    }

    /// Returns the groups with their states.
    pub(super) fn groups(&self, parameters: &[(&str, &str)]) -> Result<Vec<GroupStatus>, Failure> {
        #[derive(Deserialize)]
        struct Body {
            data: Groups,
        }
        Ok(self.get(RULES_PATH, parameters)?.json::<Body>(&self.client)?.data.groups)
    }

    /// Returns the receivers of the tenant.
    pub(super) fn delivery(&self) -> Result<Delivery, Failure> {
        Ok(self.get(DELIVERY_PATH, &[])?.json(&self.client)?)
    }

    /// Says which receivers get the alerts of a group with one rule. Says nothing if the node cannot tell.
    pub(super) fn tell_recipients(&self, group: &GroupSpec) -> Result<(), Failure> {
        let answer = self.client.post(DELIVERY_PATH, &[], &self.headers(), group.to_yaml().as_bytes()).ok();
        let found = answer.and_then(|answer| answer.accepted(&self.client).ok()?.json(&self.client).ok());
        let Some([Recipients { certain, possible, .. }]): Option<[Recipients; 1]> = found else { return Ok(()) };
        if certain.is_empty() && possible.is_empty() {
            warn("no receiver gets its alerts; an admin sees with `logmesh alerts receiver list` what each one takes");
        }
        for (names, words) in [(certain, "its alerts go to"), (possible, "only alerts with matching labels go to")] {
            if !names.is_empty() {
                writeln!(stdout(), "{words} {}", printable(&names.join(", ")))?;
            }
        }
        Ok(())
    }
}

/// Returns the route of a namespace, or of a group in it.
pub(super) fn path_of(namespace: &str, group: Option<&str>) -> String {
    let names = [namespace].into_iter().chain(group);
    names.fold(GROUPS_PATH.to_owned(), |path, name| format!("{path}/{}", utf8_percent_encode(name, NON_ALPHANUMERIC)))
}

/// Returns a sentence for each kind of rule whose results reach no receiver.
pub(super) fn undelivered(delivery: &Delivery) -> Vec<&'static str> {
    let alerts =
        "no receiver gets these alerts; an admin adds one with `logmesh alerts receiver add NAME --webhook URL`";
    let samples = "no receiver gets the recorded samples; an admin adds one with `logmesh alerts receiver add NAME --remote-write URL`";
    let lacking = [(&delivery.tenants_without_receiver, alerts), (&delivery.tenants_without_remote_write, samples)];
    lacking.into_iter().filter(|(tenants, _)| !tenants.is_empty()).map(|(_, sentence)| sentence).collect()
}

const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);
