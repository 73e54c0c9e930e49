//! Limits for a single request. All are settings. Where Loki 3 has the same limit, its default is used, except
//! that lines and metadata have space for the prompts of language models.

use std::time::Duration;

use logmesh_base::batch::BATCH_BYTES_MAX;
use thiserror::Error;

use crate::body::BodyError;
use crate::labels::SERVICE_NAME;
use crate::level::ENTRY_BYTES_MAX;

/// The limits for a single request. Times are relative to the time of the request.
///
/// Unless stated otherwise, a record beyond a limit is adapted or rejected, and the rest of its request is accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Maximum bytes of a line. Corresponds to Loki's `max_line_size`.
    pub line_bytes_max: usize,
    /// Maximum labels of a stream. Corresponds to Loki's `max_label_names_per_series`.
    pub label_names_max: usize,
    /// Maximum bytes of a label name. Corresponds to Loki's `max_label_name_length`.
    pub label_name_bytes_max: usize,
    /// Maximum bytes of a label value. Corresponds to Loki's `max_label_value_length`.
    pub label_value_bytes_max: usize,
    /// Maximum total bytes of the names and values in a record's metadata. Corresponds to Loki's
    /// `max_structured_metadata_size`.
    pub metadata_bytes_max: usize,
    /// Maximum metadata entries of a record. Corresponds to Loki's `max_structured_metadata_entries_count`.
    pub metadata_entries_max: usize,
    /// Whether to add the metadata entry `detected_level` to records. Corresponds to Loki's `discover_log_levels`.
    pub detect_levels: bool,
    /// The labels that may contain the name of a stream's service, in order of preference. A stream without
    /// `service_name` gets the value of the first of these labels that it has, or `unknown_service`. An empty list
    /// disables this. Corresponds to Loki's `discover_service_name`.
    pub discover_service_name: Vec<String>,
    /// Maximum time by which a timestamp may be in the future. Corresponds to Loki's `creation_grace_period`.
    pub future_max: Duration,
    /// Maximum age of a record. Corresponds to Loki's `reject_old_samples_max_age`.
    pub past_max: Duration,
    /// Maximum bytes of a decompressed body. Larger bodies are rejected. Corresponds to Loki's `max_decompressed_size`.
    pub body_bytes_max: usize,
    /// Maximum bytes of a chunk of encoded records, unless a single record is larger. The default is a guess. It is
    /// small compared with a batch (8 MiB), so little of a batch remains unused.
    pub chunk_bytes_max: usize,
    /// Maximum total bytes of a request's chunks. Larger requests are rejected. Chunks can be much larger than the
    /// body, because attributes are copied to each record and labels to each chunk. The default is a guess; plain log
    /// lines never reach it.
    pub chunks_bytes_max: usize,
    /// Maximum streams of a request, including invalid ones. The default is a guess: a hundred times what log shippers
    /// send.
    pub streams_max: usize,
    /// Maximum windows (hours of record time) of a request. The default is a guess. It exceeds the 169 windows that the
    /// default `past_max` covers.
    pub windows_max: usize,
    /// Whether lines and metadata beyond their limits stay whole until [`Accepted::fit`](crate::Accepted::fit), so that rules
    /// can see them. It is no setting.
    pub keeps_whole: bool,
}

impl Limits {
    /// Checks that no limit is zero and that the largest possible record fits into a batch.
    pub fn check(&self) -> Result<(), LimitsError> {
        let bounds = [
            ("limits.line_bytes_max", self.line_bytes_max),
            ("limits.label_names_max", self.label_names_max),
            ("limits.label_name_bytes_max", self.label_name_bytes_max),
            ("limits.label_value_bytes_max", self.label_value_bytes_max),
            ("limits.body_bytes_max", self.body_bytes_max),
            ("limits.chunk_bytes_max", self.chunk_bytes_max),
            ("limits.chunks_bytes_max", self.chunks_bytes_max),
            ("limits.streams_max", self.streams_max),
            ("limits.windows_max", self.windows_max),
        ];
        if let Some((name, _)) = bounds.iter().find(|(_, bound)| *bound == 0) {
            return Err(LimitsError::Zero(name));
        }
        if self.chunk_bytes_max > BATCH_BYTES_MAX / 2 {
            return Err(LimitsError::Chunk(self.chunk_bytes_max));
        }
        let record = self.least().record_bytes_max();
        if record > BATCH_BYTES_MAX / 2 { Err(LimitsError::Record(record)) } else { Ok(()) }
    }

    /// Returns the limits with Loki's defaults in place of the greater ones for lines and metadata. These yield to other
    /// settings, so that the configurations of earlier releases stay valid.
    pub fn least(&self) -> Self {
        let least = |bytes, default, least| if bytes == default { least } else { bytes };
        Self {
            line_bytes_max: least(self.line_bytes_max, LINE_BYTES, 256 << 10),
            metadata_bytes_max: least(self.metadata_bytes_max, METADATA_BYTES, 64 << 10),
            ..self.clone()
        }
    }

