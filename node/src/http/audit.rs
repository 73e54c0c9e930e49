//! The audit trail: one record for each query, tail, deletion and change, and for each request that lacked a right.

use std::net::IpAddr;

use axum::body::Bytes;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode, Uri};

use super::auth::{Right, Rule};
use super::caller::Caller;
use super::params::Params;
use super::refusal::Refused;
use super::tail;
use crate::handles::recorder::{Level, OwnRecord, Recorder};

/// A request in progress. It is recorded when this is dropped, so a client cannot avoid its record by disconnecting.
pub(super) struct Entry<'a> {
    recorder: &'a Recorder,
    caller: &'a Caller,
    address: IpAddr,
    rule: Rule,
    method: Method,
    uri: Uri,
    status: u16,
}

impl<'a> Entry<'a> {
    pub(super) fn begin(
        recorder: &'a Recorder,
        (caller, address): (&'a Caller, IpAddr),
        rule: Rule,
        request: &Parts,
    ) -> Self {
        let (method, uri) = (request.method.clone(), request.uri.clone());
        Self { recorder, caller, address, rule, method, uri, status: DISCONNECTED }
    }

    pub(super) fn finish(mut self, status: StatusCode) {
        self.status = status.as_u16();
    }

    /// Returns the kind of the record. Pushes and requests for the node's state get one only if they are forbidden.
    fn event(&self) -> Option<&'static str> {
        match self.rule {
            _ if self.status == StatusCode::FORBIDDEN => Some("forbidden"),
            Rule::Needs(Right::Read) if self.uri.path() == tail::PATH => Some("tail"),
            Rule::Needs(Right::Read) => self.caller.audited.get().map(|_| "query"),
            Rule::Needs(Right::Delete) => (!self.method.is_safe()).then_some("delete"),
            Rule::Needs(Right::Admin) => (!self.method.is_safe()).then_some("change"),
            Rule::Needs(Right::Push) | Rule::AnyToken | Rule::Open => None,
        }
    }

    fn to_record(&self, event: &str) -> OwnRecord {
        let Self { caller, address, method, uri, status, .. } = self;
        let (grant, path) = (caller.grant(), shortened(uri.path(), PATH_BYTES_MAX));
        let params = caller.audited.get().map_or_else(|| show(&Params::read(uri, &Bytes::new())), show);
        let line = format!("{} from {address}: {status} {method} {path}{params}", grant.name);
        let mut record = OwnRecord::new(if *status < 400 { Level::Info } else { Level::Warn }, event, line);
        if let Some(id) = &grant.id {
            record = record.with("token", id);
        }
        if let Some(tenants) = caller.requested_tenants().ok().filter(|_| self.rule != Rule::Needs(Right::Admin)) {
            record = record.with("tenant", shortened(&tenants.join("|"), VALUE_BYTES_MAX));
        }
        record.with("user", &grant.name).with("address", address).with("status", status)
    }
}

impl Drop for Entry<'_> {
    fn drop(&mut self) {
        if let Some(event) = self.event() {
            self.recorder.record(self.to_record(event));
        }
    }
}

/// Returns the record for a request with a bad credential.
pub(super) fn failure(request: &Parts, address: IpAddr, refused: &Refused) -> OwnRecord {
    let (status, path) = (refused.status().as_u16(), shortened(request.uri.path(), PATH_BYTES_MAX));
    let line = format!("unknown client from {address}: {status} {} {path}: {refused}", request.method);
    OwnRecord::new(Level::Warn, "bad_token", line).with("address", address).with("status", status)
}

/// Returns the parameters as quoted pairs. The important ones come first, so that padding cannot displace them.
fn show(params: &Params) -> String {
    let first = FIRST.iter().filter_map(|name| Some((*name, params.first(name)?)));
    let mut shown = String::new();
    let pairs = first.chain(params.iter().filter(|(name, _)| !FIRST.contains(name)));
    for (name, value) in pairs.take(PARAMS_MAX) {
        let name = shortened(name, PATH_BYTES_MAX);
        shown += &format!(" {}={:?}", name.escape_debug(), shortened(value.trim(), VALUE_BYTES_MAX));
    }
    shortened(&shown, 2 * VALUE_BYTES_MAX)
}

fn shortened(text: &str, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        text.to_owned()
    } else {
        format!("{}…", &text[..text.floor_char_boundary(bytes_max)])
    }
}

const FIRST: [&str; 3] = ["query", "start", "end"];
/// The status of a request whose client did not wait for the answer, as in nginx.
const DISCONNECTED: u16 = 499;
/// Maximum recorded parameters of a request.
const PARAMS_MAX: usize = 100;
/// Maximum recorded length of a path, or of the name of a parameter.
const PATH_BYTES_MAX: usize = 256;
/// Maximum recorded length of a value. All parameters together can have twice as much.
const VALUE_BYTES_MAX: usize = 2048;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_cannot_forge_a_line_or_displace_the_query() {
        let form = format!("a%0A=%22%0A&{}query=+{{}}", format!("b={}&", "é".repeat(5000)).repeat(9));
        let shown = show(&Params::read(&Uri::from_static("/"), &form.into()));
        assert!(shown.starts_with(r#" query="{}" a\n="\"" b="éé"#) && shown.len() < 4200, "{shown}");
    }
}
