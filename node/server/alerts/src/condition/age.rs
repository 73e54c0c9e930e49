//! The condition `age`: a model that serves requests was trained too long ago.

use std::collections::BTreeMap;
use std::time::Duration;

use logmesh_api::wording::human_duration;
use logmesh_logql::{LogExpr, is_absent, label_of, parse_timestamp};
use logmesh_protocol::time::Timestamp;
use logmesh_query::QueryError;
use logmesh_settings::config::show_duration;

use super::counts::{Counted, Reader, Times, observed, pairs};
use super::options::{MAX_AGE, Options, SAVED, TRAINED};
use crate::alert::{Observation, Observed, Pairs};

/// The settings of the condition.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Age {
    counted: Counted,
    age_max: Duration,
    origin: Origin,
}

/// Where the time of the training comes from.
#[derive(Clone, Debug, PartialEq)]
enum Origin {
    /// A field of the lines.
    Field(String),
    /// The time at which a baseline was saved.
    Baseline(String),
}

/// The models whose lines have the same labels.
#[derive(Clone, Copy, Debug, Default)]
struct Source {
    /// The greatest age that is known.
    age: Option<Duration>,
    /// Whether a line has a text that is not a time.
    is_unreadable: bool,
}

impl Age {
    pub(super) fn new(counted: Counted, options: &mut Options<'_>) -> Result<Self, String> {
        let age_max = options.text(MAX_AGE).ok_or_else(|| format!("the condition age needs {MAX_AGE}, such as 30d"))?;
        let age_max = crate::rule::compile::written_duration(age_max).map_err(|error| format!("{MAX_AGE}: {error}"))?;
        let origin = match (options.text(TRAINED), options.text(SAVED)) {
            (Some(field), None) => Origin::Field(label_of(field)),
            (None, Some(name)) => Origin::Baseline(name.to_owned()),
            (None, None) | (Some(_), Some(_)) => {
                return Err(format!("the condition age needs either {TRAINED} or {SAVED}"));
            }
        };
        Ok(Self { counted, age_max, origin })
    }

    /// Returns the sources whose oldest model is too old or of unknown age. The value of each is its age in seconds, or 0.
    pub(super) async fn observe(&self, reader: Reader<'_>, times: Times) -> Result<Vec<Observation>, QueryError> {
        let mut counted = self.counted.clone();
        let saved = match &self.origin {
            Origin::Field(field) => {
                counted.by.extend((!counted.by.contains(field)).then(|| field.clone()));
                None
            }
            Origin::Baseline(name) => Some(reader.queries.baseline(reader.scope, name)?.0.saved),
        };
        let (counts, completeness) = reader.count(&counted, counted.window, times).await?;
        let mut observations = Vec::new();
        for (at, counts) in times.iter().zip(counts) {
            let series = self.series(counts.iter().map(|(key, _)| pairs(key)), saved.as_deref(), at)?;
            observations.push(Observation { series, completeness: completeness.clone(), reports_absence: false });
        }
        Ok(observations)
    }

    /// Returns the query for the lines of an alert, and the length of the window.
    pub(super) fn lines(&self, labels: &Pairs) -> (LogExpr, Duration) {
        (self.counted.lines(labels), self.counted.window)
    }

    /// Returns the alerts at one time. `keys` has the labels of the lines, with the field of the time.
    fn series(
        &self,
        keys: impl Iterator<Item = Pairs>,
        saved: Option<&str>,
        at: Timestamp,
    ) -> Result<Vec<Observed>, QueryError> {
        let mut sources: BTreeMap<Pairs, Source> = BTreeMap::new();
        for mut labels in keys {
            let text = self.take_time(&mut labels, saved).filter(|text| !is_absent(text));
            let source = sources.entry(labels).or_default();
            match text.as_deref().and_then(read_time) {
                Some(trained) => {
                    let nanos = at.as_nanos().saturating_sub(trained.as_nanos()).max(0).unsigned_abs();
                    source.age = source.age.max(Some(Duration::from_nanos(nanos)));
                }
                None => source.is_unreadable |= text.is_some(),
            }
        }
        if !sources.is_empty() && sources.values().all(|source| source.age.is_none()) {
            let advice = "for a field in the lines, add | json or | logfmt";
            return Err(QueryError::Invalid(format!("in no line, the field in {TRAINED} has {FORMS}; {advice}")));
        }
        Ok(sources.into_iter().filter_map(|(labels, source)| self.alert(labels, source)).collect())
    }

