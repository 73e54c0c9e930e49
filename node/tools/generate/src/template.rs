//! Messages with varying parts.

use std::fmt::Write;

use super::random::Random;
use super::request::SERVICES;
use super::stream::pod_name;

/// The messages of a program.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Program {
    pub(crate) name: &'static str,
    /// The most frequent first.
    pub(crate) routine: &'static [Message],
    /// Warnings and errors.
    pub(crate) problems: &'static [Message],
}

/// A message: its severity, and its template.
pub(crate) type Message = (char, &'static str);

impl Program {
    /// Returns a random message, which is rarely a problem.
    pub(crate) fn draw(&self, random: &mut Random) -> Message {
        let messages = if random.one_in(PROBLEMS_APART) { self.problems } else { self.routine };
        random.pick(messages)
    }
}

/// Appends a message. Replaces each `#` in the template by a number, `@` by an IP address, `%` by a user, and `&` by a
/// pod.
pub(crate) fn write(out: &mut String, template: &str, random: &mut Random) {
    let mut rest = template;
    while let Some(at) = rest.find(['#', '@', '%', '&']) {
        out.push_str(&rest[..at]);
        match rest.as_bytes()[at] {
            b'#' => write!(out, "{}", 1_024 + random.below(64_000)),
            b'@' => write!(out, "192.0.2.{}", random.rank(255)),
            b'%' => out.write_str(random.pick(USERS)),
            _ => out.write_str(&pod_name(random.pick(SERVICES).name, random.rank(NODES) as u16)),
        }
        .expect("writing to a string succeeds");
        rest = &rest[at + 1..];
    }
    out.push_str(rest);
}

/// Average number of messages of a program between two problems.
const PROBLEMS_APART: u64 = 100;
/// Number of nodes in the Kubernetes cluster.
const NODES: u64 = 50;
const USERS: &[&str] = &["deploy", "root", "admin", "postgres", "backup", "test", "ubuntu"];
