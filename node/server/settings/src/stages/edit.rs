//! The stages that change text: `template`, `replace` and `decolorize`.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::ops::Range;
use std::sync::LazyLock;

use logmesh_collect::{ReplaceStage, TemplateStage};
use logmesh_protocol::reading::Layers;
use logmesh_protocol::time::Timestamp;
use logmesh_template::{Template, TemplateRow};
use regex::Regex;

use super::{Row, regex};

/// Sets a field to the output of a template.
#[derive(Debug)]
pub(super) struct SetField {
    field: String,
    template: Template,
}

/// Replaces the groups of all matches.
#[derive(Debug)]
pub(super) struct Replace {
    source: Option<String>,
    regex: Regex,
    template: Template,
}

/// A part of a text that is replaced.
struct Group<'a> {
    place: Range<usize>,
    /// The field that gets the replacement. Only the first match sets fields.
    field: Option<&'a str>,
}

/// The data of a template: the fields, `.Value` and `.Entry`.
#[derive(Debug)]
struct Scope<'a, 'r, 's> {
    row: &'a Row<'r, 's>,
    value: Option<&'a str>,
}

impl SetField {
    pub(super) fn new(stage: &TemplateStage) -> Result<Self, String> {
        Ok(Self { field: stage.source.clone(), template: parse(&stage.template)? })
    }

    /// Leaves the field as it is if the template fails.
    pub(super) fn apply(&self, row: &mut Row<'_, '_>) {
        if let Some(value) = render(&self.template, row, row.field(&self.field)) {
            row.fields.insert(self.field.clone(), Some(value).filter(|value| !value.is_empty()));
        }
    }
}

impl Replace {
    pub(super) fn new(stage: &ReplaceStage) -> Result<Self, String> {
        Ok(Self { source: stage.source.clone(), regex: regex(&stage.expression)?, template: parse(&stage.replace)? })
    }

    pub(super) fn apply(&self, row: &mut Row<'_, '_>) {
        let Some(text) = row.text(self.source.as_deref()) else { return };
        let mut groups = Vec::from_iter(self.groups(text));
        if let Some(latin1) = Layers::of_latin1(text) {
            let found = self.groups(latin1.as_str()).filter(|group| !group.place.is_empty());
            groups.extend(found.map(|group| Group { place: latin1.origin(group.place), ..group }));
            groups.sort_by_key(|group| (group.place.start, Reverse(group.place.end)));
        }
        if groups.is_empty() {
            return;
        }
        let (mut result, mut copied, mut fields) = (String::new(), 0, Vec::new());
        for Group { place, field } in groups {
            // A group within a replaced one is gone.
            if place.start >= copied {
                let has_room = result.len() < text.len() + GROWTH_BYTES_MAX;
                let value = has_room.then(|| render(&self.template, row, Some(&text[place.clone()]))).flatten();
                let value = value.unwrap_or_else(|| FALLBACK.to_owned());
                result.extend([&text[copied..place.start], &value]);
                fields.extend(field.map(|name| (name.to_owned(), Some(value))));
            }
            copied = copied.max(place.end);
        }
        result.push_str(&text[copied..]);
        match &self.source {
            Some(field) => _ = row.fields.insert(field.clone(), Some(result)),
            None => *row.record.line = result,
        }
        row.fields.extend(fields);
    }

    /// Returns the groups of all matches.
    fn groups(&self, text: &str) -> impl Iterator<Item = Group<'_>> {
        self.regex.captures_iter(text).enumerate().flat_map(move |(at, found)| {
            self.regex.capture_names().enumerate().skip(1).filter_map(move |(number, name)| {
                Some(Group { place: found.get(number)?.range(), field: name.filter(|_| at == 0) })
            })
        })
    }
}

impl TemplateRow for Scope<'_, '_, '_> {
    fn label(&self, name: &str) -> Option<&str> {
        match name {
            "Value" => self.value,
            "Entry" => Some(self.line()),
            _ => self.row.field(name),
        }
    }

    fn each_label<'r>(&'r self, each: &mut dyn FnMut(&'r str, &'r str)) {
        let initial = self.row.initial.keys().filter(|name| !self.row.fields.contains_key(*name));
        let names = initial.chain(self.row.fields.keys()).map(String::as_str).chain(["Value", "Entry"]);
        names.filter_map(|name| Some((name, self.label(name)?))).for_each(|(name, value)| each(name, value));
    }

    fn line(&self) -> &str {
        self.row.record.line.as_str()
    }

    fn timestamp(&self) -> Timestamp {
        self.row.record.time.unwrap_or(self.row.record.now)
    }

    fn now(&self) -> Timestamp {
        self.row.record.now
    }
}

/// Removes the control sequences of ECMA-48, which include colours.
pub(super) fn decolorize(line: &mut String) {
    static CODE: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"\x1b\[[0-?]*[ -/]*[@-~]").expect("the pattern is valid"));
    if let Cow::Owned(plain) = CODE.replace_all(line, "") {
        *line = plain;
    }
}

fn parse(template: &str) -> Result<Template, String> {
    Template::parse("stage", template).map_err(|error| error.to_string())
}

fn render(template: &Template, row: &Row<'_, '_>, value: Option<&str>) -> Option<String> {
    let mut output = String::new();
    template.render(&Scope { row, value }, &mut output).ok().map(|()| output)
}

/// Replaces a group if the template fails, because the group may be a secret.
const FALLBACK: &str = "*";
/// Bytes by which replacements may lengthen a text. Further groups are replaced by [`FALLBACK`].
const GROWTH_BYTES_MAX: usize = 1 << 20;
