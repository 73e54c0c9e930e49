//! The sender of a request, and the tenants that the request may use. Handlers must never read `X-Scope-OrgID` themselves.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::body::Bytes;
use axum::extract::FromRequestParts;
use axum::http::StatusCode;
use axum::http::request::Parts;
use logmesh_access::{Grant, Right, Tenants};
use logmesh_admin::dashboards::Client;
use logmesh_logql::{is_same_selector, parse_stored_selector};
use logmesh_query::Scope;
use logmesh_runtime::recorder::{EVENTS_TENANT, RESERVED_TENANTS};
use logmesh_settings::config::check_tenant;
use parking_lot::Mutex;

use super::params::Params;
use super::refusal::Refused;
use super::tail;

/// A client that has the right to use a route.
#[derive(Clone)]
pub(super) struct Caller {
    grant: Arc<Grant>,
    /// Whether the rights come from a token. Only such requests are audited.
    pub(super) has_token: bool,
    /// The values of `X-Scope-OrgID`.
    requested: Vec<String>,
    /// The parameters for the audit trail, if the URL does not contain all of them.
    pub(super) audited: Arc<Mutex<Option<Params>>>,
    /// Whether the route returns nothing from records, so that the audit trail leaves the request out.
    pub(super) is_exempt: Arc<AtomicBool>,
    /// Whether the request is a query that has passed the checks of its token and its rate.
    pub(super) is_accepted: Arc<AtomicBool>,
}

impl Caller {
    pub(super) fn new(grant: Arc<Grant>, request: &Parts) -> Self {
        let requested = named_tenants(request);
        let (audited, is_exempt, is_accepted) = <_>::default();
        Self { grant, has_token: false, requested, audited, is_exempt, is_accepted }
    }

    /// Returns a caller whose rights come from a token.
    pub(super) fn with_token(grant: Grant, request: &Parts) -> Self {
        Self { has_token: true, ..Self::new(Arc::new(grant), request) }
    }

    /// Returns the name of the token or the person, for what they save.
    pub(super) fn author(&self) -> Option<String> {
        self.has_token.then(|| self.grant.name.clone())
    }

    /// Returns the caller as the owner of shared things.
    pub(super) fn client(&self) -> Result<Client, Refused> {
        Ok(Client { tenants: self.scope()?.tenants, author: self.author(), grant: Grant::clone(&self.grant) })
    }

    /// Returns the caller of a request. Fails on a route that is open to all clients.
    pub(super) fn of(request: &Parts) -> Result<Self, Refused> {
        let bug = || Refused::new(StatusCode::INTERNAL_SERVER_ERROR, "this route checks no token; this is a bug");
        request.extensions.get().cloned().ok_or_else(bug)
    }

    /// Returns the same caller, as if it had asked for another tenant.
    pub(super) fn for_tenant(self, tenant: &str) -> Self {
        Self { requested: vec![tenant.to_owned()], ..self }
    }

    /// Returns the same caller, as if its token had the selector `team`. Only an admin can choose another than its own.
    pub(super) fn for_team(self, team: Option<&str>) -> Result<Self, Refused> {
        let Some(team) = team.map(parse_stored_selector) else { return Ok(self) };
        let selector = Some(team.map_err(|error| Refused::bad_request(format!("team: {error}")))?.to_string());
        if !self.grant.has(Right::Admin) && !is_same_selector(self.grant.selector.as_deref(), selector.as_deref()) {
            return Err(Refused::new(StatusCode::FORBIDDEN, "only an admin can save for another team"));
        }
        // Each order of the matchers has its own quotas, so a token keeps its own.
        let selector = self.grant.selector.clone().or(selector);
        Ok(Self { grant: Arc::new(Grant { selector, ..Grant::clone(&self.grant) }), ..self })
    }

    pub(super) fn grant(&self) -> &Arc<Grant> {
        &self.grant
    }

    /// Records `params` in the audit trail, instead of the parameters in the URL or those of an earlier call.
    pub(super) fn audit(&self, params: &Params) {
        *self.audited.lock() = Some(params.clone());
    }

    /// Records the request in full even if it fails, because the error of a query can contain data.
    pub(super) fn audit_in_full(&self) {
        self.is_accepted.store(true, Ordering::Relaxed);
    }

    /// Like [`Caller::tenant`], for requests that add or delete records. Refuses the tenants that only nodes write to.
    pub(super) fn writable_tenant(&self) -> Result<String, Refused> {
        let tenant = self.tenant()?;
        if RESERVED_TENANTS.contains(&tenant.as_str()) {
            let message = format!("X-Scope-OrgID: the tenant {tenant} is reserved; clients can only read it");
            return Err(Refused::new(StatusCode::FORBIDDEN, message));
        }
        Ok(tenant)
    }

    /// Returns the tenant of the request. Refuses several tenants.
    pub(super) fn tenant(&self) -> Result<String, Refused> {
        let sentence = "X-Scope-OrgID: name one tenant; several tenants are allowed only in queries, and not in tails";
        let [tenant] = self.scope()?.tenants.try_into().map_err(|_| Refused::bad_request(sentence))?;
        Ok(tenant)
    }

