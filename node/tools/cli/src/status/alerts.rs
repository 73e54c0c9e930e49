//! The part of `logmesh status` about the receivers of alerts and samples.

use logmesh_api::alerts::receivers::{Delivery, ReceiverState};

use super::super::output::printable;

/// Returns a line with the numbers of rules and the names of the receivers, unless there are none.
pub(super) fn show(delivery: &Delivery) -> String {
    let Delivery { receivers, alerting_rules, recording_rules, .. } = delivery;
    if receivers.is_empty() && *alerting_rules == 0 && *recording_rules == 0 {
        return String::new();
    }
    let name = |receiver: &ReceiverState| receiver.name.clone() + if receiver.failing { " (fails)" } else { "" };
    let names =
        if receivers.is_empty() { "none".to_owned() } else { Vec::from_iter(receivers.iter().map(name)).join(", ") };
    format!(
        "alerts    {alerting_rules} alerting and {recording_rules} recording rules; receivers: {}\n",
        printable(&names)
    )
}

/// Returns one sentence for each receiver that fails, and for each kind of rule that has no receiver.
pub(super) fn problems(delivery: &Delivery) -> Vec<String> {
    let mut problems: Vec<_> = delivery.receivers.iter().filter_map(failure).collect();
    for (tenants, lack, flag) in [
        (&delivery.tenants_without_receiver, "alerting rules but no receiver", "--webhook"),
        (&delivery.tenants_without_remote_write, "recording rules but no remote write", "--remote-write"),
    ] {
        let subject = match &tenants[..] {
            [] => continue,
            [tenant] => format!("the tenant {tenant} has"),
            _ => format!("the tenants {} have", tenants.join(", ")),
        };
        problems.push(format!("{subject} {lack}; add one, as with `logmesh alerts receiver add NAME {flag} URL`"));
    }
    problems.iter().map(|problem| printable(problem)).collect()
}

fn failure(receiver: &ReceiverState) -> Option<String> {
    let (name, first) = (&receiver.name, receiver.failures.first()?);
    let nodes = Vec::from_iter(receiver.failures.iter().map(|failure| failure.node.as_str())).join(", ");
    let since = first.since.parse::<jiff::Timestamp>().map(|time| time.strftime(" since %F %T UTC").to_string());
    let since = since.unwrap_or_default();
    Some(format!(
        "the receiver {name} fails on {nodes}{since}: {}. `logmesh alerts trial {name}` shows its answer",
        first.reason
    ))
}
