//! JSON lines in which ids are keys, so that nearly every line has paths that no other line has.

use super::super::clock::Time;
use super::super::random::Random;
use super::super::request::{Request, services_on};
use super::super::stream::Stream;
use super::super::words::{REGIONS, USERS, put};

pub(crate) fn write(out: &mut String, time: Time<'_>, random: &mut Random, host: u16) -> Stream {
    let request = Request::draw(random, services_on(host));
    put!(out, r#"{{"ts":"{}.{:03}Z","level":"{}","#, time.text, time.millis(), request.level());
    put!(out, r#""msg":"{}","customer":"c{}","items":{{"#, request.message, random.rank(USERS));
    let mut article = 100_000;
    for at in 0..=random.rank(5) {
        // Ascending numbers keep the keys of a line different.
        article += 1 + random.below(ARTICLES_APART_MAX);
        let (comma, quantity, cents) = (if at == 0 { "" } else { "," }, 1 + random.rank(9), 99 + article % 9_000);
        put!(out, r#"{comma}"sku-{article}":{{"quantity":{quantity},"cents":{cents}}}"#);
    }
    put!(out, r#"}},"jobs":{{"{:016x}":"{}"}},"#, random.draw(), random.pick(STATES));
    put!(out, r#""region":"{}","status":{},"ms":{}}}"#, random.pick(REGIONS), request.status, request.micros / 1_000);
    Stream { service: request.service, level: None, namespace: None, host, pod: None }
}

/// Maximum difference between the numbers of two neighbouring articles in a line.
const ARTICLES_APART_MAX: u64 = 170_000;
const STATES: &[&str] = &["done", "queued", "running", "failed"];
