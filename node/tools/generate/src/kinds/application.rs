//! JSON as applications write it: nested objects, optional keys, arrays and escapes. A quarter of the lines have their
//! keys in a random order, as from a hash map.

use super::super::clock::Time;
use super::super::random::Random;
use super::super::request::{Request, services_on};
use super::super::stream::Stream;
use super::super::words::{ADDRESSES, Address, NOUNS, PLANS, REGIONS, USERS, Uuid, put};

/// A member of a line.
#[derive(Clone, Copy, Debug)]
enum Member {
    Time,
    Level,
    Message,
    Http,
    User,
    Took,
    Invoice,
    Region,
    Cache,
    Retries,
    Client,
    Database,
    Experiment,
    Search,
    Amount,
    Error,
    Tags,
    RequestId,
}

pub(crate) fn write(out: &mut String, time: Time<'_>, random: &mut Random, host: u16) -> Stream {
    let mut members = Vec::with_capacity(MEMBERS.len());
    members.extend(MEMBERS.iter().filter(|(_, apart)| random.one_in(*apart)).map(|(member, _)| *member));
    if random.one_in(SHUFFLED_APART) {
        for last in (1..members.len()).rev() {
            members.swap(last, random.below(last as u64 + 1) as usize);
        }
    }
    write_line(out, &members, time, random, host)
}

/// Appends a line with only the members that all lines have, in their usual order.
pub(crate) fn write_fixed(out: &mut String, time: Time<'_>, random: &mut Random, host: u16) -> Stream {
    let members: Vec<Member> = MEMBERS.iter().filter(|(_, apart)| *apart == 1).map(|(member, _)| *member).collect();
    write_line(out, &members, time, random, host)
}

fn write_line(out: &mut String, members: &[Member], time: Time<'_>, random: &mut Random, host: u16) -> Stream {
    let request = Request::draw(random, services_on(host));
    for (at, member) in members.iter().enumerate() {
        out.push(if at == 0 { '{' } else { ',' });
        write_member(out, *member, time, &request, random);
    }
    out.push('}');
    Stream { service: request.service, level: None, namespace: None, host, pod: None }
}

fn write_member(out: &mut String, member: Member, time: Time<'_>, request: &Request, random: &mut Random) {
    match member {
        Member::Time => put!(out, r#""ts":"{}.{:03}Z""#, time.text, time.millis()),
        Member::Level => put!(out, r#""level":"{}""#, request.level()),
        Member::Message => write_message(out, random),
        Member::Http => write_http(out, request, random),
        Member::User => write_user(out, random.rank(USERS)),
        Member::Took => put!(out, r#""took":{}.{:02}"#, request.micros / 1_000, request.micros % 1_000 / 10),
        Member::Invoice => put!(out, r#""invoice_id":{}"#, random.below(1_000_000)),
        Member::Region => put!(out, r#""region":"{}""#, random.pick(REGIONS)),
        Member::Cache => put!(out, r#""cached":{}"#, !random.one_in(4)),
        Member::Retries => put!(out, r#""retries":{}"#, 1 + random.rank(5)),
        Member::Client => put!(out, r#""client_ip":"{}""#, Address(random.rank(ADDRESSES))),
        Member::Database => put!(out, r#""db":{{"table":"{}s","rows":{}}}"#, random.pick(NOUNS), random.rank(5_000)),
        Member::Experiment => put!(out, r#""experiment":{}"#, random.pick(EXPERIMENTS)),
        Member::Search => put!(out, r#""search":"{} {}""#, random.pick(SEARCHES), random.pick(NOUNS)),
        Member::Amount => put!(out, r#""amount":{}.{:02}"#, random.long_tailed(40), random.below(100)),
        Member::Error => put!(out, r#""error":"{}{}""#, random.pick(ERRORS), random.below(900)),
        Member::Tags => write_tags(out, random),
        Member::RequestId => put!(out, r#""request_id":"{}""#, Uuid::draw(random)),
    }
}

fn write_message(out: &mut String, random: &mut Random) {
    let (verb, noun, other) = (random.pick(VERBS), random.pick(NOUNS), random.pick(NOUNS));
    let number = random.below(100_000);
    match random.rank(7) {
        0 | 3 => put!(out, r#""msg":"{verb} {noun} {number} for {other}""#),
        1 => put!(out, r#""msg":"{verb} {noun}""#),
        2 => put!(out, r#""msg":"{noun} {number} was {verb} in {} steps""#, 1 + random.rank(12)),
        4 => put!(out, r#""msg":"{verb} {noun} \"{other}-{number}\"""#),
        5 => put!(out, r#""msg":"slow {noun}: waited {} ms for the lock of {other}""#, random.long_tailed(200)),
        _ => put!(out, r#""msg":"timeout after {} ms, {noun} {number} is not {verb}""#, random.long_tailed(900)),
    }
}

fn write_http(out: &mut String, request: &Request, random: &mut Random) {
    put!(
        out,
        r#""http":{{"request":{{"method":"{}","path":"/v2/{}/{}"}},"response":{{"status":{},"bytes":{}}}}}"#,
        request.route.method,
        random.pick(NOUNS),
        request.item,
        request.status,
        random.long_tailed(12_000),
    );
}

fn write_user(out: &mut String, user: u64) {
    put!(out, r#""user":{{"id":"u{user}","plan":"{}"}}"#, PLANS[user as usize % PLANS.len()]);
}

fn write_tags(out: &mut String, random: &mut Random) {
    out.push_str(r#""tags":["#);
    for at in 0..random.below(5) {
        put!(out, r#"{}"{}""#, if at == 0 { "" } else { "," }, random.pick(NOUNS));
    }
    out.push(']');
}

/// The members in their usual order. Each is in one of this number of lines, on average.
const MEMBERS: &[(Member, u64)] = &[
    (Member::Time, 1),
    (Member::Level, 1),
    (Member::Message, 1),
    (Member::Http, 1),
    (Member::User, 1),
    (Member::Took, 1),
    (Member::Invoice, 4),
    (Member::Region, 2),
    (Member::Cache, 3),
    (Member::Retries, 8),
    (Member::Client, 3),
    (Member::Database, 5),
    (Member::Experiment, 6),
    (Member::Search, 10),
    (Member::Amount, 7),
    (Member::Error, 25),
    (Member::Tags, 1),
    (Member::RequestId, 1),
];
/// Average number of lines between two with a random order of keys.
const SHUFFLED_APART: u64 = 4;
const VERBS: &[&str] =
    &["loaded", "saved", "checked", "updated", "created", "queued", "sent", "merged", "cancelled", "archived"];
const EXPERIMENTS: &[&str] = &[r#""control""#, r#""one-click""#, "null", r#""new-ranking""#];
const SEARCHES: &[&str] = &["open", r#"\"last month\""#, r"caf\u00e9", "größte", r"a\/b", r"\ud83d\udce6"];
const ERRORS: &[&str] = &[
    r"connection reset\n\tat pool.acquire\n\tat handler.js:",
    r#"unknown field \"colour\" at offset "#,
    r"cannot open C:\\data\\spool\\",
    r"expected \u003cnil\u003e, got ",
];
