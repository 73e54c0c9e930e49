//! The samples in `samples/`, each with the values that its text states.

use std::ops::Range;
use std::time::Duration;

use jiff::Timestamp;
use serde::Deserialize;

/// One record of a format.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Sample {
    pub(super) name: String,
    /// The program that wrote the text, with its version. Other samples imitate their format.
    pub(super) program: Option<String>,
    /// The name under which `programs/run.sh` writes a fresh text.
    pub(super) capture: Option<String>,
    /// The lines. `␛` stands for the escape character.
    pub(super) text: String,
    /// The settings that a job needs for this format.
    pub(super) settings: Option<String>,
    /// For a sample that is sent to the syslog socket: the words that the stored line must contain.
    pub(super) message: Option<String>,
    /// The time in RFC 3339. Without an offset, the text has none, and is in [`ZONE`].
    pub(super) time: Option<String>,
    pub(super) level: Option<String>,
    pub(super) host: Option<String>,
    /// The cells for which a node does not find the right value.
    #[serde(default)]
    pub(super) unread: Vec<Cell>,
}

/// A property of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Cell {
    Time,
    Level,
    Host,
    Lines,
}

/// A record that a query returned.
#[derive(Clone, Debug)]
pub(super) struct Stored {
    pub(super) job: String,
    pub(super) host: String,
    pub(super) level: String,
    pub(super) time: Timestamp,
    pub(super) line: String,
}

/// The times that are right for a record.
pub(super) type Times = Range<Timestamp>;

impl Sample {
    pub(super) fn all() -> Vec<Self> {
        #[derive(Deserialize)]
        struct File {
            format: Vec<Sample>,
        }
        let files = ["samples/captured.toml", "samples/files.toml", "samples/devices.toml"];
        let parse = |name| toml::from_str::<File>(&super::read(name)).expect("the samples are valid").format;
        let with_escapes = |sample: Self| Self { text: sample.text.replace('␛', "\x1b"), ..sample };
        let mut samples: Vec<Self> = files.into_iter().flat_map(parse).map(with_escapes).collect();
        samples.sort_by_key(|sample| sample.name.to_lowercase());
        samples
    }

    /// Returns the times that have the stated digits, down to microseconds. A node puts the order of records below them.
    pub(super) fn times(&self) -> Option<Times> {
        let text = self.time.as_ref()?;
        let local = || text.parse::<jiff::civil::DateTime>()?.in_tz(ZONE).map(|time| time.timestamp());
        let time: Timestamp = text.parse().or_else(|_| local()).expect("the time of a sample is valid");
        let fraction = text.split_once('.').map_or("", |(_, fraction)| fraction);
        let decimals = fraction.bytes().take_while(u8::is_ascii_digit).count().min(6);
        let start = time - Duration::from_nanos(u64::from(time.subsec_nanosecond().unsigned_abs() % 1000));
        Some(start..start + Duration::from_secs(1) / 10_u32.pow(decimals as u32))
    }

    pub(super) fn needs_zone(&self) -> bool {
        self.time.as_ref().is_some_and(|time| time.parse::<Timestamp>().is_err())
    }

    pub(super) fn is_syslog(&self) -> bool {
        self.message.is_some()
    }

    /// Returns the cells in which the records of this sample differ from the right values.
    pub(super) fn misread(&self, stored: &[Stored], times: Option<Times>) -> Vec<Cell> {
        let (host, copies) = if self.is_syslog() { ("127.0.0.1", 1) } else { (NODE, COPIES) };
        let (host, level) = (self.host.as_deref().unwrap_or(host), self.level.as_deref().unwrap_or("unknown"));
        let records = stored.iter().filter(|record| record.job != PUSH_JOB).count();
        // If lines were not joined, only the first has the time and the level.
        let judged = if records == copies { stored } else { &stored[..1] };
        let cells = [
            (Cell::Time, judged.iter().all(|record| times.as_ref().is_none_or(|times| times.contains(&record.time)))),
            (Cell::Level, judged.iter().all(|record| record.level == level)),
            (Cell::Host, judged.iter().all(|record| record.job == PUSH_JOB || record.host == host)),
            (Cell::Lines, records == copies),
        ];
        cells.into_iter().filter(|(_, is_right)| !is_right).map(|(cell, _)| cell).collect()
    }
}

/// The zone in which the programs ran, and of all other times without an offset.
pub(super) const ZONE: &str = "America/Sao_Paulo";
/// The name of the node.
pub(super) const NODE: &str = "collector";
/// The label `job` of the lines that `logmesh push` sends.
pub(super) const PUSH_JOB: &str = "push";
/// How often a file contains its sample. The second copy shows that joining ends.
pub(super) const COPIES: usize = 2;