    /// Returns the streams that the request may read.
    pub(super) fn scope(&self) -> Result<Scope, Refused> {
        let tenants = self.requested_tenants()?;
        if let Some(tenant) = tenants.iter().find(|tenant| !self.grant.covers(tenant)) {
            let message = format!("X-Scope-OrgID: this token is not valid for the tenant {tenant}");
            return Err(Refused::new(StatusCode::FORBIDDEN, message));
        }
        let mut scope = Scope::new(tenants, self.grant.streams().cloned());
        scope.owner.clone_from(&self.grant.selector);
        scope.shows_reads = self.grant.covers_all();
        // Every token can read the events, which must not be a way around the limits of its own tenants.
        if let Tenants::Only(own) = &self.grant.tenants
            && scope.tenants.iter().any(|tenant| tenant == EVENTS_TENANT)
        {
            scope.charged = own.iter().cloned().collect();
        }
        Ok(scope)
    }

    /// Returns the tenants in `X-Scope-OrgID`, separated by `|`, whether or not they are granted. Without that header,
    /// returns those of the token, or `default` if it is valid for all.
    pub(super) fn requested_tenants(&self) -> Result<Vec<String>, Refused> {
        let names: BTreeSet<&str> = match (&self.requested[..], &self.grant.tenants) {
            ([], Tenants::All) => ["default"].into(),
            ([], Tenants::Only(tenants)) => tenants.iter().map(String::as_str).collect(),
            ([value], _) => value.split('|').collect(),
            // A proxy may have appended its own value to that of the client.
            ([_, _, ..], _) => return Err(Refused::bad_request("X-Scope-OrgID: this header must appear only once")),
        };
        for name in names.iter().filter(|name| !RESERVED_TENANTS.contains(name)) {
            check_tenant(name).map_err(|why| Refused::bad_request(format!("X-Scope-OrgID: {why}")))?;
        }
        if names.len() > TENANTS_MAX {
            return Err(Refused::bad_request(format!("X-Scope-OrgID: more than {TENANTS_MAX} tenants in one request")));
        }
        Ok(names.into_iter().map(str::to_owned).collect())
    }
}

impl<S: Sync> FromRequestParts<S> for Caller {
    type Rejection = Refused;

    async fn from_request_parts(request: &mut Parts, _: &S) -> Result<Self, Refused> {
        Self::of(request)
    }
}

/// Returns the values of `X-Scope-OrgID`. Browsers cannot set the headers of a WebSocket, so a tail can name its tenant in a
/// parameter. The header takes precedence, so a proxy can still decide the tenant.
pub(super) fn named_tenants(request: &Parts) -> Vec<String> {
    let values = request.headers.get_all("x-scope-orgid").iter();
    let mut named: Vec<String> = values.map(|value| value.to_str().unwrap_or("").to_owned()).collect();
    if named.is_empty() && request.uri.path() == tail::PATH {
        named.extend(Params::read(&request.uri, &Bytes::new()).first("tenant").map(str::to_owned));
    }
    named
}

/// Maximum tenants per query, because each needs its own scan. A guess.
pub(super) const TENANTS_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    fn check(grant: &Grant, values: &[&str], expected: Result<&str, u16>) {
        let (mut request, ()) = axum::http::Request::new(()).into_parts();
        for value in values {
            request.headers.append("x-scope-orgid", value.as_bytes().try_into().unwrap());
        }
        let found = Caller::new(Arc::new(grant.clone()), &request).scope().map(|scope| scope.tenants.join("|"));
        assert_eq!(found.as_deref().map_err(|refused| refused.status().as_u16()), expected, "{values:?}");
    }

    #[test]
    fn tenant_names_follow_lokis_rules() {
        let admin = &Grant::admin("");
        check(admin, &[], Ok("default"));
        check(admin, &["team-a_1.x"], Ok("team-a_1.x"));
        check(admin, &["b|a|b"], Ok("a|b"));
        let many: Vec<String> = (0..=TENANTS_MAX).map(|number| number.to_string()).collect();
        for bad in ["", "a b", "é", ".", "..", "a/b", &"x".repeat(151), "a|", "|", "a||b", "a|..", &many.join("|")] {
            check(admin, &[bad], Err(400));
        }
    }

    #[test]
    fn the_header_only_narrows_the_tenants_of_a_token() {
        let all = Grant { rights: [Right::Read].into(), ..Grant::admin("") };
        let some = &Grant { tenants: Tenants::Only(["a".into(), "b".into()].into()), ..all.clone() };
        check(some, &[], Ok("a|b"));
        check(some, &["b"], Ok("b"));
        check(some, &["a", "c"], Err(400));
        for other in ["c", "a|c", "A", "*", "default", AUDIT] {
            check(some, &[other], Err(403));
        }
        check(&all, &[AUDIT], Err(403));
        check(&Grant::admin(""), &[AUDIT], Ok(AUDIT));
    }

    const AUDIT: &str = "logmesh:audit";
}
