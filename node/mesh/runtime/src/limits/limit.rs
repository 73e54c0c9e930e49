//! The table of the limits that a tenant can have: their names, units and meanings.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use logmesh_settings::config::{nearest, parse_duration, parse_size, show_duration, show_size};

macro_rules! limits {
    ($($variant:ident: $name:literal, $unit:ident, $meaning:literal;)*) => {
        /// A limit. If a setting has the same name, the limit replaces it for a tenant.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum Limit {
            $(#[doc = $meaning] #[serde(rename = $name)] $variant,)*
        }

        impl Limit {
            /// All limits.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            fn row(self) -> (&'static str, Unit, &'static str) {
                match self {
                    $(Self::$variant => ($name, Unit::$unit, $meaning),)*
                }
            }
        }
    };
}

limits! {
    ByteRate: "limits.bytes_per_second", Bytes, "pushed bytes per second";
    RecordRate: "limits.records_per_second", Count, "pushed records per second";
    StreamByteRate: "limits.stream_bytes_per_second", Bytes, "pushed bytes per second of one stream";
    StreamRecordRate: "limits.stream_records_per_second", Count, "pushed records per second of one stream";
    Burst: "limits.burst", Millis, "time for which an unused rate is saved up";
    ActiveStreams: "limits.active_streams_max", Count, "streams with a push in the last 30 minutes";
    LabelValues: "limits.label_values_max", Count, "values of one label; further values become metadata";
    LineBytes: "limits.line_bytes_max", Bytes, "size of a line";
    LabelNames: "limits.label_names_max", Count, "labels of a stream";
    LabelNameBytes: "limits.label_name_bytes_max", Bytes, "size of a label name";
    LabelValueBytes: "limits.label_value_bytes_max", Bytes, "size of a label value";
    MetadataBytes: "limits.metadata_bytes_max", Bytes, "size of the metadata of a record";
    MetadataEntries: "limits.metadata_entries_max", Count, "metadata entries of a record";
    Past: "limits.past_max", Millis, "age of a pushed record";
    Future: "limits.future_max", Millis, "time by which a pushed record may be in the future";
    Range: "query.range_max", Millis, "time range of a query";
    Entries: "query.entries_max", Count, "entries in an answer";
    Series: "query.series_max", Count, "series in an answer";
    ScannedBytes: "query.scanned_bytes_max", Bytes, "bytes that a query scans";
    RequestRate: "query.requests_per_second", Count, "queries per second";
    Queries: "query.tenant_concurrency", Count, "queries at the same time";
    Tails: "query.tenant_tails_max", Count, "tails at the same time";
}

#[derive(Clone, Copy)]
enum Unit {
    Count,
    Bytes,
    Millis,
}

impl Limit {
    /// Returns the limit with this name. The part before the dot can be left out.
    pub fn named(typed: &str) -> Result<Self, String> {
        let is_named = |limit: &&Self| limit.name() == typed || limit.name().split('.').next_back() == Some(typed);
        Self::ALL.iter().find(is_named).copied().ok_or_else(|| {
            match nearest(typed, Self::ALL.iter().map(|limit| limit.name())) {
                Some(name) => format!("a tenant has no limit {typed:?}; did you mean {name}?"),
                None => format!("a tenant has no limit {typed:?}; `logmesh limits` lists all"),
            }
        })
    }

    /// Returns the name that operators use.
    pub fn name(self) -> &'static str {
        self.row().0
    }

    /// Tells whether the limit applies to pushes, and not to queries.
    pub fn is_for_pushes(self) -> bool {
        self.name().starts_with("limits.")
    }

    /// Returns the limited quantity in words.
    pub fn meaning(self) -> &'static str {
        self.row().2
    }

    /// Parses a value as a count, bytes or milliseconds. Returns `None` for `none`, which means unlimited.
    pub fn parse(self, text: &str) -> Result<Option<u64>, String> {
        if text == UNLIMITED {
            return Ok(None);
        }
        Ok(Some(match self.row().1 {
            Unit::Count => text.parse().map_err(|_| format!("{text:?} is not a whole number"))?,
            Unit::Bytes => parse_size(text)?,
            Unit::Millis => parse_duration(text)?.as_millis().try_into().unwrap_or(u64::MAX),
        }))
    }

    /// Formats a value as operators write it.
    pub fn show(self, value: Option<u64>) -> String {
        match (value, self.row().1) {
            (None, _) => UNLIMITED.to_owned(),
            (Some(count), Unit::Count) => count.to_string(),
            (Some(bytes), Unit::Bytes) => show_size(bytes),
            (Some(millis), Unit::Millis) => show_duration(Duration::from_millis(millis)),
        }
    }
}

const UNLIMITED: &str = "none";
