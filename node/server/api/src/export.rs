//! Exports: which batches the hours of a range have, and the pages of their rows.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use data_encoding::HEXLOWER;
use logmesh_base::segment::{SegmentId, Window};
use logmesh_base::seq_set::SeqSet;
use logmesh_base::time::{TimeRange, Timestamp};
use serde::{Deserialize, Serialize};

/// The answer of [`EXPORT_PATH`]: what a request may export.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Export {
    /// The tenants.
    pub tenants: Vec<String>,
    /// The selector of the token, if it has one.
    pub selector: Option<String>,
    /// The start of the range, in nanoseconds.
    pub start: i64,
    /// The first time after the range, in nanoseconds.
    pub end: i64,
}

/// The answer of [`HOURS_PATH`].
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Hours {
    /// The hours that have batches, in order.
    pub hours: Vec<Hour>,
    /// The deletions of the tenant that overlap with the range, by their ids. They also concern the hours that have expired.
    pub deletions: BTreeMap<String, DeletedTime>,
    /// The first hour that the answer leaves out, if there are too many.
    pub next: Option<u32>,
    /// Whether no batches are missing.
    pub complete: bool,
    /// Why batches may be missing, and other warnings.
    pub warnings: Vec<String>,
}

/// The time that a deletion covers.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct DeletedTime {
    /// Its start, in nanoseconds.
    pub start: i64,
    /// The first time after it, in nanoseconds.
    pub end: i64,
    /// Whether the deletion was cancelled.
    pub is_cancelled: bool,
}

/// The batches of one hour.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Hour {
    /// The number of the hour since 1970.
    pub hour: u32,
    /// All batches, in portions that are best read together.
    pub portions: Vec<Portion>,
    /// The deletions of the tenant that overlap with the hour.
    pub deletions: Deletions,
}

/// Batches that are best read together.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Portion {
    /// The batches.
    pub batches: Batches,
    /// The estimated size of their rows in the selected streams. 0 if they have none.
    pub bytes: u64,
}

/// The first line of the answer of [`ROWS_PATH`]. The rows follow, in the encoding of `logmesh_export`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PageHead {
    /// The requested batches that the mesh has.
    pub found: Batches,
    /// The parameter `batches` of the next page. Empty after the last one.
    pub batches: Batches,
    /// The parameter `marks` of the next page.
    pub marks: String,
    /// The deletions that the nodes have applied.
    pub deletions: Deletions,
    /// Whether no records are missing.
    pub complete: bool,
    /// Why records may be missing, and other warnings.
    pub warnings: Vec<String>,
}

/// The ids of the deletions that several answers have applied.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Deletions {
    /// Those of any answer.
    pub ids: BTreeSet<String>,
    /// Whether some answers lacked some of them.
    pub is_unsettled: bool,
}

/// Batches of any segments. Their text is such as `SEGMENT:0-5:7-9,SEGMENT:0-1`, with each segment in hexadecimal digits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(into = "String", try_from = "String")]
pub struct Batches(pub BTreeMap<SegmentId, SeqSet>);

impl Deletions {
    /// Returns the deletions of two answers together.
    pub fn merged(mut self, other: Self) -> Self {
        self.is_unsettled |= other.is_unsettled || self.ids != other.ids;
        self.ids.extend(other.ids);
        self
    }
}

impl Batches {
    /// Returns whether there are no batches.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds the batches of `other`.
    pub fn add(&mut self, other: &Self) {
        for (segment, seqs) in &other.0 {
            let known = self.0.entry(*segment).or_default();
            *known = known.union(seqs);
        }
    }

    /// Returns the batches that `other` lacks.
    pub fn without(&self, other: &Self) -> Self {
        let left = |(segment, seqs): (&SegmentId, &SeqSet)| {
            (*segment, other.0.get(segment).map_or_else(|| seqs.clone(), |other| seqs.difference(other)))
        };
        Self(self.0.iter().map(left).filter(|(_, seqs)| !seqs.is_empty()).collect())
    }
}

impl fmt::Display for Batches {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (segment, seqs)) in self.0.iter().enumerate() {
            write!(f, "{}{}", if at == 0 { "" } else { "," }, HEXLOWER.encode(&segment.to_bytes()))?;
            seqs.ranges().try_for_each(|seqs| write!(f, ":{}-{}", seqs.start, seqs.end))?;
        }
        Ok(())
    }
}

impl FromStr for Batches {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, &'static str> {
        let segment = |text: &str| {
            let mut parts = text.split(':');
            let segment = SegmentId::from_bytes(&HEXLOWER.decode(parts.next()?.as_bytes()).ok()?.try_into().ok()?);
            let range =
                |text: &str| text.split_once('-').and_then(|(from, to)| Some(from.parse().ok()?..to.parse().ok()?));
            let ranges: Option<Vec<_>> = parts.map(|text| range(text).filter(|seqs| seqs.start < seqs.end)).collect();
            Some((segment, union(&ranges.filter(|ranges| !ranges.is_empty())?)))
        };
        text.split_terminator(',').map(segment).collect::<Option<_>>().map(Self).ok_or("not a list of batches")
    }
}

impl From<Batches> for String {
    fn from(batches: Batches) -> Self {
        batches.to_string()
    }
}

impl TryFrom<String> for Batches {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, &'static str> {
        text.parse()
    }
}

/// Returns the times of an hour. The first one also has all times before 1970.
pub fn range_of_hour(hour: u32) -> TimeRange {
    TimeRange { start: if hour == 0 { Timestamp::MIN } else { Window(hour).start() }, end: Window(hour).end() }
}

/// Joins ranges half by half, so that many take little time.
fn union(ranges: &[std::ops::Range<u32>]) -> SeqSet {
    match ranges {
        [] => SeqSet::new(),
        [only] => SeqSet::from_range(only.clone()),
        _ => union(&ranges[..ranges.len() / 2]).union(&union(&ranges[ranges.len() / 2..])),
    }
}

/// Checks the parameters `query`, `start`, `end` and `since`, and answers with an [`Export`].
pub const EXPORT_PATH: &str = "/logmesh/v1/export";
/// Also takes `tenant`, and answers with the [`Hours`] that the range touches.
pub const HOURS_PATH: &str = "/logmesh/v1/export/hours";
/// Also takes `tenant`, `batches`, `marks`, `seed`, and either `sample`, or `stripes` and each `field` as `NAME:TYPE`.
/// Answers with a [`PageHead`] and rows.
pub const ROWS_PATH: &str = "/logmesh/v1/export/rows";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_keep_their_text() {
        let [one, other] = ["00", "01"].map(|byte| byte.repeat(SegmentId::BYTES));
        for text in [String::new(), format!("{one}:0-5:7-9:11-12,{other}:0-1")] {
            assert_eq!(text.parse::<Batches>().unwrap().to_string(), text);
        }
        for text in [",", "00:0-1", &one, &format!("{one}:1-1"), &format!("{one}:2-1"), &format!("{one}:0-4294967296")]
        {
            assert!(text.parse::<Batches>().is_err(), "{text}");
        }
    }
}
