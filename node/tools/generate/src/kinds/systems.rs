//! Plain text of 16 systems, each with its own layout and messages. The templates are in `systems.txt`.

use std::sync::LazyLock;

use super::super::clock::Time;
use super::super::random::Random;
use super::super::stream::Stream;
use super::super::words::{ADDRESSES, Address, NOUNS, Uuid, put};

/// A program, the start of all its lines, and its messages, the most frequent first.
struct System {
    name: &'static str,
    head: &'static str,
    messages: Vec<&'static str>,
}

pub(crate) fn write(out: &mut String, time: Time<'_>, random: &mut Random, host: u16) -> Stream {
    let system = &SYSTEMS[random.below(SYSTEMS.len() as u64) as usize];
    let message = if random.one_in(RARE_APART) { random.pick(RARE) } else { random.pick(&system.messages) };
    for template in [system.head, " ", message] {
        let mut rest = template;
        while let Some((text, after)) = rest.split_once('{') {
            let (name, after) = after.split_once('}').expect("a placeholder ends");
            out.push_str(text);
            fill(out, name, time, random, host);
            rest = after;
        }
        out.push_str(rest);
    }
    Stream { service: system.name, level: None, namespace: None, host, pod: None }
}

/// Appends the value of a placeholder.
fn fill(out: &mut String, name: &str, time: Time<'_>, random: &mut Random, host: u16) {
    match name {
        "month" => out.push_str(&time.text[..3]),
        "date" => out.push_str(&time.text[4..14]),
        "day" => out.push_str(&time.text[12..14]),
        "time" => out.push_str(&time.text[15..]),
        "millis" => put!(out, "{:03}", time.millis()),
        "micros" => put!(out, "{:06}", time.micros()),
        "host" => put!(out, "host-{host}"),
        "pid" => put!(out, "{}", 700 + u64::from(host) * 131 % 9_000 + random.rank(40)),
        "few" => put!(out, "{}", random.rank(32)),
        "number" => put!(out, "{}", random.rank(100_000)),
        "port" => put!(out, "{}", 32_768 + random.below(28_000)),
        "ms" => put!(out, "{}", random.long_tailed(40)),
        "bytes" => put!(out, "{}", random.long_tailed(30_000)),
        "long" => put!(out, "{}", random.draw() >> 24),
        "hex" => put!(out, "{:08x}", random.draw() >> 32),
        "uuid" => put!(out, "{}", Uuid::draw(random)),
        "ip" => put!(out, "{}", Address(random.rank(ADDRESSES))),
        "peer" => put!(out, "192.0.2.{}", 10 + random.below(40)),
        "noun" => out.push_str(random.pick(NOUNS)),
        "user" => out.push_str(random.pick(USERS)),
        other => panic!("systems.txt has the unknown placeholder {other}"),
    }
}

/// Reads paragraphs whose first line has the name of a system and the start of its lines.
fn parse(text: &'static str) -> Vec<System> {
    let system = |paragraph: &'static str| {
        let mut lines = paragraph.lines();
        let (name, head) = lines.next().and_then(|line| line.split_once(": ")).expect("a paragraph names its system");
        System { name, head, messages: lines.collect() }
    };
    text.split("\n\n").map(system).collect()
}

static SYSTEMS: LazyLock<Vec<System>> = LazyLock::new(|| parse(include_str!("systems.txt")));
/// The format of the time, from which [`fill`] takes the parts.
pub(crate) const TIME_FORMAT: &str = "%b %Y-%m-%d %H:%M:%S";
/// Average number of lines between two of [`RARE`].
const RARE_APART: u64 = 200_000;
const RARE: &[&str] = &[
    "watchdog: thread {few} is unresponsive since {ms} s",
    "Unresponsive peer {peer}, giving up",
    "health check: UNRESPONSIVE after {ms} ms",
];
const USERS: &[&str] = &[
    "root", "admin", "deploy", "postgres", "test", "oracle", "ubuntu", "git", "backup", "guest", "ftp", "pi", "nagios",
    "jenkins", "support", "www", "mysql", "alice", "bob", "carol",
];
