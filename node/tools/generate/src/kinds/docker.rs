//! The files of Docker's logging driver `json-file`: each line of a Java service is a string inside a JSON object.

use super::super::clock::Time;
use super::super::random::Random;
use super::super::request::{Request, services_on};
use super::super::stream::Stream;
use super::super::words::{NOUNS, REGIONS, USERS, Uuid, put};

pub(crate) fn write(out: &mut String, time: Time<'_>, random: &mut Random, host: u16) -> Stream {
    let request = Request::draw(random, services_on(host));
    let (service, level, noun) = (request.service, request.level().to_ascii_uppercase(), random.pick(NOUNS));
    let (_, clock) = time.text.split_once('T').expect("the format has a T");
    put!(out, r#"{{"log":"{clock}.{:03} {level} c.e.{service}.Service#{} "#, time.millis(), 40 + 7 * noun.len());
    put!(out, "TraceID: {:016x}{:016x} [{noun}][{}]", random.draw(), random.draw(), request.message);
    match random.below(4) {
        0 => put!(out, r#"[request: \"{} {}\", status: {}]"#, request.route.method, request.path(), request.status),
        1 => put!(out, "[user: u{}, took: {} ms]", random.rank(USERS), request.micros / 1_000),
        _ => write_object(out, random),
    }
    put!(out, r#"\n","stream":"stdout","time":"{}.{:09}Z"}}"#, time.text, time.nanos);
    Stream { service, level: None, namespace: Some("shop"), host, pod: None }
}

/// Appends an object with a list of others, as Java's `toString` prints it.
fn write_object(out: &mut String, random: &mut Random) {
    put!(out, "[result: Order(id={}, items=[", Uuid::draw(random));
    for at in 0..=random.rank(ITEMS_MAX) {
        let (comma, number) = (if at == 0 { "" } else { ", " }, random.rank(1_000_000));
        put!(out, "{comma}Item(number={number}, from={}, to={})", random.pick(REGIONS), random.pick(REGIONS));
    }
    out.push_str("])]");
}

const ITEMS_MAX: u64 = 60;
