//! `logmesh experiment`: compares the variants of an experiment.

mod outcomes;
mod show;

use clap::Args;
use logmesh_experiment::Report;

use self::outcomes::Outcomes;
use super::period::Period;
use super::verdict::{Asking, Printed};
use super::{Exit, Failure};

/// Compares the variants of an experiment.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES, mut_arg("since", |since| since.default_value("14d")))]
pub(super) struct Experiment {
    /// The lines that say which variant a unit saw, as words or in LogQL
    #[arg(long, value_name = "QUERY", required_unless_present = "key")]
    exposure: Option<String>,
    /// The label, metadata or field that identifies a unit, such as user.id
    #[arg(long, value_name = "FIELD", required_unless_present = "key")]
    unit: Option<String>,
    /// The label, metadata or field with the variant of an exposure
    #[arg(long, value_name = "FIELD", required_unless_present = "key")]
    variant: Option<String>,
    /// Take the exposures, units and variants from OpenTelemetry's feature_flag.evaluation events for this flag
    #[arg(long, value_name = "FLAG")]
    key: Option<String>,
    #[command(flatten)]
    outcomes: Outcomes,
    /// Also compare within each value that this field has in the first exposure of a unit
    #[arg(long, value_name = "FIELD")]
    by: Option<String>,
    /// The variant with which the others are compared [default: one with a name such as control, or the first one]
    #[arg(long, value_name = "VARIANT")]
    control: Option<String>,
    /// The intended shares of the variants, such as v1=90,v2=10. Other shares prevent a verdict [default: even]
    #[arg(long, value_name = "SHARES")]
    split: Option<String>,
    #[command(flatten)]
    period: Period,
    /// Decide by the usual test for a fixed sample. It needs fewer units, but is valid only once, at the planned end
    #[arg(long = "final")]
    is_final: bool,
    /// Exit with code 0 if all variants pass, 5 if one fails, and 6 if there is no verdict
    #[arg(long, conflicts_with = "strict")]
    check: bool,
    #[command(flatten)]
    asking: Asking,
}

impl Experiment {
    /// Prints the variants and the verdict, and warns about lines and units that are left out.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        self.asking.run("/logmesh/v1/experiment", self.parameters()?, self.check, |report: Report| {
            let (text, verdict) = (show::report(&report), report.verdict);
            Ok(Printed { text, verdict, notes: report.notes.into_iter().map(|note| note.text).collect() })
        })
    }

    fn parameters(&self) -> Result<Vec<(&'static str, String)>, Failure> {
        let Self { exposure, unit, variant, key, by, control, split, .. } = self;
        let names = ["exposure", "unit", "variant", "key", "by", "control", "split"];
        let values = names.into_iter().zip([exposure, unit, variant, key, by, control, split]);
        let mut parameters = Vec::from_iter(values.filter_map(|(name, value)| Some((name, value.clone()?))));
        let outcomes = self.outcomes.parameters().map_err(Failure::Usage)?;
        if self.check && outcomes.is_empty() {
            return Err(Failure::Usage("--check needs an --outcome".to_owned()));
        }
        parameters.extend(outcomes.into_iter().chain(self.period.parameters()));
        parameters.push(("final", self.is_final.to_string()));
        Ok(parameters)
    }
}

const EXAMPLES: &str = "\
The flags --value, --per-unit, --better, --tolerance, --outcome-unit and --if-empty apply
to the --outcome or --guardrail before them.

Examples:
  logmesh experiment --exposure event:seen --outcome event:bought --unit user --variant model
  logmesh experiment --key new-ranking --outcome event:bought --outcome-unit user.id \\
      --value price --by country
  logmesh experiment --exposure event:seen --unit user --variant model --split v1=90,v2=10 --check \\
      --outcome event:bought --tolerance 2% --guardrail level:error";
