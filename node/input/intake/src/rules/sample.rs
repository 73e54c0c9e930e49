//! Decides which records a sample keeps, and marks them with its rate.
//!
//! The decision is a hash of the record's trace, or else of its time and line. It depends on neither the node, the rule nor
//! the labels, which a member changes for a forwarder. Nodes must agree on it, so it must never change.

use std::borrow::Cow;
use std::sync::LazyLock;

use logmesh_protocol::record::{Labels, SAMPLE_RATE, metadata_pairs, put_metadata};
use logmesh_protocol::varint::take_bytes;
use regex::Regex;

use super::Content;

/// Returns whether a sample of one in `one_in` has this record. A smaller sample is a part of each larger one.
pub(super) fn keeps(one_in: u32, labels: &Labels, content: &Content<'_>) -> bool {
    let mut hasher = blake3::Hasher::new();
    match id_of(labels, content) {
        Some(id) => hasher.update(id.as_bytes()),
        None => hasher.update(&content.timestamp.as_nanos().to_le_bytes()).update(content.line.as_bytes()),
    };
    let hash = *hasher.finalize().as_bytes().first_chunk().expect("a hash has 32 bytes");
    u64::from_le_bytes(hash) <= u64::MAX / u64::from(one_in)
}

/// Adds the rate to metadata. It comes first, because a member expects the detected level of a forwarder last.
pub(super) fn put_rate(metadata: &mut Cow<'_, [u8]>, one_in: u32) {
    let mut marked = Vec::new();
    put_metadata(&mut marked, SAMPLE_RATE, &one_in.to_string());
    marked.extend_from_slice(metadata);
    *metadata = marked.into();
}

/// Removes the rate from metadata, and returns it.
pub(super) fn take_rate(metadata: &mut Cow<'_, [u8]>) -> Option<u32> {
    let mut rest = &metadata[..];
    loop {
        let start = metadata.len() - rest.len();
        let (name, value) = (take_bytes(&mut rest).ok()?, take_bytes(&mut rest).ok()?);
        if name == SAMPLE_RATE.as_bytes() {
            let one_in = str::from_utf8(value).ok()?.parse().ok().filter(|rate| (2..=ONE_IN_MAX).contains(rate))?;
            *metadata = [&metadata[..start], rest].concat().into();
            return Some(one_in);
        }
    }
}

/// Returns the id of the record's trace, or else that of its request.
fn id_of(labels: &Labels, Content { metadata, line, .. }: &Content<'_>) -> Option<String> {
    let mut pairs = metadata_pairs(metadata);
    // Senders can change the order of metadata when they repeat a push.
    pairs.sort_unstable();
    KINDS.iter().find_map(|Kind { name, in_line }| {
        let named = pairs.iter().copied().chain(labels.iter()).filter(|(other, _)| name.is_match(other));
        let written = in_line.iter().flat_map(|regex| regex.captures_iter(line));
        named
            .map(|(_, value)| value)
            .chain(written.filter_map(|found| Some(found.get(1)?.as_str())))
            .find_map(canonical)
    })
}

/// Returns one spelling for all forms of an id, or `None` for a placeholder such as `null` or zeros.
fn canonical(written: &str) -> Option<String> {
    let is_parent = written.len() == TRACEPARENT_BYTES && written.get(2..3) == Some("-");
    let id = written.split('-').nth(1).filter(|id| is_parent && id.len() == 32).unwrap_or(written);
    let id = id.replace('-', "").trim_start_matches('0').to_ascii_lowercase();
    (id.len() >= LETTERS_MIN || id.contains(|letter: char| letter.is_ascii_digit())).then_some(id)
}

/// The places in which records have one kind of id.
struct Kind {
    /// Matches the name of a label or of metadata.
    name: Regex,
    /// The first group of each is the id.
    in_line: Vec<Regex>,
}

