//! Changes records that break a limit so that they can be stored, and marks them. No shipper sends a rejected record
//! again.

use std::borrow::Cow;
use std::time::Duration;

use logmesh_base::record::{Labels, metadata_pairs};
use logmesh_base::time::Timestamp;

use super::{RecordCollector, RecordError, Stream, StreamAt};
use crate::accepted::Accepted;
use crate::body::{BodyError, shortened};
use crate::cut::cut;
use crate::labels::{self, LabelError, SERVICE_NAME, UNKNOWN_SERVICE, with_service_name};
use crate::limits::Limits;
use crate::metadata::{Field, Metadata, ORIGINAL_TIMESTAMP, TRUNCATED, make_distinct, sanitised};
use crate::moved;
use crate::wire::text;

/// Selects the records outside the time limits that get the time of their arrival. The others are rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Restamp {
    /// None, because the protocol promises to keep timestamps.
    Never,
    /// Those that a wrong time zone can explain. A greater difference may come from the node's clock, and the sender
    /// is then told to try again.
    NearFuture,
    /// All, because the sender would not learn of a rejection.
    Always,
}

/// The labels of a stream that became metadata, and the first reason for changing its labels.
#[derive(Debug)]
pub(super) struct Moved {
    metadata: Metadata,
    error: LabelError,
}

impl<'a> RecordCollector<'a> {
    /// Sets which records get the time of their arrival.
    pub(crate) fn restamping(self, restamp: Restamp) -> Self {
        let accepted = Accepted { restamps: restamp == Restamp::Always, ..self.accepted };
        Self { restamp, accepted, ..self }
    }

    /// Returns the index of a stream like [`RecordCollector::stream`], but adapts invalid labels. If `read` fails, the
    /// whole spelling becomes metadata.
    pub(crate) fn stream_of(
        &mut self,
        spelling: impl Into<Cow<'a, [u8]>>,
        read: impl Fn() -> Result<Vec<(String, String)>, LabelError>,
    ) -> StreamAt {
        self.stream_within(spelling, self.limits, read, |labels| labels)
    }

    /// Like [`RecordCollector::stream_of`], with other limits. `finish` can add labels that count for none of them.
    pub(crate) fn stream_within(
        &mut self,
        spelling: impl Into<Cow<'a, [u8]>>,
        limits: &Limits,
        read: impl Fn() -> Result<Vec<(String, String)>, LabelError>,
        finish: impl FnOnce(Labels) -> Labels,
    ) -> StreamAt {
        let spelling = spelling.into();
        if let Some(at) = self.seen.get(&spelling) {
            return *at;
        }
        let mut moved = None;
        let at = self.stream(spelling.clone(), || {
            Ok(finish(read().and_then(|pairs| labels::check(pairs, limits)).unwrap_or_else(|error| {
                let mut metadata = Metadata::new(limits);
                let pairs = read().inspect_err(|_| metadata.put("labels", &text(&spelling)));
                let labels = fit_labels(pairs.as_deref().unwrap_or_default(), limits, &mut metadata);
                let metadata = metadata.fitted();
                let labels = match pairs.is_ok() && metadata.excess().is_none() {
                    true => moved::mark(&labels, metadata_pairs(metadata.bytes()).into_iter().map(|(name, _)| name)),
                    false => moved::mark(&labels, [moved::ANY]),
                };
                moved = Some(Moved { metadata, error });
                labels
            })))
        });
        self.moved.extend(moved.map(|moved| (at, moved)));
        at
    }

    /// Returns whether a record can be stored as it is.
    #[inline]
    pub(super) fn is_plain(&self, stream: StreamAt, timestamp: i64, metadata: &Metadata, line: &str) -> bool {
        metadata.is_plain()
            && !self.may_clash(stream, metadata)
            && line.len() <= self.limits.line_bytes_max
            && (self.oldest..=self.newest).contains(&timestamp)
            && (self.moved.is_empty() || !self.moved.contains_key(&stream))
    }

    /// Returns whether queries might give an entry of the metadata a name that is in use.
    #[inline]
    fn may_clash(&self, stream: StreamAt, metadata: &Metadata) -> bool {
        metadata.has_suffix() || matches!(self.streams[stream.0], Stream::Good { has_suffix: true, .. })
    }

