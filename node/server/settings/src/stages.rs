//! Runs the stages of a job of collection. `logmesh import` checks stages with the same code. It must never do I/O,
//! besides reading the database of time zones.

mod edit;
mod fields;
mod filter;
mod relabel;
mod time;

use std::collections::BTreeMap;
use std::sync::Arc;

use logmesh_collect::{MatchAction, MatchStage, Pipeline, Stage, Staged, UNKNOWN_LABELS};
use logmesh_protocol::reading::Layers;
use logmesh_template::regexes::translate_regex;
use regex::Regex;

use self::edit::{Replace, SetField, decolorize};
use self::fields::Extractor;
use self::filter::Dropping;
pub use self::filter::Selection;
use self::relabel::Relabel;
use self::time::Dating;

/// Compiles stages, or returns the first one that is invalid, and why.
pub fn compile(stages: &[Stage]) -> Result<Box<dyn Pipeline>, String> {
    Ok(Box::new(Steps::new(stages)?))
}

/// Returns why a stage is invalid.
pub fn check(stage: &Stage) -> Result<(), String> {
    Step::new(stage).map(drop)
}

#[derive(Debug)]
struct Steps(Vec<Step>);

#[derive(Debug)]
enum Step {
    Extract(Extractor),
    Replace(Replace),
    Template(SetField),
    Decolorize,
    Timestamp(Dating),
    Output(String),
    /// Each name with its field.
    Labels(Vec<(String, String)>),
    Metadata(Vec<(String, String)>),
    StaticLabels(Labels),
    DropLabels(Vec<String>),
    AllowLabels(Vec<String>),
    Relabel(Relabel),
    Drop(Dropping),
    DropSelected(Selection),
    Selected(Selection, Steps),
}

/// A record and its fields.
#[derive(Debug)]
struct Row<'r, 's> {
    record: &'r mut Staged<'s>,
    /// The labels of the source, which are the first fields.
    initial: Arc<Labels>,
    /// The fields that stages have set or removed.
    fields: BTreeMap<String, Option<String>>,
}

type Labels = BTreeMap<String, String>;

impl Pipeline for Steps {
    fn run(&mut self, record: &mut Staged<'_>) -> bool {
        let mut row = Row { initial: Arc::clone(record.labels), record, fields: BTreeMap::new() };
        let is_kept = self.apply(&mut row);
        row.retain_labels(|name| !name.starts_with(TEMPORARY_PREFIX));
        is_kept
    }
}

impl Steps {
    fn new(stages: &[Stage]) -> Result<Self, String> {
        let step = |(at, stage): (usize, &Stage)| Step::new(stage).map_err(|why| format!("stage {}: {why}", at + 1));
        stages.iter().enumerate().map(step).collect::<Result<_, _>>().map(Self)
    }

    /// Returns false if the record is dropped.
    fn apply(&mut self, row: &mut Row<'_, '_>) -> bool {
        self.0.iter_mut().all(|step| step.apply(row))
    }

    /// Runs only the replacements, for a record that may or may not be selected. They can hide secrets.
    fn replace(&mut self, row: &mut Row<'_, '_>) {
        for step in &mut self.0 {
            if let Step::Replace(replace) = step {
                replace.apply(row);
            } else if let Step::Selected(selection, steps) = step
                && selection.decide(row) != Some(false)
            {
                steps.replace(row);
            }
        }
    }
}