static KINDS: LazyLock<[Kind; 2]> = LazyLock::new(|| {
    let compile = |regex: &str| Regex::new(&format!("(?i-u){regex}")).expect("the expression is a constant");
    let kind = |name: &str, unnamed: Option<&str>| {
        let named = format!(r#"(?:{name})[\\"']*\s*[:=]\s*[\\"'\[]*([\w-]+)"#);
        Kind {
            name: compile(&format!("(?:{name})$")),
            in_line: [named.as_str()].into_iter().chain(unnamed).map(compile).collect(),
        }
    };
    // Spring writes the ids of the trace and the span without names.
    let spring = r"[\[,]([0-9a-f]{32}|[0-9a-f]{16})[,-][0-9a-f]{16}[\],]";
    [
        kind(r#"trace(?:[_. -]?id|parent|"\s*:\s*\{\s*"id)"#, Some(spring)),
        kind(r"(?:request|req|correlation)[_. -]?id", None),
    ]
});

/// Maximum records for which a kept one stands.
pub(super) const ONE_IN_MAX: u32 = 1_000_000;
/// The length of the header `traceparent` (W3C Trace Context, section 3.2).
const TRACEPARENT_BYTES: usize = 55;
/// Minimum length of an id without digits. Shorter ones are words such as `undefined`.
const LETTERS_MIN: usize = 16;

#[cfg(test)]
mod tests {
    use logmesh_protocol::time::Timestamp;

    use super::*;

    const ID: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

    fn content<'a>(pairs: &[(&str, &str)], line: &'a str) -> Content<'a> {
        let mut metadata = Vec::new();
        pairs.iter().for_each(|(name, value)| put_metadata(&mut metadata, name, value));
        Content { timestamp: Timestamp::from_nanos(1), metadata: metadata.into(), line: line.into() }
    }

    #[test]
    fn all_spellings_of_a_trace_give_one_id() {
        let id =
            |pairs: &[(&str, &str)], line: &str| id_of(&Labels::default(), &content(pairs, &line.replace("ID", ID)));
        for line in [
            "request_id=7 trace_id=ID.",
            r#"{"traceId": "ID"}"#,
            r#"{"trace":{"id":"ID"}}"#,
            r#"{"log":"{\"trace.id\":\"ID\"}"}"#,
            "traceparent: 00-ID-53995c3f42cd8ad8-01",
            "INFO [stock,ID,00f067aa0ba902b7] reserved",
            "INFO 1 --- [main] [ID-00f067aa0ba902b7] reserved",
            "TraceId=4BF92F35-77B3-4DA6-A3CE-929D0E0E4736",
            "trace_id=null X-B3-TraceId: [ID]",
        ] {
            assert_eq!(id(&[], line).as_deref(), Some(ID), "{line}");
        }
        assert_eq!(id(&[("request_id", "7"), ("trace_id", ID)], "trace_id=8").as_deref(), Some(ID));
        assert_eq!(id(&[("trace_id", "0000")], "reqId=7").as_deref(), Some("7"));
        assert_eq!(id(&[], "trace_id=undefined request_id=- stacktrace: 7"), None);
    }

    #[test]
    fn a_sample_has_its_share_and_lies_within_a_larger_one() {
        let kept = |one_in| {
            let is_kept = |at: &u32| keeps(one_in, &Labels::default(), &content(&[], &format!("trace_id={at}")));
            Vec::from_iter((1..=20_000).filter(is_kept))
        };
        let (tenth, hundredth) = (kept(10), kept(100));
        assert!((1850..2150).contains(&tenth.len()) && (150..250).contains(&hundredth.len()));
        assert!(hundredth.iter().all(|at| tenth.contains(at)));
        assert_eq!(tenth[..4], [14, 20, 34, 44], "nodes of all releases must keep the same traces");
    }

    #[test]
    fn the_rate_is_found_at_any_place() {
        for (value, rate) in [("10", Some(10)), ("1", None), ("secret", None)] {
            let mut metadata = content(&[("a", "b"), (SAMPLE_RATE, value), ("c", "d")], "").metadata;
            assert_eq!(take_rate(&mut metadata), rate);
            assert_eq!(metadata_pairs(&metadata).len(), if rate.is_some() { 2 } else { 3 });
        }
    }
}
