//! The format of Slack's incoming webhooks. All text is in blocks of the type `plain_text`, in which Slack applies no
//! markup, and has its control characters `&`, `<` and `>` escaped.

use serde_json::{Value, json};

use super::text::{describe, list_rest, title};
use super::{Message, json_request};
use crate::receivers::client::Request;

/// Returns the request. Its field `text` appears only in notifications.
pub(super) fn request(message: &Message) -> Request {
    let title = title(message);
    let mut blocks = vec![block("header", &title, HEADER_CHARACTERS_MAX)];
    for alert in message.alerts().take(ALERTS_MAX) {
        blocks.push(block("section", &describe(alert, ALERT_BYTES_MAX), SECTION_CHARACTERS_MAX));
        let link = alert.link.as_ref().map(|link| format!("<{}|Show in Logmesh>", link.replace('&', "&amp;")));
        blocks.extend(link.filter(|link| link.len() <= SECTION_CHARACTERS_MAX).map(
            |link| json!({ "type": "context", "elements": [{ "type": "mrkdwn", "text": link, "verbatim": true }] }),
        ));
    }
    let rest = list_rest(message, ALERTS_MAX, ALERT_BYTES_MAX);
    blocks.extend(rest.map(|rest| block("section", &rest, SECTION_CHARACTERS_MAX)));
    let text = escape(&title, SECTION_CHARACTERS_MAX);
    json_request(
        &json!({ "text": text, "mrkdwn": false, "unfurl_links": false, "unfurl_media": false, "blocks": blocks }),
    )
}

fn block(kind: &str, text: &str, characters_max: usize) -> Value {
    json!({ "type": kind, "text": { "type": "plain_text", "text": escape(text, characters_max), "emoji": false } })
}

/// Escapes as much of `text` as fits. Counts bytes, which are at least as many as characters.
fn escape(text: &str, characters_max: usize) -> String {
    let mut escaped = String::new();
    for letter in text.chars() {
        if escaped.len() + "&amp;…".len() > characters_max {
            return escaped + "…";
        }
        match letter {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            _ => escaped.push(letter),
        }
    }
    escaped
}

/// Maximum alerts with details. Slack accepts 50 blocks.
const ALERTS_MAX: usize = 5;
const ALERT_BYTES_MAX: usize = 1800;
/// Slack's limit for a header.
const HEADER_CHARACTERS_MAX: usize = 150;
/// Slack's limit for other text.
const SECTION_CHARACTERS_MAX: usize = 3000;