    /// Lowers the defaults for metadata and then for lines as far as a record needs to fit into a batch.
    pub fn within_batch(mut self) -> Self {
        let excess = |limits: &Self| limits.record_bytes_max().saturating_sub(BATCH_BYTES_MAX / 2);
        if excess(&self) > 0 {
            let least = self.least();
            self.metadata_bytes_max =
                self.metadata_bytes_max.saturating_sub(excess(&self)).max(least.metadata_bytes_max);
            self.line_bytes_max = self.line_bytes_max.saturating_sub(excess(&self)).max(least.line_bytes_max);
        }
        self
    }

    /// Checks the total bytes of a request's chunks.
    #[inline]
    pub fn check_chunks(&self, bytes: usize) -> Result<(), BodyError> {
        if bytes <= self.chunks_bytes_max {
            return Ok(());
        }
        Err(BodyError::TooLarge {
            what: "decoded records",
            limit: self.chunks_bytes_max,
            setting: "limits.chunks_bytes_max",
        })
    }

    /// Returns the maximum bytes of a chunk with a single record.
    fn record_bytes_max(&self) -> usize {
        let label = self.label_name_bytes_max.saturating_add(self.label_value_bytes_max).saturating_add(LENGTHS_BYTES);
        // One more label than a client may send: `service_name`.
        let labels = label.saturating_mul(self.label_names_max.saturating_add(1)).saturating_add(SERVICE_NAME.len());
        let metadata = self.metadata_entries_max.saturating_mul(LENGTHS_BYTES).saturating_add(self.metadata_bytes_max);
        self.line_bytes_max.saturating_add(labels).saturating_add(metadata).saturating_add(ENTRY_BYTES_MAX)
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            line_bytes_max: LINE_BYTES,
            label_names_max: 15,
            label_name_bytes_max: 1024,
            label_value_bytes_max: 2048,
            metadata_bytes_max: METADATA_BYTES,
            metadata_entries_max: 128,
            detect_levels: true,
            discover_service_name: SERVICE_LABELS.map(str::to_owned).to_vec(),
            future_max: Duration::from_secs(10 * 60),
            past_max: Duration::from_secs(7 * 86_400),
            body_bytes_max: 100 << 20,
            chunk_bytes_max: 1 << 20,
            chunks_bytes_max: 128 << 20,
            streams_max: 10_000,
            windows_max: 256,
            keeps_whole: false,
        }
    }
}

/// Why a combination of limits is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum LimitsError {
    /// A limit is zero, so no record could be accepted.
    #[error("{0} is 0, so no record could be accepted; set it to at least 1")]
    Zero(&'static str),
    /// Chunks would not fit into a batch.
    #[error("limits.chunk_bytes_max is {0}, but must be at most half a batch ({max} bytes)", max = BATCH_BYTES_MAX / 2)]
    Chunk(usize),
    /// A record would not fit into a batch.
    #[error(
        "a record could have {0} bytes (limits.line_bytes_max, limits.metadata_bytes_max and all labels together); lower \
         these limits until it has at most half a batch ({max} bytes)",
        max = BATCH_BYTES_MAX / 2
    )]
    Record(usize),
}

/// Default maximum size of a line.
const LINE_BYTES: usize = 1 << 20;
/// Default maximum size of the metadata of a record. A value of 1 MiB fits next to others.
const METADATA_BYTES: usize = 2 << 20;

/// The labels that Loki checks for the name of a service, in this order (Loki documentation, "Understand labels").
const SERVICE_LABELS: [&str; 10] = [
    "service",
    "app",
    "application",
    "name",
    "app_kubernetes_io_name",
    "container",
    "container_name",
    "component",
    "workload",
    "job",
];

/// Bytes to reserve for encoding the length of a name and the length of its value. Each takes at most 3 bytes if the
/// text is below 2 MiB. The other 2 bytes are for the remaining lengths in a record.
const LENGTHS_BYTES: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_valid() {
        assert_eq!(Limits::default().check(), Ok(()));
    }

    #[test]
    fn the_defaults_yield_to_other_settings() {
        let defaults = Limits::default;
        assert_eq!(defaults().within_batch(), defaults());
        for limits in [
            Limits { line_bytes_max: 3900 << 10, ..defaults() },
            Limits { label_value_bytes_max: 64 << 10, label_names_max: 50, ..defaults() },
        ] {
            assert_eq!((limits.check(), limits.within_batch().record_bytes_max()), (Ok(()), BATCH_BYTES_MAX / 2));
        }
    }

    #[test]
    fn invalid_limits_are_reported_by_name() {
        let with = |change: fn(&mut Limits)| {
            let mut limits = Limits::default();
            change(&mut limits);
            limits.check()
        };
        assert_eq!(with(|limits| limits.streams_max = 0), Err(LimitsError::Zero("limits.streams_max")));
        assert_eq!(with(|limits| limits.chunk_bytes_max = 5 << 20), Err(LimitsError::Chunk(5 << 20)));
        assert!(matches!(with(|limits| limits.line_bytes_max = 5 << 20), Err(LimitsError::Record(_))));
        assert!(matches!(with(|limits| limits.label_names_max = usize::MAX), Err(LimitsError::Record(_))));
    }
}