    #[cold]
    pub(super) fn push_adapted(
        &mut self,
        stream: StreamAt,
        mut timestamp: i64,
        metadata: &Metadata,
        line: &str,
    ) -> Result<(), BodyError> {
        let untimely = self.check_time(timestamp);
        if untimely.is_some() && !self.restamps(timestamp) {
            // This rejects the record, so adapting it would be wasted.
            return self.write(stream, timestamp, metadata, line);
        }
        let mut metadata = metadata.clone();
        if let Some(moved) = self.moved.get(&stream) {
            metadata.put_shared(&moved.metadata, |_| moved::PREFIX);
        }
        metadata = metadata.fitted();
        let max = self.limits.line_bytes_max;
        let mut errors: Vec<RecordError> = metadata.excess().cloned().into_iter().collect();
        errors.extend((line.len() > max).then_some(RecordError::LineBytes { bytes: line.len(), max }));
        if !errors.is_empty() {
            metadata = metadata.marked(TRUNCATED);
        }
        if untimely.is_some() {
            let sent = jiff::Timestamp::from_nanosecond(timestamp.into()).unwrap_or_default();
            metadata = metadata.marked((ORIGINAL_TIMESTAMP, &sent.to_string()));
            timestamp = self.time_of_arrival();
        }
        if self.may_clash(stream, &metadata)
            && let Stream::Good { labels, .. } = &self.streams[stream.0]
        {
            metadata = metadata.beside(&Labels::from_bytes(labels).unwrap_or_default());
        }
        let stored_before = self.accepted.record_count;
        self.write(stream, timestamp, &metadata, &cut(line, if self.limits.keeps_whole { usize::MAX } else { max }))?;
        if self.accepted.record_count > stored_before {
            self.count_adapted(stream, &errors, untimely.as_ref());
        }
        Ok(())
    }

    /// Returns the current time plus one nanosecond for each earlier record, which keeps their order.
    pub(crate) fn time_of_arrival(&self) -> i64 {
        self.first_arrival.unwrap_or(self.now.as_nanos().saturating_add_unsigned(self.accepted.record_count))
    }

    /// Sets the time at which the next record has first arrived, or `None` if that is now.
    pub(crate) fn set_first_arrival(&mut self, nanos: Option<i64>) {
        self.first_arrival = nanos;
    }

    fn restamps(&self, timestamp: i64) -> bool {
        match self.restamp {
            Restamp::Never => false,
            Restamp::NearFuture => {
                (self.now..=self.now.saturating_add(NEAR_FUTURE)).contains(&Timestamp::from_nanos(timestamp))
            }
            Restamp::Always => true,
        }
    }

    fn count_adapted(&mut self, stream: StreamAt, cuts: &[RecordError], untimely: Option<&RecordError>) {
        let (adapted, limits) = (&mut self.accepted.adapted, &mut self.accepted.rejected.limits);
        let moved = self.moved.get(&stream);
        adapted.count += u64::from(moved.is_some() || !cuts.is_empty() || untimely.is_some());
        adapted.cut += u64::from(!cuts.is_empty());
        adapted.cut_by.extend(cuts.iter().filter_map(RecordError::limit));
        if let Some(Moved { error, .. }) = moved {
            adapted.explain(error.limit(), || format!("in a stream, {}", shortened(&error.to_string())));
            limits.extend(error.limit());
        }
        for error in cuts.iter().chain(untimely) {
            adapted.explain(error.limit(), || error.to_string());
            limits.extend(error.limit());
        }
    }
}

/// Returns valid labels for any pairs. Names are changed like those of metadata. Labels that are too long or too many
/// are added to `moved`. The order of the pairs does not matter.
fn fit_labels(pairs: &[(String, String)], limits: &Limits, moved: &mut Metadata) -> Labels {
    let present = pairs.iter().filter(|(_, value)| !value.is_empty());
    let mut fields: Vec<Field<'_>> = present
        .map(|(sent_as, value)| Field { name: sanitised(sent_as).into(), sent_as, is_own: false, value: value.into() })
        .collect();
    make_distinct(&mut fields);
    let preferred = || PREFERRED_LABELS.into_iter().chain(limits.discover_service_name.iter().map(String::as_str));
    fields.sort_by_cached_key(|Field { name, .. }| {
        (preferred().position(|other| other == name).unwrap_or(usize::MAX), name.to_string())
    });
    let mut kept = Vec::new();
    for Field { name, value, .. } in fields {
        let is_short = name.len() <= limits.label_name_bytes_max && value.len() <= limits.label_value_bytes_max;
        if is_short && kept.len() < limits.label_names_max {
            kept.push((name.into_owned(), value.into_owned()));
        } else {
            moved.put(&name, &value);
        }
    }
    if kept.is_empty() {
        kept.push((SERVICE_NAME.to_owned(), UNKNOWN_SERVICE.to_owned()));
    }
    with_service_name(Labels::new(kept), limits)
}

/// The labels that a stream with too many keeps first, because queries usually select by them.
const PREFERRED_LABELS: [&str; 8] = [SERVICE_NAME, "job", "app", "namespace", "host", "pod", "container", "level"];
/// Maximum distance of a time that [`Restamp::NearFuture`] replaces. Time zones differ by up to 26 hours.
const NEAR_FUTURE: Duration = Duration::from_secs(26 * 3600);
