//! Shared by the tests of all decoders: request types, and functions that decode chunks.

use std::io::Write;
use std::net::{IpAddr, Ipv4Addr};

use logmesh_base::record::{Chunk, Labels};
use logmesh_base::segment::Window;
use logmesh_base::time::Timestamp;

use crate::level::DETECTED_LEVEL;
use crate::{Accepted, Limits};

/// A decoded record: labels as a selector, timestamp in nanoseconds, metadata, line.
pub(crate) type Row = (String, i64, Vec<(String, String)>, String);

pub(crate) const NOW: Timestamp = Timestamp::from_nanos(1_700_000_000_000_000_000);
pub(crate) const SENDER: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1));

pub(crate) fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

/// Returns the default limits, but without adding `service_name`.
pub(crate) fn plain_limits() -> Limits {
    Limits { discover_service_name: Vec::new(), ..Limits::default() }
}

/// Decodes all chunks in the order of the groups and checks the counts. Omits the detected levels; see [`levels`].
pub(crate) fn rows(accepted: &Accepted) -> Vec<Row> {
    let mut rows = rows_with_levels(accepted);
    rows.iter_mut().for_each(|row| row.2.retain(|(name, _)| name != DETECTED_LEVEL));
    rows
}

/// Returns the detected level of each record, in the order of [`rows`].
pub(crate) fn levels(accepted: &Accepted) -> Vec<Option<String>> {
    let level = |row: Row| row.2.into_iter().find(|(name, _)| name == DETECTED_LEVEL).map(|(_, value)| value);
    rows_with_levels(accepted).into_iter().map(level).collect()
}

/// Decodes all chunks like [`rows`], with all their metadata.
pub(crate) fn rows_with_levels(accepted: &Accepted) -> Vec<Row> {
    let mut rows = Vec::new();
    for group in &accepted.groups {
        let before = rows.len();
        for chunk in &group.chunks {
            let chunk = Chunk::decode(chunk).unwrap();
            for record in chunk.records() {
                let record = record.unwrap();
                assert_eq!(Window::of(record.timestamp), group.window);
                let labels = Labels::from_bytes(chunk.streams[record.stream as usize]).unwrap().to_string();
                let metadata = record.metadata().into_iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
                let line = String::from_utf8(record.line.to_vec()).unwrap();
                rows.push((labels, record.timestamp.as_nanos(), metadata.collect(), line));
            }
        }
        assert_eq!((rows.len() - before) as u64, group.record_count);
        assert!(group.record_count > 0, "an empty group");
    }
    assert!(accepted.groups.windows(2).all(|pair| pair[0].window < pair[1].window));
    assert_eq!(rows.len() as u64, accepted.record_count);
    assert_eq!(rows.iter().map(|row| row.3.len() as u64).sum::<u64>(), accepted.lines_bytes);
    rows
}

/// Changes one byte of `body` and may truncate it, to simulate a faulty client or network.
pub(crate) fn corrupt(body: &[u8], (at, byte): (usize, u8), cut: usize) -> Vec<u8> {
    let mut body = body.to_vec();
    if !body.is_empty() {
        let at = at % body.len();
        body[at] = byte;
        // Truncate only half of the bodies, because truncation can remove the changed byte.
        if cut.is_multiple_of(2) {
            body.truncate(cut % (body.len() + 1));
        }
    }
    body
}

/// The types of `logproto.PushRequest`, encoded by `prost` independently of the decoder.
pub(crate) mod logproto {
    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct PushRequest {
        #[prost(message, repeated, tag = "1")]
        pub(crate) streams: Vec<Stream>,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct Stream {
        #[prost(string, tag = "1")]
        pub(crate) labels: String,
        #[prost(message, repeated, tag = "2")]
        pub(crate) entries: Vec<Entry>,
        #[prost(uint64, tag = "3")]
        pub(crate) hash: u64,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct Entry {
        #[prost(message, optional, tag = "1")]
        pub(crate) timestamp: Option<Time>,
        #[prost(string, tag = "2")]
        pub(crate) line: String,
        #[prost(message, repeated, tag = "3")]
        pub(crate) structured_metadata: Vec<Pair>,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct Time {
        #[prost(int64, tag = "1")]
        pub(crate) seconds: i64,
        #[prost(int32, tag = "2")]
        pub(crate) nanos: i32,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct Pair {
        #[prost(string, tag = "1")]
        pub(crate) name: String,
        #[prost(string, tag = "2")]
        pub(crate) value: String,
    }
}