    fn alert(&self, labels: Pairs, source: Source) -> Option<Observed> {
        let (subject, name) = match &self.origin {
            Origin::Field(field) => (format!("the model was trained ({field})"), field),
            Origin::Baseline(name) => (format!("the baseline {name} was saved"), name),
        };
        if let Some(age) = source.age.filter(|age| *age > self.age_max) {
            let finding =
                format!("{subject} {} ago; the limit is {}", human_duration(age), show_duration(self.age_max));
            return Some(observed(labels, age.as_secs() as f64, finding));
        }
        // Lines with neither a time nor a label of the rule are not those of a model.
        let is_unknown = source.is_unreadable || (source.age.is_none() && !labels.is_empty());
        is_unknown.then(|| observed(labels, 0.0, format!("the age of the model is unknown: {name} must be {FORMS}")))
    }

    /// Returns the time of the training as text, and removes it from the labels unless the rule counts by it.
    fn take_time(&self, labels: &mut Pairs, saved: Option<&str>) -> Option<String> {
        match &self.origin {
            Origin::Field(field) if self.counted.by.contains(field) => labels.get(field).cloned(),
            Origin::Field(field) => labels.remove(field),
            Origin::Baseline(_) => saved.map(str::to_owned),
        }
    }
}

/// Reads RFC 3339, a date or a time without a zone as UTC, or a Unix time in any of the usual units.
fn read_time(text: &str) -> Option<Timestamp> {
    if let Ok(civil) = text.parse::<jiff::civil::DateTime>()
        && text.parse::<jiff::Timestamp>().is_err()
    {
        return parse_timestamp(&format!("{civil}Z")).ok();
    }
    let Ok(number) = text.parse::<f64>() else { return parse_timestamp(text).ok() };
    let nanos =
        [1e9, 1e6, 1e3, 1.0].into_iter().map(|scale| number * scale).find(|nanos| (1e17..9e18).contains(nanos))?;
    Some(Timestamp::from_nanos(nanos as i64))
}

const FORMS: &str = "an RFC 3339 time, a date or a Unix time";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_model_of_unknown_age_is_reported_beside_others() {
        let counted = Counted::of(&logmesh_logql::parse("sum by (v) (count_over_time({a=`b`}[1h]))").unwrap()).unwrap();
        let age = Age { counted, age_max: Duration::from_hours(48), origin: Origin::Field("t".to_owned()) };
        // Each line is a version and a time. Each alert is a version and its age in days.
        for (lines, expected) in [
            ("1@2026-01-01 2@2026-01-10", Some("1:9")),
            ("1@2026-01-10 2@yesterday", Some("2:0")),
            ("1@2026-01-01 2@None 3@", Some("1:9 2:0 3:0")),
            ("1@2026-01-10 1@yesterday", Some("1:0")),
            ("1@2026-01-10 1@ @", Some("")),
            ("1@yesterday 2@", None),
        ] {
            let keys = lines.split(' ').map(|line| {
                let given = ["v", "t"].into_iter().zip(line.split('@')).filter(|(_, value)| !value.is_empty());
                given.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
            });
            let show = |alert: &Observed| format!("{}:{}", alert.labels["v"], alert.value / 86_400.0);
            let series = age.series(keys, None, read_time("2026-01-10").unwrap()).ok();
            let found = series.map(|series| Vec::from_iter(series.iter().map(show)).join(" "));
            assert_eq!(found.as_deref(), expected, "{lines}");
        }
    }

    #[test]
    fn the_time_of_a_training_is_read_in_each_form() {
        let forms = "2026-01-01|20260101|2026-01-01 00:00:00|2026-01-01T02:00:00+02:00|2026-01-01T00:00:00Z|1767225600|\
                     1767225600.0|1767225600000|1767225600000000000";
        for text in forms.split('|') {
            assert_eq!(read_time(text).map(|time| time.as_nanos() / 1_000_000), Some(1_767_225_600_000), "{text}");
        }
        assert_eq!(["v2", "7", "NaN"].map(read_time), [None; 3]);
    }
}
