//! Traces labels and the line of a pipeline back to the stored entry.

use std::cell::Cell;
use std::ops::RangeInclusive;

use logmesh_base::condition::{Condition, DECODINGS_MAX, Field, FieldSource, Spelling};
use logmesh_base::reading::{is_joined, wrappers};

use crate::access;
use crate::ast::{Extraction, FormatValue, LabelFormat, Stage};
use crate::paths::{PathStep, parse_path};
use crate::pipeline::bare_name;

/// The stages so far that set labels, and the current line.
pub(super) struct Origins<'a> {
    /// Each stage with the line that it sees.
    stages: Vec<(&'a Stage, Option<Line>)>,
    /// `None` if nothing is known about the line.
    line: Option<Line>,
    /// The size of the conditions that may still be derived. Each value counts once for each origin.
    size_left: Cell<usize>,
}

/// The requirement that a filter puts on a label.
pub(super) enum Demand {
    /// It exists. It may be empty.
    Exists,
    /// It is one of these texts, none of which is empty. The case of ASCII letters may differ.
    OneOf(Vec<String>),
    /// It is not empty, and meets this condition on texts.
    Contains(Condition),
    /// It exists, and is one of these numbers or, with `admits_others`, not a number.
    Number { numbers: RangeInclusive<f64>, admits_others: bool },
}

/// How a line or a label relates to the texts of the entry (see [`Condition`]).
#[derive(Clone, Default)]
struct Line {
    /// Whether a stage has replaced the stored line.
    is_changed: bool,
    /// How often escapes were decoded, at most.
    decodings: u8,
    /// Whether it may be only a part of a text.
    is_part: bool,
    /// It may also be a stream label with one of these names.
    stream_labels: Vec<String>,
}

/// A place from which a label can come.
struct Origin {
    /// The label as a line.
    text: Line,
    place: Place,
    field: Option<(FieldSource, String)>,
    /// Whether the label can also be something that is not a [`Field`], such as an array, or empty for a missing field.
    has_non_fields: bool,
}

/// Where a label is within a text.
enum Place {
    /// It is a whole value.
    Value,
    /// It comes after the first text, and before one of the others.
    Between(String, Vec<String>),
    /// It is the field of an access log with this name.
    Captured(String),
    /// It is in no text, but a label of the stream.
    Stream,
    /// The stage `fields` finds the label with this name in an unusual spelling, or within one of these wrappers.
    Hidden(String, Vec<&'static str>),
}

impl<'a> Origins<'a> {
    /// Returns the origins before the first stage.
    pub(super) fn new() -> Self {
        Self { stages: Vec::new(), line: Some(Line::default()), size_left: Cell::new(SIZE_MAX) }
    }

    /// Adds the next stage.
    pub(super) fn add(&mut self, stage: &'a Stage) {
        let before = self.line.clone();
        self.line = match stage {
            Stage::Unpack => before.as_ref().and_then(Line::decoded),
            // If the template fails, the line stays.
            Stage::LineFormat(template) => {
                only_label(template).and_then(|name| self.origins(name)).and_then(|origins| {
                    // Without its colours, a value is no part of a text.
                    origins.iter().all(|origin| !matches!(origin.place, Place::Hidden(..))).then_some(())?;
                    Some(origins.into_iter().map(|origin| origin.text).fold(before.clone()?, Line::or))
                })
            }
            Stage::Decolorize => None,
            _ => before.clone(),
        };
        self.stages.push((stage, before));
    }

    /// Converts a condition on the current line into one on the entry.
    pub(super) fn of_line(&self, condition: Condition) -> Condition {
        self.line.as_ref().map_or(Condition::ALWAYS, |line| line.or_stream_labels(condition))
    }

    /// Returns the condition for entries whose label meets a demand.
    pub(super) fn of_label(&self, name: &str, demand: &Demand) -> Condition {
        let Some(origins) = self.origins(name) else { return Condition::ALWAYS };
        let size = origins.len() * if let Demand::OneOf(values) = demand { values.len() } else { 1 };
        let Some(size_left) = self.size_left.get().checked_sub(size) else { return Condition::ALWAYS };
        self.size_left.set(size_left);
        Condition::any(origins.iter().map(|origin| origin.condition(demand)))
    }

