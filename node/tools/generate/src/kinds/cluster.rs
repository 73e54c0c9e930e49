//! The pods of a whole cluster: 50 hosts with 60 pods each, of 61 services. A few services log much. Each has keys of its own,
//! and a pod lives for a day.

use std::sync::LazyLock;

use super::super::clock::Time;
use super::super::random::Random;
use super::super::request::{Request, SERVICES};
use super::super::stream::Stream;
use super::super::words::{NOUNS, USERS, put};

pub(crate) fn write(out: &mut String, (time, nanos): (Time<'_>, i64), random: &mut Random, cluster: u16) -> Stream {
    let (host, rank) = (random.below(u64::from(HOSTS)), random.rank(PODS_PER_HOST));
    // Every second host has another last service.
    let service = (rank + u64::from(rank == PODS_PER_HOST - 1) * (host % 2)) as usize;
    let Request { status, micros, message, item, .. } = Request::draw(random, SERVICES);
    let (level, message) = if random.one_in(100) { ("error", random.pick(ERRORS)) } else { ("info", message) };
    let (noun, verb) = (NOUNS[service % NOUNS.len()], VERBS[service % VERBS.len()]);
    let (text, millis, user, ms) = (time.text, time.millis(), random.rank(USERS), micros / 1_000);
    let (trace, count) = (u128::from(random.draw()) << 64 | u128::from(random.draw()), random.rank(50));
    if service % 4 == 3 {
        put!(
            out,
            r#"ts={text}.{millis:03}Z level={level} logger={noun}.handler msg="{message}" trace_id={trace:032x} "#
        );
        put!(out, "user=user-{user} status={status} duration_ms={ms} {noun}_id={item} {verb}={count}");
    } else {
        put!(out, r#"{{"ts":"{text}.{millis:03}Z","level":"{level}","logger":"{noun}.handler","msg":"{message}","#);
        put!(out, r#""trace_id":"{trace:032x}","user":"user-{user}","status":{status},"duration_ms":{ms},"#);
        put!(out, r#""{noun}_id":{item},"{verb}":{count}}}"#);
    }
    let replaced_at = Random::new(host * PODS_PER_HOST + rank).below(DAY_NANOS as u64) as i64;
    Stream {
        service: &NAMES[service],
        level: None,
        namespace: Some(NAMESPACES[service % NAMESPACES.len()]),
        host: cluster.wrapping_mul(HOSTS).wrapping_add(host as u16),
        pod: Some(nanos.saturating_sub(replaced_at).div_euclid(DAY_NANOS) as u32),
    }
}

static NAMES: LazyLock<Vec<String>> = LazyLock::new(|| {
    let names = ["api", "worker", "sync"].map(|role| NOUNS.iter().map(move |noun| format!("{noun}-{role}")));
    names.into_iter().flatten().collect()
});
const HOSTS: u16 = 50;
const PODS_PER_HOST: u64 = 60;
const DAY_NANOS: i64 = 86_400_000_000_000;
const NAMESPACES: &[&str] = &["shop", "billing", "logistics", "platform", "data", "support", "identity"];
const VERBS: &[&str] = &["loaded", "changed", "queued", "retries", "skipped"];
const ERRORS: &[&str] = &["timeout while waiting for the database", "connection reset by peer", "invalid argument"];
