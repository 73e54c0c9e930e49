//! `logmesh quality`: measures a model against the labels that arrive later.

mod show;

use clap::builder::NonEmptyStringValueParser;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, Error, FromArgMatches};
use logmesh_experiment::quality::{PARAMETERS, Report};

use super::period::Period;
use super::verdict::{Asking, Printed};
use super::{Exit, Failure};

/// Measures a model against the labels that arrive later.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES, mut_arg("since", |since| since.default_value("14d")))]
pub(super) struct Quality {
    /// The lines with the predictions, as words or in LogQL. The time range selects these
    #[arg(long, value_name = "QUERY")]
    prediction: String,
    #[command(flatten)]
    question: Question,
    #[command(flatten)]
    period: Period,
    /// Exit with code 0 if all requirements are met, 5 if one fails, and 6 if there is no verdict
    #[arg(long, conflicts_with = "strict")]
    check: bool,
    #[command(flatten)]
    asking: Asking,
}

/// The parameters of the route that have a flag of the same name.
#[derive(Debug)]
struct Question(Vec<(&'static str, String)>);

impl Quality {
    /// Prints the metrics and the verdict, and warns about the lines that are left out.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        let Self { prediction, question: Question(mut parameters), period, check, asking } = self;
        if check && !parameters.iter().any(|(name, _)| REQUIREMENTS.contains(name)) {
            return Err(Failure::Usage("--check needs --min, --max, or --against with --tolerance".to_owned()));
        }
        parameters.extend([("prediction", prediction)].into_iter().chain(period.parameters()));
        asking.run("/logmesh/v1/quality", parameters, check, |report: Report| {
            let (text, verdict) = (show::report(&report), report.verdict);
            Ok(Printed { text, verdict, notes: report.notes.into_iter().map(|note| note.text).collect() })
        })
    }
}

impl Args for Question {
    fn augment_args(command: Command) -> Command {
        command.args(PARAMETERS.map(|(name, value, help)| {
            let flag = Arg::new(name)
                .long(&*name.replace('_', "-").leak())
                .help(help)
                .required(["id", "outcome"].contains(&name));
            let flag = flag.value_parser(NonEmptyStringValueParser::new());
            match value {
                "true|false" => flag.num_args(0).default_missing_value("true"),
                _ if REQUIREMENTS.contains(&name) => flag.value_name(value).action(ArgAction::Append),
                _ => flag.value_name(value).allow_negative_numbers(true),
            }
        }))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for Question {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        let given =
            |name| Some((name, Vec::from_iter(matches.get_many::<String>(name)?.map(String::as_str)).join(",")));
        Ok(Self(PARAMETERS.iter().filter_map(|(name, ..)| given(*name)).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        Self::from_arg_matches(matches).map(|question| *self = question)
    }
}

/// The flags that can be repeated.
const REQUIREMENTS: [&str; 3] = ["min", "max", "tolerance"];
const EXAMPLES: &str = "\
Metrics for classes: accuracy, precision, recall, auc, log_loss, selection_rate, false_positive_rate and false_negative_rate.
With --by, the last three also have a gap, such as selection_rate_gap. For numbers: mae, rmse and bias. For rankings: ndcg and
reciprocal_rank.

Examples:
  logmesh quality --prediction event:scored --outcome event:settled --id order \\
      --score risk --label fraud --by country
  logmesh quality --prediction event:quoted --outcome event:arrived --id trip \\
      --task number --predicted eta --label minutes --step 1d
  logmesh quality --prediction event:ranked --outcome event:clicked --id request \\
      --task ranking --predicted items --item item \\
      --if-missing 0 --wait 1h --version model --against v1 --tolerance ndcg=0.01 --unit user --check";
