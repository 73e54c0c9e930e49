//! The events of a batch system: long JSON lines with spaces in their keys, arrays of objects and hundreds of fields.

use super::super::clock::Time;
use super::super::random::Random;
use super::super::stream::Stream;
use super::super::words::{NOUNS, put};

pub(crate) fn write(out: &mut String, time: Time<'_>, random: &mut Random, host: u16) -> Stream {
    let (event, settings) = match random.below(1_000) {
        0 => ("EnvironmentUpdate", NOUNS.len() * MEASURES.len() * 3),
        1..20 => ("JobStart", NOUNS.len() * MEASURES.len()),
        20..500 => ("TaskStart", 0),
        _ => ("TaskEnd", 0),
    };
    put!(out, r#"{{"Event":"{event}","Time":"{}.{:03}Z","Stage ID":{}"#, time.text, time.millis(), random.rank(200));
    if settings > 0 {
        write_list(out, r#","Properties":{"#, settings, "}", |out, at| {
            let (noun, group) = (NOUNS[at % NOUNS.len()], at / NOUNS.len());
            put!(out, r#""batch.{noun}.option{group}":"{}""#, 1 << (at % 11));
        });
    } else {
        let (task, worker) = (random.below(1_000_000), random.below(WORKERS));
        put!(out, r#","Task Info":{{"Task ID":{task},"Host":"worker-{worker}","Failed":{}}}"#, random.one_in(500));
    }
    if event == "TaskEnd" {
        write_metrics(out, random);
    }
    out.push('}');
    Stream { service: "batch", level: None, namespace: None, host, pod: None }
}

/// Appends an array of counters of varying length, and nested metrics of which most are 0.
fn write_metrics(out: &mut String, random: &mut Random) {
    write_list(out, r#","Counters":["#, 5 + random.rank(60) as usize, "]", |out, at| {
        let (noun, update) = (NOUNS[at % NOUNS.len()], random.long_tailed(1_000));
        put!(out, r#"{{"ID":{at},"Name":"rows of {noun}","Update":{update},"Internal":true}}"#);
    });
    put!(out, r#","Task Metrics":{{"Run Time":{}"#, random.long_tailed(800));
    for phase in PHASES {
        write_list(out, &format!(r#","{phase}":{{"#), MEASURES.len(), "}", |out, at| {
            put!(out, r#""{}":{}"#, MEASURES[at], if at < 2 { random.long_tailed(5_000) } else { 0 });
        });
    }
    out.push('}');
}

/// Appends `count` items with commas between them.
fn write_list(out: &mut String, open: &str, count: usize, close: &str, mut item: impl FnMut(&mut String, usize)) {
    out.push_str(open);
    for at in 0..count {
        out.push_str(if at == 0 { "" } else { "," });
        item(out, at);
    }
    out.push_str(close);
}

const WORKERS: u64 = 16;
const PHASES: &[&str] = &["Input", "Shuffle Read", "Shuffle Write", "Sort", "Join", "Output"];
const MEASURES: &[&str] =
    &["Bytes", "Records", "Wait Time", "Blocks", "Remote Bytes", "Spilled Bytes", "Peak Memory", "Retries", "GC Time"];
