//! Levels that are a single letter, digit or sign. Each counts only in the exact surroundings of its format.

use super::Level;
use super::bytes::split_while;
use super::names::{number, of_letter, of_syslog};

/// Reads a letter that begins a field of the header. `before` ends before it, and `rest` begins after it.
pub(super) fn of_initial(before: &[u8], letter: u8, rest: &[u8]) -> Option<Level> {
    let level = of_letter(letter)?;
    let after_number = matches!(before.trim_ascii_end().last(), Some(b'0'..=b'9' | b'Z'));
    let is_level = match rest {
        // MongoDB before 4.4: `D2 COMMAND  [conn1]`
        [b'1'..=b'5', b' ', ..] => after_number && is_component(&rest[1..]),
        // klog, glog and CockroachDB: `E1225 10:00:00`, also with the year
        [b'0'..=b'9', ..] => {
            matches!(split_while(rest, u8::is_ascii_digit), ([_, _, _, _, ..], [b' ', _, _, b':', ..]))
        }
        // Ruby: `E, [2026-12-25T10:00:00`
        [b',', b' ', b'[', b'0'..=b'9', ..] => true,
        // Telegraf: `E! `
        [b'!', b' ', ..] => after_number,
        // Android: `E/Tag( 812): `
        [b'/', tag @ ..] if before.is_empty() || after_number => {
            let (tag, rest) = split_while(tag, |byte| !matches!(byte, b'(' | b':' | b' ' | b'/'));
            tag.len() > 1 && matches!(rest.trim_ascii_start(), [b'(' | b':', ..])
        }
        // Gitea and Beego: `[E]`
        [b']', ..] => matches!(before, [b'['] | [.., b' ' | b']', b'[']),
        // Tornado and Jupyter: `[E 261225 10:00:00`
        [b' ', b'0'..=b'9', ..] if before == b"[" => true,
        // ESP-IDF: `E (812) wifi: `
        [b' ', b'(', b'0'..=b'9', ..] => before.is_empty(),
        [b' ', ..] => after_number && (ends_with_ids(before) || is_component(rest)),
        _ => false,
    };
    is_level.then_some(level)
}

/// Reads the sign after the time in Redis' `812:M 25 Dec 2026 10:00:00.120 * `. `rest` begins after the role.
pub(super) fn of_redis(rest: &[u8]) -> Option<Level> {
    // Before version 5, the time has no year.
    rest.split(|byte| *byte == b' ').skip(4).take(2).find_map(|sign| match sign {
        b"." | b"-" => Some(Level::Debug),
        b"*" => Some(Level::Info),
        b"#" => Some(Level::Warn),
        _ => None,
    })
}

/// Reads a syslog priority, as the kernel and services of systemd also write it: `<3>`. `rest` begins after the `<`.
pub(super) fn of_priority(rest: &[u8]) -> Option<Level> {
    let (digits, rest) = split_while(rest, u8::is_ascii_digit);
    number(digits).filter(|priority| *priority < 192 && rest.starts_with(b">")).map(of_syslog)
}

/// Reads the severity in the name of a message of Cisco, Arista and others: `%LINK-3-UPDOWN:`.
pub(super) fn of_mnemonic(field: &[u8]) -> Option<Level> {
    field.strip_suffix(b":")?.windows(3).find_map(|window| match window {
        [b'-', digit @ b'0'..=b'7', b'-'] => Some(of_syslog(u16::from(digit - b'0'))),
        _ => None,
    })
}

/// Returns whether `text` ends with the ids of a process and a thread, as in Android's `threadtime`.
fn ends_with_ids(text: &[u8]) -> bool {
    let fields = text.rsplit(|byte| *byte == b' ').filter(|field| !field.is_empty());
    fields.take(2).filter(|field| field.iter().all(u8::is_ascii_digit)).count() == 2
}

/// Returns whether `text` begins with MongoDB's component and context: ` NETWORK  [conn1]`.
fn is_component(text: &[u8]) -> bool {
    let (name, rest) = split_while(text.trim_ascii_start(), |byte| matches!(byte, b'A'..=b'Z' | b'_' | b'-'));
    !name.is_empty() && rest.trim_ascii_start().starts_with(b"[")
}
