//! Application log with one JSON object per line.

use std::fmt::Write;

use super::super::clock::Time;
use super::super::random::Random;
use super::super::request::{Request, services_on};
use super::super::stream::Stream;

pub(crate) fn write(out: &mut String, time: Time<'_>, random: &mut Random, host: u16) -> Stream {
    let request = Request::draw(random, services_on(host));
    let level = request.level();
    write!(
        out,
        "{{\"time\":\"{}.{:06}Z\",\"level\":\"{level}\",\"message\":\"{}\",\"method\":\"{}\",\"route\":\"{}\",\"status\":{},\
         \"duration_ms\":{}.{:03},\"user_id\":{},\"trace_id\":\"{:016x}{:016x}\"}}",
        time.text,
        time.micros(),
        request.message,
        request.route.method,
        request.route.pattern(),
        request.status,
        request.micros / 1_000,
        request.micros % 1_000,
        random.rank(USERS),
        random.draw(),
        random.draw(),
    )
    .expect("writing to a string succeeds");
    Stream { service: request.service, level: Some(level), namespace: None, host, pod: None }
}

const USERS: u64 = 50_000;
