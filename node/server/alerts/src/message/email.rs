//! The format of e-mails. Text from logs is only in the body, which is plain text.

use super::Message;
use super::text::{describe, list_rest, title};
use crate::receivers::client::Request;

/// Returns the headers and the body. The mailer adds the addresses.
pub(super) fn request(message: &Message) -> Request {
    let described = message.alerts().take(ALERTS_MAX).map(|alert| {
        let link = alert.link.as_ref().map(|link| format!("\n  Show in Logmesh: {link}"));
        describe(alert, ALERT_BYTES_MAX) + &link.unwrap_or_default()
    });
    let parts = Vec::from_iter(described.chain(list_rest(message, ALERTS_MAX, ALERT_BYTES_MAX)));
    // The second header prevents automatic replies (RFC 3834).
    let headers = vec![("Subject", title(message)), ("Auto-Submitted", "auto-generated".to_owned())];
    Request { headers, body: parts.join("\n\n").into_bytes() }
}

/// Maximum alerts with details.
const ALERTS_MAX: usize = 20;
const ALERT_BYTES_MAX: usize = 8 << 10;