    /// Whether a stage has computed the label, or the line from which it is extracted.
    pub(super) fn is_computed(&self, name: &str) -> bool {
        !name.contains("__") && self.origins(name).is_none()
    }

    /// Whether a stage may give the label a value even if the line lacks its field.
    pub(super) fn has_default(&self, name: &str) -> bool {
        self.origins(name)
            .is_some_and(|origins| origins.iter().any(|origin| origin.has_non_fields && origin.field.is_some()))
    }

    /// Returns all places from which a label can come, or `None` if they are not known.
    fn origins(&self, name: &str) -> Option<Vec<Origin>> {
        let (mut names, mut origins) = (vec![name], Vec::new());
        for (stage, line) in self.stages.iter().rev() {
            if let Stage::LabelFormat(formats) = stage {
                add_former_names(formats, &mut names)?;
            }
            for name in with_bare(&names) {
                origins.extend(extracted(stage, line.as_ref(), name)?);
            }
        }
        // The pipeline and the server add labels such as `__error__` and `__tenant_id__`.
        if names.iter().any(|name| name.contains("__")) {
            return None;
        }
        let metadata = with_bare(&names).map(|name| Origin {
            text: Line { is_changed: true, ..Line::default() },
            place: Place::Value,
            field: Some((FieldSource::Metadata, name.to_owned())),
            has_non_fields: false,
        });
        origins.extend(metadata);
        let stream_labels = names.iter().map(|name| (*name).to_owned()).collect();
        let text = Line { is_changed: true, stream_labels, ..Line::default() };
        origins.push(Origin { text, place: Place::Stream, field: None, has_non_fields: false });
        Some(origins)
    }
}

/// Adds the names that the labels `names` had before a stage `label_format`. Returns `None` if it may compute one of them.
fn add_former_names<'a>(formats: &'a [LabelFormat], names: &mut Vec<&'a str>) -> Option<()> {
    for format in formats.iter().rev() {
        match &format.value {
            _ if !names.contains(&format.label.as_str()) => {}
            FormatValue::Rename(from) if names.len() < NAMES_MAX => names.push(from),
            FormatValue::Rename(_) | FormatValue::Template(_) => return None,
        }
    }
    Some(())
}

/// Returns the names, and those from which they can arise if a name is taken.
fn with_bare<'a>(names: &[&'a str]) -> impl Iterator<Item = &'a str> {
    names.iter().flat_map(|name| [Some(*name), bare_name(name)]).flatten()
}

/// Returns the places from which a stage extracts the label `name`, or `None` if they are not known.
fn extracted(stage: &Stage, line: Option<&Line>, name: &str) -> Option<Vec<Origin>> {
    let member = |source, key: &str, has_non_fields| {
        let line = line?;
        let place = if line.is_part { Place::anywhere() } else { Place::Value };
        let field = (!line.is_changed).then(|| (source, key.to_owned()));
        Some(Origin { text: line.decoded()?, place, field, has_non_fields })
    };
    let part = |place| {
        let text = Line { is_changed: true, is_part: true, ..line?.clone() };
        Some(vec![Origin { text, place, field: None, has_non_fields: false }])
    };
    let named = |field: &&Extraction| field.label == name;
    let is_captured = |text: &str| text.contains(&format!("<{name}>"));
    match stage {
        Stage::Json(fields) if !fields.is_empty() => {
            let at_path = |field: &Extraction| match keys_of(&field.expression) {
                Some(keys) => member(FieldSource::Json, &keys, true),
                None => Some(Origin { place: Place::anywhere(), field: None, ..member(FieldSource::Json, "", true)? }),
            };
            fields.iter().filter(named).map(at_path).collect()
        }
        Stage::Json(_) | Stage::Unpack => Some(vec![member(FieldSource::Json, name, false)?]),
        Stage::Logfmt { fields, keep_empty, .. } if fields.is_empty() => {
            Some(vec![member(FieldSource::Logfmt, name, *keep_empty)?])
        }
        Stage::Logfmt { fields, .. } => {
            fields.iter().filter(named).map(|field| member(FieldSource::Logfmt, &field.expression, true)).collect()
        }
        Stage::Fields(keys) => {
            line.filter(|line| !line.is_changed)?;
            let hidden = part(Place::Hidden(name.to_owned(), wrappers(keys)))?;
            let members = [member(FieldSource::Json, name, false)?, member(FieldSource::Logfmt, name, false)?];
            let captured =
                if access::NAMES.contains(&name) { part(Place::Captured(name.to_owned()))? } else { Vec::new() };
            Some(members.into_iter().chain(captured).chain(hidden).collect())
        }
        Stage::Pattern(pattern) if is_captured(pattern) => part(Place::of_capture(pattern, name, line?.is_part)),
        Stage::Regexp(regex) if is_captured(regex) => part(Place::anywhere()),
        _ => Some(Vec::new()),
    }
}

