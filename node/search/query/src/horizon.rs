//! Says which forwarders are late for a query. Only those that are late or silent cost a query anything.

use std::collections::BTreeMap;

use logmesh_api::hosts::{ALL_TENANTS, RECENT, RESTORED, includes};
use logmesh_api::problems::to_the_second;
use logmesh_logql::parse_selector;
use logmesh_protocol::forwarding::{Cause, Lack};
use logmesh_protocol::query::{Arrival, Completeness, Doubt, Forwarded};
use logmesh_protocol::time::{TimeRange, Timestamp};

use super::error::QueryError;
use super::tenants::Scope;
use super::wire::Work;

/// The logs that may be on their way to a node.
#[derive(Debug, Default)]
pub enum Horizon {
    /// None, because the mesh has only members.
    #[default]
    Members,
    /// Those of the forwarders of the mesh.
    Forwarders(Lateness),
    /// The node is a forwarder, and has only the logs of its host.
    OwnHost,
}

/// How far the logs of all forwarders have arrived.
#[derive(Debug, Default)]
pub struct Lateness {
    /// Whether this member has heard what the others know.
    pub is_current: bool,
    /// The forwarders whose records may be missing, beginning with the one that is furthest behind.
    pub late: Vec<LateForwarder>,
    /// The end of the time that a restored mesh lacks, until an operator has decided whether forwarders send their records again.
    pub restored: Option<Timestamp>,
    /// For each tenant, the time up to which the logs of all its other forwarders have arrived.
    pub live_until: BTreeMap<String, Timestamp>,
}

/// A forwarder whose records may be missing.
#[derive(Debug)]
pub struct LateForwarder {
    /// Its name.
    pub host: String,
    /// The tenants to which it may push.
    pub tenants: Vec<String>,
    /// The labels that all its streams have.
    pub stamps: Vec<(String, String)>,
    /// The earliest time in `lacks`.
    pub included_until: Option<Timestamp>,
    /// The reasons, the main one first.
    pub lacks: Vec<Lack>,
}

impl Horizon {
    /// Returns what the answer to `work` must say. Call it before the scan, because records can arrive meanwhile.
    pub(super) fn judge(&self, scope: &Scope, work: &Work) -> Result<Completeness, QueryError> {
        let mut said = Completeness::default();
        match self {
            Self::Members => {}
            Self::OwnHost => said.note_doubt(Doubt::OwnHost, OWN_HOST),
            Self::Forwarders(lateness) => said.forwarded = lateness.judge(scope, work),
        }
        match said.forwarded.as_ref().map(|forwarded| forwarded.arrival).filter(|_| scope.awaits_forwarders) {
            Some(Arrival::Late) => Err(QueryError::Incomplete(said.warnings())),
            Some(Arrival::Recent) => Err(QueryError::Incomplete(vec![RECENT.to_owned()])),
            Some(Arrival::Complete) | None => Ok(said),
        }
    }
}

impl Lateness {
    fn judge(&self, scope: &Scope, work: &Work) -> Option<Forwarded> {
        let (TimeRange { start, end }, mut forwarded) = (work.range(), Forwarded::default());
        let is_beyond = |tenant: &String| {
            let keys = [tenant, ALL_TENANTS].into_iter().filter(|key| includes(&[(*key).to_owned()], tenant));
            keys.filter_map(|key| self.live_until.get(key)).any(|until| *until < end)
        };
        if !self.is_current || scope.tenants.iter().any(is_beyond) {
            forwarded.arrival = Arrival::Recent;
        }
        let behind = &self.late[..self.late.partition_point(|late| late.included_until < Some(end))];
        let selectors = work.selectors(behind.is_empty())?;
        if self.restored > Some(start) && scope.tenants.iter().any(|tenant| includes(&[ALL_TENANTS.to_owned()], tenant))
        {
            (forwarded.arrival, forwarded.late_count) = (Arrival::Late, 1);
            forwarded.named.insert(ALL_HOSTS.to_owned(), (RESTORED.to_owned(), None));
        }
        let allowed =
            scope.selector.as_deref().filter(|_| !behind.is_empty()).and_then(|text| parse_selector(text).ok());
        for late in behind.iter().filter(|late| scope.tenants.iter().any(|tenant| includes(&late.tenants, tenant))) {
            let lacks = || late.lacks.iter().filter(|lack| lack.included_until < Some(end) && start < lack.end);
            let Some(main) = lacks().next() else { continue };
            let stamp =
                |name: &str| late.stamps.iter().find(|(other, _)| other == name).map(|(_, value)| value.as_str());
            let is_allowed = allowed.as_ref().map_or(Some(true), |allowed| allowed.decide(stamp));
            let may_match =
                selectors.is_empty() || selectors.iter().any(|selector| selector.decide(stamp) != Some(false));
            if may_match && is_allowed != Some(false) {
                forwarded.arrival = Arrival::Late;
                // A reader learns the name of a host only if it may read all its logs in a tenant.
                forwarded.late_count += usize::from(is_allowed == Some(true));
                if is_allowed == Some(true) && forwarded.named.len() < NAMED_MAX {
                    let lack =
                        Lack { included_until: lacks().map(|lack| lack.included_until).min().flatten(), ..*main };
                    forwarded.named.insert(late.host.clone(), (warning(&late.host, lack), lack.included_until));
                }
            }
        }
        Some(forwarded)
    }
}

fn warning(host: &str, Lack { included_until, end, cause }: Lack) -> String {
    let state = match cause {
        Cause::Cloned => "shares its credential with a copy of its host".to_owned(),
        Cause::Silent(since) => format!("has been silent since {}", to_the_second(since)),
        Cause::Late => "is late".to_owned(),
        Cause::Restored => "has not sent its records again since the restore".to_owned(),
        Cause::Lost => format!("may have lost records from before {}", to_the_second(end)),
    };
    match included_until {
        Some(until) => format!("the forwarder {host} {state}; its records are included up to {}", to_the_second(until)),
        None => format!("the forwarder {host} {state}; any of its records may be missing"),
    }
}

/// Stands for all forwarders in `late_forwarders`.
const ALL_HOSTS: &str = "*";
const OWN_HOST: &str = "this node is a forwarder, so the answer has only the logs that this host still keeps";
/// Maximum forwarders that an answer names.
const NAMED_MAX: usize = 10;
