//! The plain text of a message for people.

use logmesh_protocol::time::Timestamp;

use super::Message;
use super::outgoing::{TENANT_LABEL, tenant_name};
use super::trace::shorten;
use crate::alert::{Alert, Notice};

/// Returns one line with the state, the tenant and the rule.
pub(super) fn title(message: &Message) -> String {
    let (firing, notice) = (message.firing_count(), &message.notice);
    let state = match (firing, message.shown.len() - firing) {
        (0, resolved) => format!("RESOLVED:{resolved}"),
        (firing, 0) => format!("FIRING:{firing}"),
        (firing, resolved) => format!("FIRING:{firing}, RESOLVED:{resolved}"),
    };
    cut(&format!("[{state}] {}", rule_name(notice)), TITLE_BYTES_MAX)
}

/// Returns the tenant and the rule. The tenant comes first, so no rule's name can imitate it.
pub(super) fn rule_name(notice: &Notice) -> String {
    format!("{} / {}", tenant_name(&notice.group.tenant), one_line(&notice.rule))
}

/// Describes an alert in at most `bytes_max`. Only the first line begins without an indentation.
pub(super) fn describe(alert: &Alert, bytes_max: usize) -> String {
    let mut text = match alert.resolved_at {
        Some(at) => format!("Resolved at {}", show_time(at)),
        None => format!("Firing since {}, value {}", show_time(alert.fired_at.unwrap_or(alert.active_at)), alert.value),
    };
    text += &cut(&labels(alert).map(|labels| format!(": {labels}")).unwrap_or_default(), bytes_max / 4);
    // Our other annotations are the settings of a condition.
    let is_for_people = |name: &str| !name.starts_with("logmesh_") || FIRST.contains(&name);
    let mut annotations: Vec<_> = alert.annotations.iter().filter(|(name, _)| is_for_people(name)).collect();
    annotations.sort_by_key(|(name, _)| FIRST.iter().position(|first| first == name).unwrap_or(FIRST.len()));
    let annotations = annotations.into_iter().map(|(name, value)| {
        let value = value.trim().lines().map(one_line).collect::<Vec<_>>().join("\n    ");
        cut(&format!("\n  {}: {value}", name.strip_prefix("logmesh_").unwrap_or(name)), bytes_max / 3)
    });
    let lines = if alert.resolved_at.is_none() { &alert.lines[..] } else { &[] };
    let share = if lines.is_empty() { bytes_max } else { bytes_max / 2 };
    text += &cut(&annotations.collect::<String>(), share);
    let line_bytes_max = (bytes_max.saturating_sub(text.len()) / lines.len().max(1)).max(LINE_BYTES_MIN);
    text.extend(lines.iter().map(|line| format!("{QUOTE}{}", shorten(line, line_bytes_max - QUOTE.len()))));
    cut(&text, bytes_max)
}

/// Lists the alerts after the first `skipped` in at most `bytes_max`, or returns `None` if there are none.
pub(super) fn list_rest(message: &Message, skipped: usize, bytes_max: usize) -> Option<String> {
    let count = message.shown.len().checked_sub(skipped).filter(|count| *count > 0)?;
    let mut text = format!("{count} more:");
    for alert in message.alerts().skip(skipped) {
        let state = if alert.resolved_at.is_some() { "resolved" } else { "firing" };
        let line = cut(&format!("\n  {state}: {}", labels(alert).unwrap_or_default()), LINE_BYTES_MIN);
        if text.len() + line.len() + OTHERS.len() > bytes_max {
            return Some(text + OTHERS);
        }
        text += &line;
    }
    Some(text)
}

/// Escapes line ends, control characters, and the characters that change the direction of text.
pub(crate) fn one_line(text: &str) -> String {
    let mut line = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            '\t' => line.push(' '),
            '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => line.extend(letter.escape_default()),
            _ if letter.is_control() => line.extend(letter.escape_default()),
            _ => line.push(letter),
        }
    }
    line
}

/// Shortens `text` to `bytes_max`, including an ellipsis.
pub(crate) fn cut(text: &str, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        return text.to_owned();
    }
    format!("{}…", &text[..text.floor_char_boundary(bytes_max.saturating_sub('…'.len_utf8()))])
}

/// Returns the labels that the title does not show.
pub(super) fn labels(alert: &Alert) -> Option<String> {
    let others = alert.labels.iter().filter(|(name, _)| !["alertname", TENANT_LABEL].contains(&name.as_str()));
    let others: Vec<_> = others.map(|(name, value)| format!("{name}={}", one_line(value))).collect();
    (!others.is_empty()).then(|| others.join(", "))
}

fn show_time(at: Timestamp) -> String {
    let time = jiff::Timestamp::from_nanosecond(at.as_nanos().into()).unwrap_or_default();
    time.strftime("%F %T UTC").to_string()
}

/// The annotations that come before all others.
const FIRST: [&str; 3] = ["logmesh_incomplete", "summary", "description"];
/// The beginning of a quoted line.
const QUOTE: &str = "\n  | ";
/// The end of a list that is too long.
const OTHERS: &str = "\n  and others";
/// Enough for the longest tenant and a name.
const TITLE_BYTES_MAX: usize = 250;
/// Size below which a line is not cut.
const LINE_BYTES_MIN: usize = 160;
