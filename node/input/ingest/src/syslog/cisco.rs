//! The headers of Cisco's IOS, IOS XR, NX-OS, ASA and wireless controllers: optional counters, a name, a card or a task
//! and a time, each with a colon. Devices can turn each part off.

use super::{Parts, Times, first_word, hosts, is_number};
use crate::timestamps::{Doubt, Finding, Layout};

/// Parses a message such as `4711: sw-2: *Dec 25 10:00:00.120 UTC: %LINK-5-CHANGED: …`. All of it stays in the line.
pub(super) fn parse<'t>(times: &Times, text: &'t str) -> Option<Parts<'t>> {
    let mut parts = Parts { line: text, ..Parts::default() };
    // Without a counter or a card, `name: ` is as likely the tag of a program.
    let mut is_device = text.starts_with(':');
    let mut rest = text.trim_start_matches([':', ' ']);
    for _ in 0..PARTS_MAX {
        if is_code(rest) {
            return is_device.then_some(parts);
        }
        if let Some((time, after)) = time(times, rest) {
            let has_code = || after.match_indices('%').take(1).any(|(at, _)| is_code(&after[at..]));
            return (is_device || has_code()).then_some(Parts { time, ..parts });
        }
        let (word, after) = first_word(rest);
        let name = word.strip_suffix(':');
        rest = match (name, word.split_once(':')) {
            (_, Some((card, _))) if is_card(card) => {
                is_device = true;
                &rest[card.len() + 1..]
            }
            (Some(name), _) if is_number(name) || is_uptime(name) || name.starts_with('*') => {
                is_device = true;
                after
            }
            (Some(name), _) if parts.host.is_empty() && hosts::is_name(name) => {
                parts.host = name;
                after
            }
            (None, _) if parts.host.is_empty() && hosts::is_name(word) && is_card(after.split(':').next()?) => {
                parts.host = word;
                after
            }
            _ => return None,
        }
        .trim_start_matches(' ');
    }
    None
}

/// Returns whether a text begins with the code of a message, such as `%LINK-5-CHANGED` or Huawei's `%%01SHELL/5/LOGIN`.
pub(super) fn is_code(text: &str) -> bool {
    let Some(code) = text.strip_prefix('%') else { return false };
    let mut parts = first_word(code).0.split(['-', '/']).skip(1);
    parts.any(|part| part.len() == 1 && is_number(part)) && parts.next().is_some()
}

/// Reads a time that ends with a colon, and returns it with the text after it. Operators choose the name of the zone.
fn time<'t>(times: &Times, text: &'t str) -> Option<(Finding, &'t str)> {
    let (mut time, _, rest) = times.at_start(text.trim_start_matches(['*', '.']))?;
    let found = time.found.filter(|found| found.layout != Layout::Epoch)?;
    let (zone, after) = rest.split_once(':').filter(|(zone, _)| !zone.trim().contains(' '))?;
    if found.is_local && !zone.trim().is_empty() {
        time.doubt = Some(Doubt::UnknownZone);
    }
    // A star marks a clock that was never synchronised.
    let is_unset = text.starts_with('*') && !times.is_within(UNSYNCHRONISED_DAYS_MAX, found.nanos);
    Some((if is_unset { Finding::default() } else { time }, after))
}

/// Recognises the place of a processor, such as `RP/0/RSP0/CPU0`.
fn is_card(word: &str) -> bool {
    word.matches('/').count() >= 2 && word.contains("/0/") && !word.contains(' ')
}

/// Recognises `00:20:10`, `1d02h` and `2y10w`.
fn is_uptime(word: &str) -> bool {
    let mut numbers = word.trim_end_matches(['w', 'd', 'h']).split([':', '.', 'y', 'w', 'd']);
    let has_unit = word.ends_with(['w', 'd', 'h']) || word.matches(':').count() == 2;
    has_unit && numbers.all(is_number)
}

/// Maximum days by which a clock that is not synchronised may be wrong. Beyond them, it was never set. A guess.
const UNSYNCHRONISED_DAYS_MAX: u8 = 7;
/// Maximum parts of a header: two counters, a name, a card or a task, an uptime and the time or the code.
const PARTS_MAX: usize = 6;
