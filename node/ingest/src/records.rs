//! Builds [`Accepted`] from single records, for sources that name the labels of each record separately.

use logmesh_protocol::time::Timestamp;

use crate::accepted::Accepted;
use crate::body::BodyError;
use crate::collector::{RecordCollector, StreamAt};
use crate::labels;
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

    /// Returns the stream with these labels. Empty values count as absent. If the labels are invalid, all records of
    /// the stream are rejected with the reason.
    pub fn stream<N: AsRef<str>, V: AsRef<str>>(&mut self, labels: &[(N, V)]) -> Stream {
        let pairs = || labels.iter().map(|(name, value)| (name.as_ref(), value.as_ref()));
        let spelling: Vec<_> = pairs().map(|(name, value)| format!("{}={value:?}", name.escape_debug())).collect();
        let limits = self.collector.limits();
        let read = || labels::check(pairs().map(|(name, value)| (name.into(), value.into())).collect(), limits);
        Stream(self.collector.stream(format!("{{{}}}", spelling.join(", ")).into_bytes(), read))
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
    fn records_with_invalid_labels_are_rejected_and_the_others_kept() {
        let limits = plain_limits();
        let mut records = Records::new(&limits, NOW);
        let (good, bad) = (records.stream(&[("app", "web"), ("host", "")]), records.stream(&[("1", "x")]));
        assert_eq!(good, records.stream(&[("app", "web"), ("host", "")]));
        records.push(good, NOW, &[("trace.id", "7")], "kept").unwrap();
        records.push(bad, NOW, &[("trace.id", "8")], "rejected").unwrap();
        let accepted = records.finish();
        let metadata = vec![("trace_id".into(), "7".into())];
        assert_eq!(rows(&accepted), [(r#"{app="web"}"#.into(), NOW.as_nanos(), metadata, "kept".into())]);
        assert!(accepted.rejected.first[0].starts_with(r#"stream {1="x"}: "1" is not a label name"#));
    }
}
