//! Encodes lines as requests that every node accepts.

use std::collections::BTreeSet;

use logmesh_ingest::table::Row;

use super::super::loki_push::{self, StreamBody};

/// Lines that are sent together.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Request {
    /// The body.
    pub(super) body: Vec<u8>,
    /// The number of lines.
    pub(super) lines: u64,
    /// The bytes of the lines.
    pub(super) bytes: u64,
}

/// Encodes the lines as requests, in order. The lines of one request have times in at most [`HOURS_MAX`] different
/// hours.
pub(super) fn requests(labels: &[(String, String)], lines: &[&[u8]], rows: &[Row<'_>], times: &[i64]) -> Vec<Request> {
    let mut requests = Vec::new();
    let (mut stream, mut open, mut hours) = (StreamBody::new(labels), Request::default(), BTreeSet::new());
    for ((line, row), nanos) in lines.iter().zip(rows).zip(times) {
        hours.insert(nanos.div_euclid(HOUR_NANOS));
        if hours.len() > HOURS_MAX {
            requests.push(Request { body: loki_push::body([&stream]), ..std::mem::take(&mut open) });
            stream = StreamBody::new(labels);
            hours = BTreeSet::from([nanos.div_euclid(HOUR_NANOS)]);
        }
        stream.add_with(*nanos, line, row.fields.iter().map(|(name, value)| (*name, &**value)));
        open.lines += 1;
        open.bytes += line.len() as u64;
    }
    if open.lines > 0 {
        requests.push(Request { body: loki_push::body([&stream]), ..open });
    }
    requests
}

/// Maximum number of different hours in the times of one request. Nodes accept 1,024 by default (`limits.windows_max`).
const HOURS_MAX: usize = 200;
const HOUR_NANOS: i64 = 3_600_000_000_000;

#[cfg(test)]
mod tests {
    use logmesh_ingest::{Limits, loki_push};
    use logmesh_protocol::time::Timestamp;

    use super::*;

    #[test]
    fn a_node_reads_what_is_written() {
        let labels = [("app".to_owned(), "a \"b\" \\ ü\n".to_owned()), ("x".to_owned(), "1".to_owned())];
        let lines: Vec<Vec<u8>> = (0..300).map(|number| format!("line {number}").into_bytes()).collect();
        let lines: Vec<&[u8]> = lines.iter().map(Vec::as_slice).collect();
        let times: Vec<i64> = (1..=300).map(|hour| hour * HOUR_NANOS + 1).collect();
        let requests = requests(&labels, &lines, &Vec::from_iter(lines.iter().map(|_| Row::default())), &times);
        assert_eq!(requests.iter().map(|request| request.lines).collect::<Vec<_>>(), [200, 100]);
        let now = Timestamp::from_nanos(301 * HOUR_NANOS);
        let limits = Limits { past_max: std::time::Duration::from_secs(400 * 3600), ..Limits::default() };
        for request in requests {
            let accepted = loki_push::decode_protobuf(&request.body, &limits, now).unwrap();
            assert_eq!((accepted.record_count, accepted.lines_bytes), (request.lines, request.bytes));
            assert!(accepted.rejected.is_empty(), "{}", accepted.rejected);
        }
    }
}
