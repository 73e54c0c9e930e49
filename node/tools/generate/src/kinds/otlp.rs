//! Records of OpenTelemetry: a short body and many attributes, most of them named by the semantic conventions. An entry
//! is a flat JSON object without escapes, which [`fields`] takes apart.

use super::super::random::Random;
use super::super::request::{Request, services_on};
use super::super::stream::Stream;
use super::super::words::{ADDRESSES, Address, NOUNS, PLANS, REGIONS, USERS, put};

/// The value of a field of an OpenTelemetry record.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Value<'a> {
    /// A string.
    Text(&'a str),
    /// A whole number.
    Integer(i64),
    /// A number with a fraction.
    Float(f64),
    /// True or false.
    Boolean(bool),
}

/// Returns the fields of an entry of [`Kind::Otlp`](crate::Kind::Otlp): `body`, `severity_text`, `trace_id` and
/// `span_id`, and then the attributes. Panics for entries of other kinds.
pub fn fields(entry: &str) -> impl Iterator<Item = (&str, Value<'_>)> {
    let mut rest = &entry[1..];
    std::iter::from_fn(move || {
        let (name, after) = rest.strip_prefix('"')?.split_once('"').expect("a name ends");
        let (value, after) = match after.strip_prefix(":\"") {
            Some(text) => text.split_once('"').map(|(text, after)| (Value::Text(text), &after[1..])),
            None => after[1..].split_once([',', '}']).map(|(literal, after)| (parse(literal), after)),
        }
        .expect("a value ends");
        rest = after;
        Some((name, value))
    })
}

fn parse(literal: &str) -> Value<'_> {
    let number = literal.parse().map(Value::Integer).or_else(|_| literal.parse().map(Value::Float));
    number.unwrap_or(Value::Boolean(literal == "true"))
}

pub(crate) fn write(out: &mut String, random: &mut Random, host: u16) -> Stream {
    let request = Request::draw(random, services_on(host));
    let severity = match request.status {
        500.. => "ERROR",
        400.. => "WARN",
        _ => "INFO",
    };
    put!(out, r#"{{"body":"{}","severity_text":"{severity}","#, request.message);
    put!(out, r#""trace_id":"{:016x}{:016x}","span_id":"{:016x}""#, random.draw(), random.draw(), random.draw());
    write_request(out, &request, random);
    write_optional(out, &request, random);
    out.push('}');
    Stream { service: request.service, level: None, namespace: Some("shop"), host, pod: None }
}

/// Appends the attributes that all records have.
fn write_request(out: &mut String, request: &Request, random: &mut Random) {
    let (route, user) = (request.route, random.rank(USERS));
    put!(out, r#","http.request.method":"{}","http.route":"{}""#, route.method, route.pattern());
    put!(
        out,
        r#","url.path":"{}","url.scheme":"https","http.response.status_code":{}"#,
        request.path(),
        request.status
    );
    put!(out, r#","http.response.body.size":{}"#, random.long_tailed(3_000));
    put!(out, r#","duration_ms":{}.{:03}"#, request.micros / 1_000, request.micros % 1_000);
    put!(out, r#","client.address":"{}""#, Address(random.rank(ADDRESSES)));
    put!(out, r#","client.port":{},"server.port":8443"#, 32_768 + random.below(28_000));
    put!(out, r#","network.protocol.version":"{}""#, random.pick(&["2", "1.1", "3"]));
    put!(out, r#","user_agent.original":"{}""#, random.pick(AGENTS));
    put!(out, r#","user.id":"u{user}","app.plan":"{}""#, PLANS[user as usize % PLANS.len()]);
    put!(out, r#","thread.name":"worker-{}","code.line.number":{}"#, random.below(32), 40 + 13 * random.rank(30));
}

fn write_optional(out: &mut String, request: &Request, random: &mut Random) {
    if random.one_in(3) {
        put!(out, r#","db.system.name":"postgresql","db.collection.name":"{}s""#, random.pick(NOUNS));
        put!(out, r#","db.operation.name":"{}""#, random.pick(&["SELECT", "UPDATE", "INSERT", "DELETE"]));
        put!(out, r#","db.response.returned_rows":{}"#, random.rank(2_000));
    }
    if random.one_in(6) {
        put!(out, r#","messaging.system":"kafka","messaging.destination.name":"{}-events""#, random.pick(NOUNS));
        put!(out, r#","messaging.kafka.offset":{}"#, random.below(1 << 30));
    }
    if random.one_in(2) {
        put!(out, r#","app.region":"{}""#, random.pick(REGIONS));
    }
    if random.one_in(4) {
        put!(out, r#","app.cached":{}"#, !random.one_in(5));
    }
    if random.one_in(8) {
        put!(out, r#","feature_flag.key":"new-{}""#, random.pick(NOUNS));
    }
    if request.status >= 500 {
        put!(out, r#","exception.type":"{}","exception.message":"{}""#, random.pick(EXCEPTIONS), request.message);
    }
}

const AGENTS: &[&str] = &[
    "shop-ios/7.4.1",
    "shop-android/7.3.0",
    "Mozilla/5.0 (X11; Linux x86_64; rv:146.0) Gecko/20100101 Firefox/146.0",
    "okhttp/5.3.2",
    "curl/8.17.0",
];
const EXCEPTIONS: &[&str] = &["TimeoutError", "ConnectionError", "DeadlockError", "ValueError"];