/// Returns the keys of a JSON path with dots between them, or `None` if it leads into an array.
fn keys_of(path: &str) -> Option<String> {
    let key = |step| if let PathStep::Key(key) = step { Some(key) } else { None };
    Some(parse_path(path).ok()?.into_iter().map(key).collect::<Option<Vec<String>>>()?.join("."))
}

/// Returns the label if the template consists of it, as `{{.message}}` does.
fn only_label(template: &str) -> Option<&str> {
    let name = template.strip_prefix("{{")?.strip_suffix("}}")?.trim_matches(' ').strip_prefix('.')?;
    let is_name = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    (is_name && name.starts_with(|first: char| !first.is_ascii_digit())).then_some(name)
}

impl Line {
    /// Returns a value within this line.
    fn decoded(&self) -> Option<Self> {
        (self.decodings < DECODINGS_MAX).then(|| Self {
            is_changed: true,
            decodings: self.decodings + 1,
            ..self.clone()
        })
    }

    /// Returns a line that is this one or the other.
    fn or(mut self, other: Self) -> Self {
        self.stream_labels.extend(other.stream_labels);
        self.stream_labels.sort_unstable();
        self.stream_labels.dedup();
        let (decodings, is_part) = (self.decodings.max(other.decodings), self.is_part || other.is_part);
        Self { is_changed: true, decodings, is_part, ..self }
    }

    fn or_stream_labels(&self, condition: Condition) -> Condition {
        let labels = self.stream_labels.iter().map(|name| Condition::StreamLabel(name.clone(), None));
        Condition::any(labels.chain([condition]))
    }
}

impl Origin {
    /// Returns the condition for entries with a label from here that meets a demand.
    fn condition(&self, demand: &Demand) -> Condition {
        match (&self.place, demand) {
            (Place::Stream, Demand::OneOf(values)) => {
                Condition::any(self.text.stream_labels.iter().flat_map(|name| {
                    values.iter().map(|value| Condition::StreamLabel(name.clone(), Some(value.clone())))
                }))
            }
            (Place::Stream, _) => self.text.or_stream_labels(Condition::Any(Vec::new())),
            (Place::Hidden(name, wrappers), _) => hidden(name, wrappers, &self.condition_on_texts(demand)),
            (Place::Value | Place::Between(..) | Place::Captured(_), _) => {
                self.text.or_stream_labels(self.condition_on_texts(demand))
            }
        }
    }

    fn condition_on_texts(&self, demand: &Demand) -> Condition {
        let any_number = || -f64::INFINITY..=f64::INFINITY;
        match demand {
            Demand::Exists => self.field(any_number(), true),
            Demand::Contains(text) => Condition::all([self.field(any_number(), true), text.clone()]),
            Demand::Number { numbers, admits_others } => self.field(numbers.clone(), *admits_others),
            Demand::OneOf(values) => Condition::any(values.iter().map(|value| {
                let field = match value.parse::<f64>() {
                    Ok(number) if number.is_finite() => self.field(number..=number, false),
                    _ => self.field(any_number(), true),
                };
                Condition::all([field, self.place.condition(value)])
            })),
        }
    }

