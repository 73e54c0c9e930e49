//! Audit events of a cloud provider. Each action has its own parameters, so the events have hundreds of paths together.

use super::super::clock::Time;
use super::super::random::Random;
use super::super::stream::Stream;
use super::super::words::{ADDRESSES, Address, REGIONS, Uuid, put};

pub(crate) fn write(out: &mut String, time: Time<'_>, random: &mut Random, host: u16) -> Stream {
    let (resource, verb) = (random.rank(RESOURCES.len() as u64), random.rank(VERBS.len() as u64));
    let (service, name) = RESOURCES[resource as usize];
    put!(out, r#"{{"time":"{}Z","id":"{}","#, time.text, Uuid::draw(random));
    put!(out, r#""action":"{name}.{}","region":"{}","#, VERBS[verb as usize], random.pick(REGIONS));
    write_actor(out, random);
    put!(out, r#","source":{{"ip":"{}","agent":"{}"}}"#, Address(random.rank(ADDRESSES)), random.pick(AGENTS));
    let action = resource * VERBS.len() as u64 + verb;
    put!(out, r#","request":{{"{name}":"#);
    write_parameters(out, action, random);
    out.push('}');
    if random.one_in(DENIALS_APART) {
        put!(out, r#","outcome":"denied","error":{{"code":"{}"}}"#, random.pick(DENIALS));
    } else if verb < READING_VERBS {
        out.push_str(r#","outcome":"allowed","response":null"#);
    } else {
        put!(out, r#","outcome":"allowed","response":{{"{name}":"#);
        write_parameters(out, !action, random);
        out.push('}');
    }
    out.push('}');
    Stream { service, level: None, namespace: None, host, pod: None }
}

fn write_actor(out: &mut String, random: &mut Random) {
    let actor = random.rank(ACTORS);
    let account = 410_000_000_000 + actor % 40 * 7_919_113;
    put!(out, r#""actor":{{"account":"{account}","#);
    if actor.is_multiple_of(3) {
        put!(out, r#""type":"user","name":"person-{actor}","session":{{"mfa":{}}}}}"#, !random.one_in(20));
    } else {
        put!(out, r#""type":"role","name":"robot-{actor}","session":{{"issuer":"pipeline-{}"}}}}"#, actor % 17);
    }
}

/// Appends an object. The number of the action decides which parameters it can have; some of them are optional.
fn write_parameters(out: &mut String, action: u64, random: &mut Random) {
    let mut schema = Random::new(action);
    put!(out, r#"{{"name":"res-{}""#, random.rank(20_000));
    for (at, parameter) in PARAMETERS.iter().enumerate() {
        let (is_known, is_optional) = (schema.one_in(5), schema.one_in(2));
        if !is_known || is_optional && random.one_in(2) {
            continue;
        }
        put!(out, r#","{parameter}":"#);
        match at % 6 {
            0 => put!(out, "{}", random.long_tailed(64)),
            1 => put!(out, r#""{}""#, random.pick(CHOICES)),
            2 => put!(out, "{}", random.one_in(3)),
            3 => put!(out, r#""{:08x}""#, Random::new(random.rank(100_000)).draw() >> 32),
            4 => put!(out, r#"[{{"key":"team","value":"t{}"}}]"#, random.rank(60)),
            _ if random.one_in(4) => out.push_str(r#""unlimited""#),
            _ => put!(out, r#"{{"min":{},"max":{}}}"#, random.rank(10), 10 + random.rank(500)),
        }
    }
    out.push('}');
}

const ACTORS: u64 = 3_000;
/// Average number of events between two that were denied.
const DENIALS_APART: u64 = 60;
/// Number of verbs at the start of [`VERBS`] that change nothing.
const READING_VERBS: u64 = 2;
const VERBS: &[&str] = &["get", "list", "update", "create", "delete", "tag"];
/// Services and their resources.
const RESOURCES: &[(&str, &str)] = &[
    ("storage", "object"),
    ("identity", "token"),
    ("compute", "instance"),
    ("secrets", "key"),
    ("storage", "bucket"),
    ("database", "table"),
    ("compute", "volume"),
    ("identity", "role"),
    ("network", "firewall"),
    ("secrets", "secret"),
    ("compute", "function"),
    ("database", "snapshot"),
    ("network", "balancer"),
    ("identity", "policy"),
    ("compute", "image"),
    ("network", "subnet"),
    ("database", "replica"),
    ("secrets", "certificate"),
    ("network", "zone"),
    ("storage", "archive"),
];
/// The position decides the type: number, choice, boolean, id, array of objects, and object or text.
const PARAMETERS: &[&str] = &[
    "size",
    "tier",
    "encrypted",
    "owner",
    "labels",
    "quota",
    "count",
    "mode",
    "public",
    "parent",
    "filters",
    "scale",
    "ttl",
    "class",
    "force",
    "version",
    "grants",
    "ports",
    "timeout",
    "state",
    "versioned",
    "source",
    "rules",
    "window",
];
const CHOICES: &[&str] = &["standard", "default", "premium", "shared", "cold", "dedicated", "legacy"];
const DENIALS: &[&str] = &["AccessDenied", "Throttled", "TokenExpired", "QuotaExceeded", "PolicyConflict"];
const AGENTS: &[&str] = &[
    "cloud-sdk-go/1.44.2 (go1.23; linux; amd64)",
    "terraform/1.9.5 provider/5.61.0",
    "cloud-cli/2.17.9 Python/3.12.4 Darwin/24.1.0",
    "console",
    "cloud-sdk-java/2.25.1 Linux/6.1 OpenJDK/21",
];
