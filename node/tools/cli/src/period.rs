//! The time range that a command searches: `--since`, `--from` and `--to`.

use std::time::Duration;

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches};
pub(super) use logmesh_client::time::{now, parse_time};
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_settings::config::{parse_duration, show_duration};

/// The time range that a command searches.
#[derive(Clone, Debug, Args)]
pub(super) struct Period {
    /// How far back to search, such as 15m, 6h, 7d or 1w
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = parse_duration, conflicts_with = "from")]
    pub(super) since: Duration,
    /// Search from this time, such as '2026-11-23 14:00' (local time) or 2026-11-23T14:00:00Z
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    pub(super) from: Option<i64>,
    /// Search up to this time [default: now]
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    pub(super) to: Option<i64>,
}

impl Period {
    /// Returns the start and the end. The end can lie before the start, because the user may have typed both.
    pub(super) fn range(&self, now: Timestamp) -> TimeRange {
        let end = self.to.map_or(now, Timestamp::from_nanos);
        let start = self.from.map_or_else(|| end.min(now).saturating_sub(self.since), Timestamp::from_nanos);
        TimeRange { start, end }
    }

    /// Returns the range as the parameters of a request. The node's clock decides the ends that are not given.
    pub(super) fn parameters(&self) -> Vec<(&'static str, String)> {
        let start = self.from.map_or_else(|| ("since", show_duration(self.since)), |from| ("start", from.to_string()));
        [start].into_iter().chain(self.to.map(|to| ("end", to.to_string()))).collect()
    }
}

/// Whether the user has chosen the start of the [`Period`] of the same command. Declare it before the period, which
/// takes its arguments out of the matches.
#[derive(Debug)]
pub(super) struct HasStart(pub(super) bool);

impl FromArgMatches for HasStart {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self(["since", "from"].iter().any(|id| matches.value_source(id) == Some(ValueSource::CommandLine))))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|new| *self = new)
    }
}

impl Args for HasStart {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}
