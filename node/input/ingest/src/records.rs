//! Builds [`Accepted`] from single records, for sources that name the labels of each record separately.

use logmesh_base::time::Timestamp;

use crate::accepted::Accepted;
use crate::body::BodyError;
use crate::collector::{RecordCollector, StreamAt};
use crate::limits::Limits;
use crate::metadata::Metadata;

/// The records of one push. They pass the same limits and rules as those of every other protocol.
pub struct Records<'a> {
    collector: RecordCollector<'a>,
    metadata: Metadata,
}

/// A stream of the [`Records`] that returned it. It must not be used with another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stream(StreamAt);

impl<'a> Records<'a> {
    /// Starts an empty push at the time `now`.
    pub fn new(limits: &'a Limits, now: Timestamp) -> Self {
        Self { collector: RecordCollector::new(limits, now), metadata: Metadata::new(limits) }
    }

    /// Returns the stream with these labels. Empty values count as absent. Invalid names are changed, and labels
    /// beyond the limits become metadata of each record.
    pub fn stream<N: AsRef<str>, V: AsRef<str>>(&mut self, labels: &[(N, V)]) -> Stream {
        let pairs = || labels.iter().map(|(name, value)| (name.as_ref(), value.as_ref()));
        let spelling: Vec<_> = pairs().map(|(name, value)| format!("{}={value:?}", name.escape_debug())).collect();
        let read = || Ok(pairs().map(|(name, value)| (name.into(), value.into())).collect());
        Stream(self.collector.stream_of(format!("{{{}}}", spelling.join(", ")).into_bytes(), read))
    }

    /// Accepts a record, or counts it as rejected. Invalid characters in the names of the metadata become `_`. Fails
    /// only if all records together exceed [`Limits::chunks_bytes_max`].
    pub fn push<N: AsRef<str>, V: AsRef<str>>(
        &mut self,
        stream: Stream,
        timestamp: Timestamp,
        metadata: &[(N, V)],
        line: &str,
    ) -> Result<(), BodyError> {
        self.metadata.clear();
        for (name, value) in metadata {
            self.metadata.put(name.as_ref(), value.as_ref());
        }
        self.collector.push(stream.0, timestamp.as_nanos(), &self.metadata, line)
    }

    /// Returns the encoded records, and the reasons for rejecting others.
    pub fn finish(self) -> Accepted {
        self.collector.finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample::{NOW, plain_limits, rows};

    #[test]
    fn no_record_is_rejected_for_its_labels() {
        let limits = Limits { label_names_max: 2, label_value_bytes_max: 4, ..plain_limits() };
        for (labels, stream, moved) in [
            (&[("app", "web"), ("host", "")][..], r#"{app="web"}"#, None),
            (&[("1", "x")], r#"{key_1="x"}"#, None),
            (
                &[("a", "1"), ("b", "2"), ("namespace", "n")],
                r#"{a="1", logmesh_moved="b", namespace="n"}"#,
                Some(("b", "2")),
            ),
            (&[("a", "12345")], r#"{logmesh_moved="a", service_name="unknown_service"}"#, Some(("a", "12345"))),
        ] {
            let mut records = Records::new(&limits, NOW);
            let at = records.stream(labels);
            assert_eq!(at, records.stream(labels));
            records.push(at, NOW, &[("trace.id", "7")], "kept").unwrap();
            let metadata =
                [("trace_id", "7")].into_iter().chain(moved).map(|(name, value)| (name.into(), value.into()));
            assert_eq!(rows(&records.finish()), [(stream.into(), NOW.as_nanos(), metadata.collect(), "kept".into())]);
        }
    }
}