impl Step {
    fn new(stage: &Stage) -> Result<Self, String> {
        Ok(match stage {
            Stage::Regex(stage) => Self::Extract(Extractor::regex(stage)?),
            Stage::Json(stage) => Self::Extract(Extractor::json(stage)?),
            Stage::Logfmt(stage) => Self::Extract(Extractor::logfmt(stage)),
            Stage::Replace(stage) => Self::Replace(Replace::new(stage)?),
            Stage::Template(stage) => Self::Template(SetField::new(stage)?),
            Stage::Decolorize {} => Self::Decolorize,
            Stage::Timestamp(stage) => Self::Timestamp(Dating::new(stage)?),
            Stage::Output(stage) => Self::Output(stage.source.clone()),
            Stage::Labels(names) => Self::Labels(with_defaults(label_names(names)?)),
            Stage::StructuredMetadata(names) => Self::Metadata(with_defaults(names)),
            Stage::StaticLabels(labels) => Self::StaticLabels(label_names(labels)?.clone()),
            Stage::Labeldrop(names) => Self::DropLabels(names.clone()),
            Stage::Labelallow(names) => Self::AllowLabels(names.clone()),
            Stage::Relabel(stage) => Self::Relabel(Relabel::new(stage)?),
            Stage::Drop(stage) => Self::Drop(Dropping::new(stage)?),
            Stage::Match(stage) => Self::of_match(stage)?,
        })
    }

    fn of_match(stage: &MatchStage) -> Result<Self, String> {
        let (selection, stages) = (Selection::new(&stage.selector)?, stage.stages.as_deref().unwrap_or_default());
        match stage.action.unwrap_or_default() {
            MatchAction::Keep => Ok(Self::Selected(selection, Steps::new(stages)?)),
            MatchAction::Drop if stages.is_empty() => Ok(Self::DropSelected(selection)),
            MatchAction::Drop => Err("a match that drops cannot have stages".to_owned()),
        }
    }

    /// Returns false if the record is dropped.
    fn apply(&mut self, row: &mut Row<'_, '_>) -> bool {
        match self {
            Self::Extract(extractor) => return extractor.apply(row),
            Self::Replace(replace) => replace.apply(row),
            Self::Template(template) => template.apply(row),
            Self::Decolorize => decolorize(row.record.line),
            Self::Timestamp(dating) => dating.apply(row),
            Self::Output(field) => row.output(field),
            Self::Labels(names) => names.iter().for_each(|(name, field)| row.label_from(name, field)),
            Self::Metadata(names) => names.iter().for_each(|(name, field)| row.metadata_from(name, field)),
            Self::StaticLabels(labels) => Arc::make_mut(row.record.labels).extend(labels.clone()),
            Self::DropLabels(names) => row.retain_labels(|name| !names.iter().any(|other| other == name)),
            Self::AllowLabels(names) => row.retain_labels(|name| names.iter().any(|other| other == name)),
            Self::Relabel(relabel) => return relabel.apply(row),
            Self::Drop(dropping) => return !dropping.drops(row),
            Self::DropSelected(selection) => return selection.decide(row) != Some(true),
            Self::Selected(selection, steps) => match selection.decide(row) {
                Some(true) => return steps.apply(row),
                Some(false) => {}
                None => steps.replace(row),
            },
        }
        true
    }
}

impl Row<'_, '_> {
    fn field(&self, name: &str) -> Option<&str> {
        let metadata = || self.record.metadata.get(name.strip_prefix(METADATA_PREFIX)?);
        self.fields
            .get(name)
            .map_or_else(|| self.initial.get(name).or_else(metadata), Option::as_ref)
            .map(String::as_str)
    }

    /// Returns the field `source`, or the line if there is none.
    fn text(&self, source: Option<&str>) -> Option<&str> {
        source.map_or(Some(self.record.line.as_str()), |name| self.field(name))
    }

    fn output(&mut self, field: &str) {
        if let Some(line) = self.field(field) {
            // Docker's field `log` ends with a line feed.
            *self.record.line = line.trim_end_matches(['\r', '\n']).to_owned();
        }
    }

    fn label_from(&mut self, name: &str, field: &str) {
        if let Some(value) = self.field(field).map(str::to_owned) {
            Arc::make_mut(self.record.labels).insert(name.to_owned(), value);
        }
    }

