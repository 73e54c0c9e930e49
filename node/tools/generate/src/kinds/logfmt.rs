//! Application log with `key=value` pairs, as Go programs write it.

use std::fmt::Write;

use super::super::clock::Time;
use super::super::random::Random;
use super::super::request::{Request, services_on};
use super::super::stream::Stream;

pub(crate) fn write(out: &mut String, time: Time<'_>, random: &mut Random, host: u16) -> Stream {
    let request = Request::draw(random, services_on(host));
    let level = request.level();
    write!(out, "ts={}.{:03}Z level={level} ", time.text, time.millis()).expect("writing to a string succeeds");
    request.write_pairs(out, random);
    Stream { service: request.service, level: Some(level), namespace: None, host, pod: None }
}
