//! The output of builds: short lines without a time, in hundreds of small streams. Few words make up all sentences, so
//! an index of words excludes nothing for a phrase.

use super::super::random::Random;
use super::super::stream::Stream;
use super::super::words::{NOUNS, put};

pub(crate) fn write(out: &mut String, random: &mut Random, host: u16) -> Stream {
    let runner = random.below(u64::from(RUNNERS)) as u16;
    let project = NOUNS[usize::from(runner) % NOUNS.len()];
    let (noun, number) = (random.pick(NOUNS), random.rank(400));
    match random.below(100) {
        0..30 => put!(out, "Installing lib{noun}-{} {}.{number}", random.pick(THINGS), random.rank(9)),
        30..55 => put!(out, "[{:3}%] Compiling {project}/src/{noun}_{number}.c", random.below(101)),
        55..80 => put!(out, "  \x1b[32mok\x1b[0m {noun} {} ({number} ms)", sentence(random)),
        80..99 => put!(out, "{project}/src/{noun}.c:{number}: {}: {}", random.pick(LEVELS), sentence(random)),
        _ => put!(out, r#"The command "make {noun}" exited with {}."#, random.pick(&[0, 0, 0, 1, 2, 127, 137])),
    }
    Stream {
        service: project,
        level: None,
        namespace: None,
        host: host.wrapping_mul(RUNNERS).wrapping_add(runner),
        pod: None,
    }
}

/// Returns a sentence of common words.
fn sentence(random: &mut Random) -> String {
    let [subject, verb, place] = [THINGS, VERBS, THINGS].map(|words| random.pick(words));
    format!("the {subject} {verb} in the {place}")
}

/// Number of streams of each host.
const RUNNERS: u16 = 200;
const LEVELS: &[&str] = &["warning", "note", "error"];
const THINGS: &[&str] = &["file", "test", "value", "module", "package", "error", "directory", "version", "cache"];
const VERBS: &[&str] = &["is not used", "was found", "is missing", "should be", "has changed", "failed to load"];