    fn field(&self, numbers: RangeInclusive<f64>, admits_others: bool) -> Condition {
        match self.field.clone() {
            Some((source, name)) if !(admits_others && self.has_non_fields) => {
                Condition::Field(Field { source, name, numbers, admits_others })
            }
            Some(_) | None => Condition::ALWAYS,
        }
    }
}

/// Returns the condition for [`Place::Hidden`], given that for the texts of the value.
fn hidden(name: &str, wrappers: &[&str], value: &Condition) -> Condition {
    let word =
        name.split('_').max_by_key(|word| word.len()).filter(|it| !it.is_empty() && !access::NAMES.contains(&name));
    let texts = |is_kept: fn(u8) -> bool| {
        Condition::all(word.map(|it| Condition::Text(it.into())).into_iter().chain([runs(value, is_kept)]))
    };
    let wrapper = |key: &&str| {
        let (name, numbers) = ((*key).to_owned(), -f64::INFINITY..=f64::INFINITY);
        Condition::Field(Field { source: FieldSource::Json, name, numbers, admits_others: true })
    };
    let is_unusual = Condition::Unusual(Spelling::Pairs, Box::new(Condition::ALWAYS));
    let may_hide = Condition::any(wrappers.iter().map(wrapper).chain([is_unusual]));
    // Behind two wrappers, the index has not decoded the strings of a line.
    let keys = wrappers.iter().filter_map(|key| key.rsplit('_').next()).map(|key| Condition::Text(key.into()));
    let nested = Condition::all([Condition::any(keys), texts(|byte| byte.is_ascii() && is_joined(byte))]);
    // An escape of rsyslog can stand for a control character.
    let plain = Condition::all([may_hide, Condition::any([texts(|byte| byte >= b' '), nested.clone()])]);
    Condition::any([plain, Condition::Unusual(Spelling::Codes, Box::new(Condition::any([texts(is_joined), nested])))])
}

/// Divides the texts of a condition into their runs of the bytes that are kept.
fn runs(condition: &Condition, is_kept: fn(u8) -> bool) -> Condition {
    match condition {
        Condition::All(parts) => Condition::all(parts.iter().map(|part| runs(part, is_kept))),
        Condition::Any(parts) => Condition::any(parts.iter().map(|part| runs(part, is_kept))),
        Condition::Text(text) | Condition::Value(text) => {
            let runs = text.split(|byte| !is_kept(*byte)).filter(|run| !run.is_empty());
            Condition::all(runs.take(RUNS_MAX).map(|run| Condition::Text(run.to_vec())))
        }
        Condition::Token(_) => condition.clone(),
        Condition::StreamLabel(..) | Condition::Field(_) | Condition::Unusual(..) => Condition::ALWAYS,
    }
}

impl Place {
    fn anywhere() -> Self {
        Self::Between(String::new(), vec![String::new()])
    }

    /// Returns the place of a capture of `pattern`. If the line lacks the text after it, it extends to the end of the line.
    fn of_capture(pattern: &str, name: &str, is_part: bool) -> Self {
        let (before, after) = pattern.split_once(&format!("<{name}>")).unwrap_or_default();
        let ends = after.chars().next().into_iter().chain(['\n']).map(String::from);
        let before = before.rsplit('>').next().unwrap_or_default();
        Self::Between(before.to_owned(), if is_part { vec![String::new()] } else { ends.collect() })
    }

    fn condition(&self, value: &str) -> Condition {
        match self {
            Self::Value | Self::Stream => Condition::Value(value.into()),
            Self::Captured(name) | Self::Hidden(name, _) => {
                let tokens = Condition::tokens(value, [false, access::LEADING.contains(&name.as_str())]);
                Condition::all([tokens, Condition::Text(value.into())])
            }
            Self::Between(before, ends) => {
                Condition::any(ends.iter().map(|end| Condition::Text(format!("{before}{value}{end}").into())))
            }
        }
    }
}

/// Maximum runs into which a text is divided. Further ones are left out.
const RUNS_MAX: usize = 8;
/// Maximum names that a label is traced through.
const NAMES_MAX: usize = 4;
/// Maximum of [`Origins::size_left`].
const SIZE_MAX: usize = 4096;
