//! Says how the fields of a profile were read, so that a user who saves it can see a misreading.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::Unit;
use super::columns::is_clock;
use super::profile::{Profile, Shape};

/// A field of a baseline. Its JSON is part of the HTTP API.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Outline {
    /// The name of the field.
    pub field: String,
    /// The share of lines without a value, from 0 to 1.
    pub missing: f64,
    /// The type of its values.
    #[serde(flatten)]
    pub reading: Reading,
}

/// How the values of a field are compared.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Reading {
    /// By their distribution.
    Numbers {
        /// The least number.
        min: f64,
        /// The greatest number.
        max: f64,
        /// The unit of both.
        unit: Unit,
    },
    /// One by one.
    Categories {
        /// The most frequent values.
        values: Vec<String>,
        /// Whether there are others.
        has_more: bool,
    },
    /// Not at all, because they are ids or times. Only their presence counts.
    Ids,
    /// Not at all, because the name is that of a clock.
    Clock,
    /// Not at all, because the name is that of a part of the deployment.
    Deployment,
    /// Not at all, because the field is always missing, or an array.
    Empty,
}

impl Profile {
    /// Returns the outlines of the chosen fields among `names`.
    pub(super) fn outlines(&self, names: &BTreeSet<&str>) -> Vec<Outline> {
        let outline = |name: &&str| {
            let field = self.whole.fields.get(*name);
            let reading = match field {
                Some(field) => Reading::of(&field.shape),
                None if is_clock(name) => Reading::Clock,
                None if self.choice.is_deployment(name) => Reading::Deployment,
                None => Reading::Empty,
            };
            let missing = field.map_or(1.0, |field| 1.0 - field.present as f64 / self.whole.lines as f64);
            Outline { field: (*name).to_owned(), missing, reading }
        };
        names.iter().filter(|name| self.choice.allows(name)).take(OUTLINES_MAX).map(outline).collect()
    }
}

impl Reading {
    fn of(shape: &Shape) -> Self {
        match shape {
            Shape::Unique => Self::Ids,
            Shape::Numbers(all) => Self::Numbers { min: all.range[0].0, max: all.range[1].0, unit: all.unit },
            Shape::Values { counts, rare_max } => {
                let mut values = Vec::from_iter(counts.keys());
                values.sort_by_key(|value| Reverse(counts[*value]));
                let has_more = values.len() > VALUES_MAX || *rare_max > 0;
                Self::Categories { values: values.into_iter().take(VALUES_MAX).cloned().collect(), has_more }
            }
        }
    }
}

/// Maximum values in an outline.
const VALUES_MAX: usize = 5;
/// Maximum outlines. The last fields by name are left out.
const OUTLINES_MAX: usize = 1_000;
