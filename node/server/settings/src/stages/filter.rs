//! The conditions of the stages `match` and `drop`.

use std::borrow::Cow;
use std::time::Duration;

use logmesh_collect::{DropStage, known_value};
use logmesh_ingest::text::units::parse_duration;
use logmesh_logql::{Expr, LineOp, LinePattern, Stage, StreamMatcher, parse, parse_selector};
use regex::Regex;

use super::{Row, in_any_reading, regex};

/// A selector and line filters.
#[derive(Debug)]
pub struct Selection {
    /// The condition for the labels.
    pub selector: StreamMatcher,
    /// Each filter as its alternatives, and whether one of them must match or none.
    filters: Vec<(Vec<Regex>, bool)>,
}

/// The conditions under which a record is dropped.
#[derive(Debug)]
pub(super) struct Dropping {
    settings: DropStage,
    regex: Option<Regex>,
    older_than: Option<Duration>,
}

impl Selection {
    /// Parses a selector that line filters can follow. Unlike that of a query, it may match every stream.
    pub fn new(typed: &str) -> Result<Self, String> {
        let invalid = |why: &dyn std::fmt::Display| format!("selector {typed:?}: {why}");
        let mut ends = typed.match_indices('}').map(|(at, _)| at + 1);
        let end = ends.find(|end| parse_selector(&typed[..*end]).is_ok()).unwrap_or(typed.len());
        let selector = parse_selector(&typed[..end]).map_err(|error| invalid(&error))?;
        let query = parse(&format!("{{a=\"a\"}}{}", &typed[end..])).map_err(|error| invalid(&error))?;
        let Expr::Log(query) = query else { return Err(invalid(&ONLY_FILTERS)) };
        let filters = query.stages.iter().map(line_filter).collect::<Result<_, _>>().map_err(|why| invalid(&why))?;
        Ok(Self { selector, filters })
    }

    /// Returns whether the selection depends on the line.
    pub fn reads_line(&self) -> bool {
        !self.filters.is_empty()
    }

    /// Returns whether a record is selected, or `None` if that depends on a label of an unknown pod.
    pub(super) fn decide(&self, row: &Row<'_, '_>) -> Option<bool> {
        let (labels, line) = (&**row.record.labels, row.record.line.as_str());
        let decision = self.selector.decide(|name| known_value(name, |name| labels.get(name).map(String::as_str)));
        let passes = |(regexes, wanted): &(Vec<Regex>, bool)| {
            in_any_reading(line, |line| regexes.iter().any(|one| one.is_match(line))) == *wanted
        };
        if decision != Some(false) && self.filters.iter().all(passes) { decision } else { Some(false) }
    }
}

impl Dropping {
    pub(super) fn new(stage: &DropStage) -> Result<Self, String> {
        let mut settings = stage.clone();
        settings.source.take_if(|names| names.is_empty());
        let DropStage { source, expression, value, older_than, longer_than, .. } = &settings;
        if value.is_some() && (source.is_none() || expression.is_some()) {
            return Err("`value` needs a `source` and excludes `expression`".to_owned());
        }
        if source.is_none() && expression.is_none() && older_than.is_none() && longer_than.is_none() {
            return Err("without a condition, it would drop all records".to_owned());
        }
        let older_than =
            older_than.as_deref().map(parse_duration).transpose().map_err(|why| format!("older_than {why}"))?;
        Ok(Self { regex: expression.as_deref().map(regex).transpose()?, older_than, settings })
    }

    pub(super) fn drops(&self, row: &Row<'_, '_>) -> bool {
        let (DropStage { source, separator, value, longer_than, .. }, record) = (&self.settings, &*row.record);
        let text = match source {
            None => Cow::from(record.line.as_str()),
            Some(names) => {
                let values: Option<Vec<&str>> = names.iter().map(|name| row.field(name)).collect();
                let Some(values) = values else { return false };
                Cow::from(values.join(separator.as_deref().unwrap_or(";")))
            }
        };
        longer_than.is_none_or(|bytes| record.line.len() as u64 > bytes)
            && self.older_than.is_none_or(|age| record.time.is_some_and(|time| time < record.now.saturating_sub(age)))
            && value.as_deref().is_none_or(|value| in_any_reading(&text, |text| value == text))
            && self.regex.as_ref().is_none_or(|regex| in_any_reading(&text, |text| regex.is_match(text)))
    }
}

fn line_filter(stage: &Stage) -> Result<(Vec<Regex>, bool), String> {
    let Stage::LineFilter(filter) = stage else { return Err(ONLY_FILTERS.to_owned()) };
    let compile = |pattern: &LinePattern| match (filter.op, pattern) {
        (LineOp::Contains | LineOp::NotContains, LinePattern::Text(text)) => {
            Regex::new(&regex::escape(text)).map_err(|error| error.to_string())
        }
        (LineOp::Match | LineOp::NotMatch, LinePattern::Text(text)) => regex(text),
        (LineOp::Pattern | LineOp::NotPattern | LineOp::Words | LineOp::NotWords, _)
        | (_, LinePattern::Ip(_) | LinePattern::Wildcard(_)) => Err(ONLY_FILTERS.to_owned()),
    };
    let regexes = filter.alternatives.iter().map(compile).collect::<Result<_, _>>()?;
    Ok((regexes, matches!(filter.op, LineOp::Contains | LineOp::Match)))
}

const ONLY_FILTERS: &str = "only the line filters |=, !=, |~ and !~ can follow the labels";
