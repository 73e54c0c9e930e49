//! Says why the selector of a rule or of a retention class matches no stream.

use std::collections::BTreeSet;
use std::time::Duration;

use logmesh_logql::{Matcher, Selector, StreamMatcher, parse_selector};
use logmesh_protocol::query::Claim;
use logmesh_protocol::record::Labels;
use logmesh_protocol::time::TimeRange;
use logmesh_query::{Scope, StreamSet};
use logmesh_runtime::clock::Clock;
use logmesh_settings::config::show_duration;
use tokio::time::timeout;

use crate::services::Services;

/// Returns a note if a tenant has recent streams, and the selector of an assignment matches none of them.
pub(super) async fn explain(services: &Services, tenant: &str, selector: &str) -> Option<String> {
    let (scope, now) = (Scope::new(vec![tenant.to_owned()], None), Clock::timestamp());
    let set = StreamSet { range: TimeRange { start: now.saturating_sub(RECENT), end: now }, selectors: Vec::new() };
    let (streams, listed) = timeout(LISTING_MAX, services.queries.streams(&scope, set)).await.ok()?.ok()?.into_parts();
    if streams.is_empty() || !listed.supports(Claim::Acknowledged) {
        return None;
    }
    let selector = parse_selector(selector).ok()?;
    let reason = services.queries.run_blocking(move || of_assignment(selector.selector(), &streams)).await.ok()??;
    Some(format!("The selector matches nothing in the last {}: {reason}.", show_duration(RECENT)))
}

fn of_assignment(selector: &Selector, streams: &BTreeSet<Labels>) -> Option<String> {
    let is_met = |selector: &Selector| {
        StreamMatcher::new(selector).is_ok_and(|matcher| streams.iter().any(|labels| matcher.may_match(labels)))
    };
    if is_met(selector) {
        return None;
    }
    let unmet = selector.matchers.iter().find(|matcher| !is_met(&Selector { matchers: vec![(*matcher).clone()] }));
    let Some(matcher @ Matcher { name, .. }) = unmet else { return Some(NOT_TOGETHER.to_owned()) };
    let reason = of_matcher(matcher, streams);
    if streams.iter().any(|labels| labels.value(name).is_some()) {
        return Some(reason);
    }
    Some(format!(
        "{reason}. Choose one of `logmesh labels`, or let the sender set this one. For collected JSON, add \
         `json = {{ {name} = \"{name}\" }}` and `labels_from = {{ {name} = \"{name}\" }}` to the job"
    ))
}

/// Returns the reason for a matcher that none of the streams passes.
pub(super) fn of_matcher(matcher: &Matcher, streams: &BTreeSet<Labels>) -> String {
    let values = BTreeSet::from_iter(streams.iter().filter_map(|labels| labels.value(&matcher.name)));
    if values.is_empty() {
        let name = &matcher.name;
        return format!("no stream has the label {name}, and a selector sees neither metadata nor the fields of lines");
    }
    let shown = Vec::from_iter(values.iter().take(VALUES_MAX).map(|value| format!("{value:.VALUE_CHARS_MAX$}")));
    let more = if values.len() > VALUES_MAX { " and others" } else { "" };
    format!("no stream has {matcher}; this label has the values {}{more}", shown.join(", "))
}

pub(super) const NOT_TOGETHER: &str = "no stream has all labels of the selector together";
/// The period whose streams are examined.
const RECENT: Duration = Duration::from_hours(24);
/// Maximum time to list these streams.
const LISTING_MAX: Duration = Duration::from_secs(5);
/// Maximum values of a label that a reason lists.
const VALUES_MAX: usize = 10;
/// Maximum characters of such a value.
const VALUE_CHARS_MAX: usize = 60;
