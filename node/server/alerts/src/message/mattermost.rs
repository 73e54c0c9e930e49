//! The format of Mattermost's incoming webhooks, which ignore Slack's blocks. All text is in blocks of code, in which
//! Mattermost applies no Markdown and finds no mentions.

use serde_json::json;

use super::text::{cut, describe, list_rest, title};
use super::{Message, json_request};
use crate::receivers::client::Request;

/// Returns the request.
pub(super) fn request(message: &Message) -> Request {
    let mut parts = vec![code(&title(message))];
    for alert in message.alerts().take(ALERTS_MAX) {
        parts.push(code(&describe(alert, ALERT_BYTES_MAX)));
        let link = alert.link.as_ref().map(|link| link.replace('(', "%28").replace(')', "%29"));
        parts.extend(link.filter(|link| link.len() <= LINK_BYTES_MAX).map(|link| format!("[Show in Logmesh]({link})")));
    }
    parts.extend(list_rest(message, ALERTS_MAX, ALERT_BYTES_MAX).map(|rest| code(&rest)));
    json_request(&json!({ "text": parts.join("\n") }))
}

/// Spaces without width keep the text from ending its block. Mattermost rewrites `<a|b>` and `<!here>` even in code, so `<`
/// becomes a similar character.
fn code(text: &str) -> String {
    format!("```\n{}\n```", cut(&text.replace("``", "`\u{200b}`\u{200b}").replace('<', "‹"), ALERT_BYTES_MAX))
}

/// Maximum alerts with details. Mattermost splits a post at 16,383 characters, which would open a block.
const ALERTS_MAX: usize = 3;
const ALERT_BYTES_MAX: usize = 1800;
const LINK_BYTES_MAX: usize = 2500;
