//! The part of `logmesh status` about messages that sockets have dropped. Their senders get no answer that says so.

use std::time::Duration;

use logmesh_api::status::SocketDrops;

use super::super::output::{Colour, Paint, human_count, human_duration, printable};

/// Returns a line with the number of drops and their reason.
pub(super) fn show(drops: &SocketDrops, paint: Paint) -> String {
    format!("dropped   {}\n", paint.paint(Colour::Yellow, &describe(drops)))
}

/// Returns a sentence if the drops are recent. Those of senders that may not send are no loss.
pub(super) fn problem(drops: &SocketDrops) -> Option<String> {
    let is_loss = drops.reason != "forbidden" && drops.last_seconds_ago < RECENT.as_secs_f64();
    is_loss.then(|| format!("a socket has dropped messages: {}; the node's log has the cause", describe(drops)))
}

fn describe(SocketDrops { protocol, reason, count, last_seconds_ago }: &SocketDrops) -> String {
    let ago = human_duration(Duration::try_from_secs_f64(*last_seconds_ago).unwrap_or_default());
    printable(&format!("{protocol}: {reason} ({}, the last {ago} ago)", human_count(*count)))
}

/// Time for which a drop fails `--check`. Longer than the usual intervals of monitoring.
const RECENT: Duration = Duration::from_mins(10);
