//! The time range that a command searches: `--since`, `--from` and `--to`.

use std::time::Duration;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches};
pub(super) use logmesh_client::time::{check_time, now, parse_ends, parse_time};
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_settings::config::{parse_duration, show_duration};

/// The time range that a command searches. The times are nanoseconds since 1970.
#[derive(Clone, Debug)]
pub(super) struct Period {
    pub(super) since: Duration,
    pub(super) from: Option<i64>,
    pub(super) to: Option<i64>,
}

/// The time range that a command searches.
#[derive(Args)]
struct PeriodFlags {
    /// How far back to search, such as 15m, 6h, 7d or 1w
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = parse_duration, conflicts_with = "from")]
    since: Duration,
    /// Search from this time, such as 'yesterday 22:00', '2026-11-23 14:00' (local time) or 2026-11-23T14:00:00Z
    #[arg(long, value_name = "TIME", value_parser = check_time)]
    from: Option<String>,
    /// Search up to this time [default: now]
    #[arg(long, value_name = "TIME", value_parser = check_time)]
    to: Option<String>,
}

impl FromArgMatches for Period {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let PeriodFlags { since, from, to } = PeriodFlags::from_arg_matches(matches)?;
        let ends = parse_ends(from.as_deref(), to.as_deref());
        let (from, to) = ends.map_err(|why| clap::Error::raw(ErrorKind::ValueValidation, why))?;
        Ok(Self { since, from, to })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|new| *self = new)
    }
}

impl Args for Period {
    fn augment_args(command: Command) -> Command {
        PeriodFlags::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        PeriodFlags::augment_args_for_update(command)
    }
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

/// Whether the user has chosen the start of the [`Period`] of the same command.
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
