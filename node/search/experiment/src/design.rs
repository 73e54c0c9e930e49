//! The question that an experiment should answer: its outcomes, its control and its intended split.

use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The description of an experiment. Queries and fields are only for messages.
#[derive(Clone, Debug, Default)]
pub struct Design {
    /// The query for exposures.
    pub exposure: String,
    /// The field with the unit of an exposure.
    pub unit: String,
    /// The field with the variant of an exposure.
    pub variant: String,
    /// The goal, and then the guardrails. At most [`OUTCOMES_MAX`].
    pub outcomes: Vec<Outcome>,
    /// The variant with which the others are compared.
    pub control: Option<String>,
    /// The intended split, unless it is even.
    pub split: Option<Split>,
    /// Whether this is the only look, so that the test for a fixed sample decides.
    pub is_final: bool,
}

/// A goal or a guardrail.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Outcome {
    /// The query for its lines.
    pub query: String,
    /// The field with the unit of a line.
    pub unit: String,
    /// The number that each unit contributes.
    pub measure: Measure,
    /// The field with the value of a line, unless the measure is a rate.
    pub value: Option<String>,
    /// The direction of an improvement.
    pub better: Better,
    /// The loss that is still acceptable.
    pub tolerance: Option<Tolerance>,
    /// The meaning of an absence of lines.
    pub if_empty: IfEmpty,
}

/// The number that a unit contributes to an outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "ExperimentMeasure")]
pub enum Measure {
    /// 1 if it has a line, or else 0.
    #[default]
    Rate,
    /// The sum of its values, which is 0 without lines.
    Sum,
    /// The mean of its values. A unit without lines is left out.
    Mean,
}

/// The direction in which an outcome improves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Better {
    /// Upwards, like revenue.
    #[default]
    Higher,
    /// Downwards, like errors.
    Lower,
}

/// An acceptable loss.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Tolerance {
    /// A fraction of the control's value.
    Relative(f64),
    /// A difference.
    Absolute(f64),
}

/// What it means if the units have no lines of an outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum IfEmpty {
    /// The query may be wrong, so no variant passes.
    #[default]
    Wait,
    /// The query is known to be right, and nothing has happened.
    Pass,
}

/// The intended shares of at least two variants. They add up to 1.
#[derive(Clone, Debug, PartialEq)]
pub struct Split(pub(crate) Vec<(String, f64)>);

impl FromStr for Better {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "higher" => Ok(Self::Higher),
            "lower" => Ok(Self::Lower),
            _ => Err("must be higher or lower"),
        }
    }
}

impl FromStr for IfEmpty {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "wait" => Ok(Self::Wait),
            "pass" => Ok(Self::Pass),
            _ => Err("must be wait or pass"),
        }
    }
}

impl Tolerance {
    /// Reads the tolerance for a measure. Refuses one that every rate meets, because it was meant as a percentage.
    pub fn parse(text: &str, measure: Measure) -> Result<Self, String> {
        match text.parse()? {
            Self::Absolute(loss) if measure == Measure::Rate && loss >= 1.0 => Err(format!(
                "a rate is at most 1, so {loss} would tolerate every loss; write {loss}% for a share of the control's rate, \
                 or {} for percentage points",
                loss / 100.0
            )),
            tolerance @ (Self::Absolute(_) | Self::Relative(_)) => Ok(tolerance),
        }
    }
}

impl FromStr for Tolerance {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let tolerance = match text.strip_suffix('%') {
            Some(percent) => size(percent).map(|percent| Self::Relative(percent / 100.0)),
            None => size(text).map(Self::Absolute),
        };
        tolerance.ok_or("must be a share of the control's value such as 5%, or a difference such as 0.01")
    }
}

impl FromStr for Split {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const WANTED: &str = "must name 2 to 20 variants, each once and with a share above 0, such as v1=90,v2=10";
        let mut shares: Vec<(String, f64)> = Vec::new();
        for part in text.split(',') {
            let (name, share) = part.trim().rsplit_once('=').ok_or(WANTED)?;
            if shares.len() == crate::VARIANTS_MAX || shares.iter().any(|(other, _)| other == name) {
                return Err(WANTED);
            }
            let share = size(share.trim_end_matches('%')).filter(|share| (1e-9..1e15).contains(share));
            shares.push((name.to_owned(), share.ok_or(WANTED)?));
        }
        let total: f64 = shares.iter().map(|(_, share)| share).sum();
        shares.iter_mut().for_each(|(_, share)| *share /= total);
        if shares.len() < 2 { Err(WANTED) } else { Ok(Self(shares)) }
    }
}

/// Parses a finite number that is not negative.
fn size(text: &str) -> Option<f64> {
    text.trim().parse().ok().filter(|number| (0.0..f64::INFINITY).contains(number))
}

/// Maximum outcomes of an experiment, with the guardrails. Each is a scan.
pub const OUTCOMES_MAX: usize = 8;
