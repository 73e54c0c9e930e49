//! Decides whether the word after a time is the host or the first word of the message. RFC 3164 does not mark it, and
//! many senders omit the host. In doubt, the word stays in the line and the sender's address is the host.

use std::net::Ipv6Addr;

use super::{FACILITIES, first_word, is_number, is_word};

/// How clearly the text after a word shows that the word belongs to the header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Evidence {
    None,
    /// A word with a colon follows.
    Tag,
    /// A tag with a process id follows, or a vendor's mark.
    Program,
}

/// Returns whether `word`, which stands between a time and the text `after`, is a host.
pub(super) fn is_host(word: &str, after: &str, evidence: Evidence) -> bool {
    // Relays and F5 write names such as `relay/web-1` and `slot1/lb-1`.
    let is_path = || evidence != Evidence::None && word.split('/').all(is_name);
    if after.is_empty() || !(is_name(word) || is_path()) {
        return false;
    }
    let next = first_word(after).0;
    let is_capitalised = matches!(word.as_bytes(), [b'A'..=b'Z', rest @ ..] if rest.iter().all(u8::is_ascii_lowercase));
    match evidence {
        Evidence::Program => true,
        Evidence::Tag => {
            let tag = next.trim_end_matches(':');
            let is_sentence =
                continues_sentence(tag) || is_interface(tag) || is_capitalised && !contains(&PROGRAMS, tag);
            !(is_sentence && is_prose(word))
        }
        Evidence::None if !word.bytes().all(|byte| byte.is_ascii_alphabetic()) => {
            !is_interface(word) && !is_protocol(word) && !is_verb(next)
        }
        Evidence::None => {
            let is_plain = next
                .trim_end_matches([',', '.', ':'])
                .bytes()
                .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit());
            let is_brand = word.contains(char::is_lowercase) && word[1..].contains(char::is_uppercase);
            !is_prose(word) && (is_brand || !(continues_sentence(next) || is_capitalised && is_plain))
        }
    }
}

/// Returns whether a word has the form of a host's name or address.
pub(super) fn is_name(word: &str) -> bool {
    if word.contains(':') {
        return word.split('%').next().is_some_and(|address| address.parse::<Ipv6Addr>().is_ok());
    }
    let has_letter = word.contains(|character: char| character.is_ascii_alphabetic());
    // Docker names containers with twelve hexadecimal digits, which can all be decimal.
    // Netgear appends the number of the unit to the address.
    let is_address =
        || word.split('.').count() == 4 && word.split(['.', '-']).all(is_number) || word.len() == 12 && is_number(word);
    is_word(word, b".-_@")
        && word.starts_with(char::is_alphanumeric)
        && word.ends_with(char::is_alphanumeric)
        && (has_letter || is_address())
        && !is_level(word)
}

/// Recognises a level, also after a facility: `daemon.info`.
pub(super) fn is_level(word: &str) -> bool {
    let qualified = word.split_once('.').filter(|(facility, _)| FACILITIES.contains(facility));
    contains(&LEVELS, qualified.map_or(word, |(_, level)| level))
}

/// Returns whether messages often begin with this word.
pub(super) fn is_prose(word: &str) -> bool {
    let has_ending = word.len() > 5 && ENDINGS.iter().any(|ending| word.to_ascii_lowercase().ends_with(ending));
    has_ending && word.bytes().all(|byte| byte.is_ascii_alphabetic())
        || FIRST_WORDS.split_ascii_whitespace().any(|known| known.eq_ignore_ascii_case(word))
}

/// Returns whether a word usually has a subject before it.
fn continues_sentence(word: &str) -> bool {
    let is_participle = word.len() > 5 && word.ends_with("ed") && word.bytes().all(|byte| byte.is_ascii_lowercase());
    is_participle || is_verb(word) || SECOND_WORDS.contains(&word)
}

fn is_verb(word: &str) -> bool {
    matches!(word, "is" | "are" | "was" | "were" | "has" | "have" | "will" | "does" | "did" | "logged")
}

/// Recognises names such as `eth0` and `vlan10`.
fn is_interface(word: &str) -> bool {
    contains(&INTERFACES, word.trim_end_matches(|character: char| character.is_ascii_digit() || character == '.'))
}

/// Recognises names such as `IPv6` and `SNMPv3`.
fn is_protocol(word: &str) -> bool {
    matches!(word.as_bytes(), [name @ .., b'v', b'0'..=b'9'] if name.len() > 1 && name.iter().all(u8::is_ascii_uppercase))
}

fn contains(words: &[&str], word: &str) -> bool {
    words.iter().any(|known| known.eq_ignore_ascii_case(word))
}

const LEVELS: [&str; 15] = [
    "trace", "debug", "info", "notice", "warn", "warning", "err", "error", "crit", "critical", "alert", "emerg",
    "fatal", "panic", "severe",
];
const INTERFACES: [&str; 13] =
    ["eth", "ether", "ens", "eno", "wlan", "vlan", "br", "bond", "port", "tun", "ppp", "sfp", "wg"];
/// Programs that write their tag without a process id.
const PROGRAMS: [&str; 12] =
    ["kernel", "sudo", "su", "root", "cron", "sshd", "systemd", "syslogd", "rsyslogd", "dhcpd", "hostapd", "logger"];
const ENDINGS: [&str; 5] = ["ed", "ing", "tion", "sion", "ly"];
const SECOND_WORDS: [&str; 19] = [
    "not", "of", "to", "from", "for", "on", "in", "at", "by", "with", "up", "down", "error", "failure", "timeout",
    "lost", "reset", "complete", "full",
];
/// Words that begin messages. Those that are also usual names of hosts, such as `router` and `server`, are absent.
const FIRST_WORDS: &str = "
    a accept access account added address admin alarm all allow an arp attempt auth backup bad battery bgp block boot
    call can cannot certificate change check client clock command config connect could cpu default delete deny device
    dhcp disk dns done drop end entry event exit fail failure fan file firmware found get got hello interface invalid ip
    ipsec job key last lease line link load log login logout lost low mac memory message missing network new no not ntp
    ok open ospf out packet password peer port post power process put query read ready reboot reload request reset
    restart retry route rule run scan send sent service set shutdown signal snmp ssh ssl start state status stop success
    successful sync system task tcp temperature test the this time timeout tls too traffic tunnel udp unable unknown
    update upgrade user using volume vpn wan write wrong";