    fn metadata_from(&mut self, name: &str, field: &str) {
        let value = self.field(field).or_else(|| self.record.labels.get(field).map(String::as_str));
        if let Some(value) = value.filter(|value| !value.is_empty()).map(str::to_owned) {
            self.record.metadata.insert(name.to_owned(), value);
        }
        self.retain_labels(|label| label != field);
    }

    /// Removes the other labels. The mark of an unknown pod stays, because rules and retention classes need it.
    fn retain_labels(&mut self, keeps: impl Fn(&str) -> bool) {
        let keeps = |name: &String| keeps(name) || name == UNKNOWN_LABELS;
        if !self.record.labels.keys().all(keeps) {
            Arc::make_mut(self.record.labels).retain(|name, _| keeps(name));
        }
    }
}

/// Compiles an expression in Go's dialect.
fn regex(expression: &str) -> Result<Regex, String> {
    let translated = translate_regex(expression).map_err(|error| error.to_string())?;
    // Only the last line of a syntax error contains the reason.
    let reason = |error: regex::Error| error.to_string().lines().last().unwrap_or_default().to_owned();
    Regex::new(&translated).map_err(|error| format!("invalid expression {expression:?}: {}", reason(error)))
}

/// Tells whether a text passes a test as it stands, or with its invalid bytes as Latin-1.
fn in_any_reading(text: &str, test: impl Fn(&str) -> bool) -> bool {
    test(text) || Layers::of_latin1(text).is_some_and(|latin1| test(latin1.as_str()))
}

/// Returns the pairs of a map in which an empty value stands for its key.
fn with_defaults(names: &Labels) -> Vec<(String, String)> {
    names.iter().map(|(name, value)| (name.clone(), if value.is_empty() { name } else { value }.clone())).collect()
}

fn label_names(labels: &Labels) -> Result<&Labels, String> {
    logmesh_collect::check_label_names(labels.keys()).map(|()| labels)
}

/// A field with this prefix is the metadata with the rest of its name.
pub const METADATA_PREFIX: &str = "__metadata_";
/// Labels that begin with this are removed after the last stage.
const TEMPORARY_PREFIX: &str = "__";

#[cfg(test)]
mod tests {
    use logmesh_protocol::time::Timestamp;
    use serde_json::{Value, json};

    use super::*;

    /// Returns the line after a stage, or `None` if the stage drops it.
    fn run(stage: Value, line: &str) -> Option<String> {
        let (mut pipeline, mut line) = (compile(&[serde_json::from_value(stage).unwrap()]).unwrap(), line.to_owned());
        let is_kept = pipeline.run(&mut Staged {
            labels: &mut Arc::new(Labels::from([("a".to_owned(), "b".to_owned())])),
            metadata: &mut BTreeMap::new(),
            line: &mut line,
            time: &mut None,
            now: Timestamp::default(),
            is_time_unread: false,
        });
        is_kept.then_some(line)
    }

    #[test]
    fn stages_read_invalid_bytes_as_latin1() {
        let replace = |expression: &str| json!({"replace": {"expression": expression, "replace": "#"}});
        let unless =
            |filter: &str| json!({"match": {"selector": format!("{{a=`b`}} != `{filter}`"), "action": "drop"}});
        let line = r"\xe4 pw=gr\xfcn1 contrase\xf1a=b";
        for (stage, expected) in [
            (replace(r"pw=([\pL\d]+)"), Some(r"\xe4 pw=# contrase\xf1a=b")),
            (replace(r"(?:pw|contraseña)=(\S+)"), Some(r"\xe4 pw=# contrase\xf1a=#")),
            (replace(r"(\\x..)"), Some("# pw=gr#n1 contrase#a=b")),
            (json!({"drop": {"expression": "contraseña="}}), None),
            (json!({"drop": {"expression": "grön"}}), Some(line)),
            (unless("grün"), Some(line)),
            (unless("grön"), None),
        ] {
            assert_eq!(run(stage.clone(), line).as_deref(), expected, "{stage}");
        }
    }
}
