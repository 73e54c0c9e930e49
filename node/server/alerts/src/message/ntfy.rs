//! The format of ntfy. Text from logs is only in the body, which is plain text. Actions and Markdown would need headers.

use data_encoding::BASE64;

use super::Message;
use super::text::{describe, list_rest, title};
use crate::receivers::client::Request;

/// Returns the request for the address of a topic.
pub(super) fn request(message: &Message) -> Request {
    let rest = list_rest(message, ALERTS_MAX, BODY_BYTES_MAX / 5);
    let share = (BODY_BYTES_MAX - rest.as_ref().map_or(0, String::len)) / message.shown.len().clamp(1, ALERTS_MAX);
    let described = message.alerts().take(ALERTS_MAX).map(|alert| describe(alert, share - SEPARATOR.len()));
    let body = described.chain(rest).collect::<Vec<_>>().join(SEPARATOR);
    let tag = if message.firing_count() > 0 { "rotating_light" } else { "white_check_mark" };
    let mut headers = vec![
        ("content-type", "text/plain; charset=utf-8".to_owned()),
        ("title", encode(title(message))),
        ("tags", tag.to_owned()),
    ];
    let link = message.alerts().find_map(|alert| alert.link.clone());
    headers.extend(link.filter(|link| link.len() <= LINK_BYTES_MAX).map(|link| ("click", link)));
    Request { headers, body: body.into_bytes() }
}

/// Encodes a header as in RFC 2047, unless it is ASCII that ntfy would not decode.
fn encode(text: String) -> String {
    if text.is_ascii() && !text.contains("=?") {
        text
    } else {
        format!("=?UTF-8?B?{}?=", BASE64.encode(text.as_bytes()))
    }
}

/// Maximum alerts with details.
const ALERTS_MAX: usize = 3;
/// From 4,096 bytes on, ntfy turns the body into an attachment.
const BODY_BYTES_MAX: usize = 3900;
/// Maximum size of the link, so that proxies accept its header.
const LINK_BYTES_MAX: usize = 4000;
const SEPARATOR: &str = "\n\n";
