//! The flags for the outcomes of an experiment. Their order matters, because each outcome has its own options.

use clap::builder::NonEmptyStringValueParser;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, Error, FromArgMatches};

/// The names and values of the flags, in the order of the command line.
#[derive(Debug)]
pub(super) struct Outcomes(Vec<(&'static str, String)>);

impl Outcomes {
    /// Returns the parameters of the route: a value of each option for each outcome, with the goal first.
    pub(super) fn parameters(&self) -> Result<Vec<(&'static str, String)>, String> {
        let is_query = |flag: &str| matches!(flag, "outcome" | "guardrail");
        let mut outcomes: Vec<Vec<&(&str, String)>> = Vec::new();
        for given in &self.0 {
            match outcomes.last_mut() {
                // Options before the first query belong to it.
                Some(last) if !is_query(given.0) || !last.iter().any(|(flag, _)| is_query(flag)) => {
                    if last.iter().any(|(flag, _)| *flag == given.0) {
                        return Err(format!("--{} is given twice for one outcome; put each after its query", given.0));
                    }
                    last.push(given);
                }
                Some(_) | None => outcomes.push(vec![given]),
            }
        }
        let goal = outcomes.iter().position(|flags| flags.iter().any(|(flag, _)| *flag == "outcome"));
        match goal {
            Some(goal) => outcomes[..=goal].rotate_right(1),
            None if outcomes.is_empty() => {}
            None => return Err(format!("--{} needs an --outcome", self.0[0].0)),
        }
        let mut parameters = Vec::new();
        for flags in outcomes {
            let value = |name: &str| flags.iter().find(|(flag, _)| *flag == name).map(|(_, value)| value.clone());
            let direction = value("better").or_else(|| value("guardrail").map(|_| "lower".to_owned()));
            let values = [
                ("outcome", value("outcome").or_else(|| value("guardrail"))),
                ("value", value("value")),
                ("per_unit", value("per-unit")),
                ("better", direction),
                ("tolerance", value("tolerance")),
                ("outcome_unit", value("outcome-unit")),
                ("if_empty", value("if-empty")),
            ];
            parameters.extend(values.map(|(name, value)| (name, value.unwrap_or_default())));
        }
        Ok(parameters)
    }
}

impl Args for Outcomes {
    fn augment_args(command: Command) -> Command {
        command.args(FLAGS.map(|(name, value, help)| {
            let flag = Arg::new(name).long(name).value_name(value).help(help).action(ArgAction::Append);
            flag.value_parser(NonEmptyStringValueParser::new())
        }))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for Outcomes {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        let mut given = Vec::new();
        for (name, ..) in FLAGS {
            let values = matches.get_many::<String>(name).into_iter().flatten().map(|value| (name, value.clone()));
            given.extend(matches.indices_of(name).into_iter().flatten().zip(values));
        }
        given.sort_unstable();
        Ok(Self(given.into_iter().map(|(_, flag)| flag).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        Self::from_arg_matches(matches).map(|outcomes| *self = outcomes)
    }
}

/// The name, the value and the help of each flag.
const FLAGS: [(&str, &str, &str); 8] = [
    (
        "outcome",
        "QUERY",
        "The lines that say what a unit did. The first outcome is the goal; further ones are guardrails",
    ),
    ("guardrail", "QUERY", "A further outcome that must not rise, such as errors"),
    ("value", "FIELD", "Compare the mean of this number, instead of the rate of units that have a line"),
    (
        "per-unit",
        "sum|mean",
        "With --value: how the lines of a unit are combined. A unit without lines has the sum 0, and no mean [default: sum]",
    ),
    ("better", "higher|lower", "The direction of an improvement [default: higher; lower for --guardrail]"),
    (
        "tolerance",
        "LOSS",
        "Pass once any loss is known to be smaller than this: a share of the control's value such as 2%, or a difference (0.01 is one point of a rate)",
    ),
    ("outcome-unit", "FIELD", "The field with the unit in the lines of the outcome [default: that of the exposure]"),
    (
        "if-empty",
        "wait|pass",
        "Whether a variant can pass if no unit has a line, which a wrong query also causes [default: wait]",
    ),
];
