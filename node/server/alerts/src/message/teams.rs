//! The format of Microsoft Teams: an Adaptive Card. All text is in elements of the type `TextRun`, which have no Markdown.

use serde_json::{Value, json};

use super::text::{describe, list_rest, title};
use super::{Message, json_request};
use crate::receivers::client::Request;

/// Returns a request with the card and the fields of `body`, which is an object or null.
pub(super) fn request(message: &Message, mut body: Value) -> Request {
    let mut blocks = vec![block(&title(message), "default")];
    blocks[0]["inlines"][0]["weight"] = "bolder".into();
    for alert in message.alerts().take(ALERTS_MAX) {
        blocks.extend(paragraph(&describe(alert, ALERT_BYTES_MAX)));
        if let Some(link) = alert.link.as_ref().filter(|link| link.len() <= LINK_BYTES_MAX) {
            let open = json!({ "type": "Action.OpenUrl", "title": "Show in Logmesh", "url": link });
            blocks.push(json!({ "type": "ActionSet", "actions": [open] }));
        }
    }
    blocks.extend(paragraph(&list_rest(message, ALERTS_MAX, ALERT_BYTES_MAX).unwrap_or_default()));
    let card = json!({ "type": "AdaptiveCard", "version": "1.2", "msteams": { "width": "Full" }, "body": blocks });
    body["type"] = "message".into();
    body["attachments"] = json!([{ "contentType": "application/vnd.microsoft.card.adaptive", "content": card }]);
    json_request(&body)
}

fn paragraph(text: &str) -> Vec<Value> {
    let lines = text.splitn(BLOCKS_MAX, '\n').filter(|line| !line.is_empty());
    lines.enumerate().map(|(at, line)| block(line, if at == 0 { "medium" } else { "none" })).collect()
}

fn block(text: &str, spacing: &str) -> Value {
    json!({ "type": "RichTextBlock", "spacing": spacing, "inlines": [{ "type": "TextRun", "text": text }] })
}

/// Maximum alerts with details. Teams accepts 28 KB.
const ALERTS_MAX: usize = 3;
const ALERT_BYTES_MAX: usize = 1500;
const LINK_BYTES_MAX: usize = 2000;
/// Maximum blocks for an alert. Each has one line, and the last has all further ones.
const BLOCKS_MAX: usize = 16;
