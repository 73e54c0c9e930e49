//! The stages `line_format` and `label_format`.

use logmesh_base::time::Timestamp;
use logmesh_template::{Template, TemplateFailure, TemplateRow};

use super::labels::{Kind, RowLabels};
use crate::ast::{FormatValue, LabelFormat};
use crate::error::PlanError;

/// A compiled template for lines.
#[derive(Debug)]
pub(super) struct LineFormat(Template);

impl LineFormat {
    pub(super) fn new(template: &str) -> Result<Self, PlanError> {
        Ok(Self(compile("line", template)?))
    }

    pub(super) fn use_older_times(&mut self) {
        self.0.use_older_times();
    }

    /// Appends the new line to `out`. If the template fails, sets the error of the line and returns false.
    pub(super) fn render(&self, line: &str, now: Timestamp, row: &mut RowLabels<'_>, out: &mut String) -> bool {
        let rendered = self.0.render(&Labelled { labels: row, line, now }, out);
        if let Err(failure) = &rendered {
            row.fields.set_error(TEMPLATE_ERROR, failure.to_string());
        }
        rendered.is_ok()
    }
}

/// The compiled assignments of a `label_format` stage.
#[derive(Debug)]
pub(super) struct Formats(Vec<(String, Format)>);

#[derive(Debug)]
enum Format {
    Rename(String),
    Template(Box<Template>),
}

/// The output of a template, and its origin if it is a copy of a label.
struct Rendered {
    value: String,
    origin: Option<(Kind, String)>,
}

impl Formats {
    /// Compiles the assignments of a stage.
    pub(super) fn new(formats: &[LabelFormat]) -> Result<Self, PlanError> {
        let format = |format: &LabelFormat| {
            let compiled = match &format.value {
                FormatValue::Rename(from) => Format::Rename(from.clone()),
                FormatValue::Template(template) => Format::Template(Box::new(compile("label", template)?)),
            };
            Ok((format.label.clone(), compiled))
        };
        Ok(Self(formats.iter().map(format).collect::<Result<_, PlanError>>()?))
    }

    pub(super) fn use_older_times(&mut self) {
        for (_, format) in &mut self.0 {
            if let Format::Template(template) = format {
                template.use_older_times();
            }
        }
    }

    /// Applies the assignments in order. All templates of a stage see the labels as they were before the first
    /// template, so a stage can swap two labels. If a template fails, its label is not set, and the line gets an error.
    pub(super) fn apply(&self, line: &str, now: Timestamp, row: &mut RowLabels<'_>) {
        let is_template = |(_, format): &(String, Format)| matches!(format, Format::Template(_));
        let first = self.0.iter().position(is_template).unwrap_or(self.0.len());
        let (before, others) = self.0.split_at(first);
        for (label, format) in before {
            format.apply(label, None, row);
        }
        let (mut bytes, seen) = (row.fields.formatted_bytes, Labelled { labels: row, line, now });
        let render = |(_, format): &(String, Format)| {
            let rendered = (bytes <= FORMATTED_BYTES_MAX).then(|| format.render(&seen)).flatten();
            bytes += rendered.iter().flatten().map(|rendered| rendered.value.len()).sum::<usize>();
            rendered
        };
        let values: Vec<_> = others.iter().map(render).collect();
        row.fields.formatted_bytes = bytes;
        for ((label, format), value) in others.iter().zip(values) {
            format.apply(label, value, row);
        }
    }
}

impl Format {
    /// Renders the template. Returns `None` for a rename.
    fn render(&self, seen: &Labelled<'_, '_>) -> Option<Result<Rendered, TemplateFailure>> {
        let Format::Template(template) = self else { return None };
        let origin = template.only_label().and_then(|name| seen.labels.owned_origin(name));
        let mut value = String::new();
        Some(template.render(seen, &mut value).map(|()| Rendered { value, origin }))
    }

    fn apply(&self, label: &str, rendered: Option<Result<Rendered, TemplateFailure>>, row: &mut RowLabels<'_>) {
        if row.fields.formatted_bytes > FORMATTED_BYTES_MAX {
            let details = format!("label_format has written more than {FORMATTED_BYTES_MAX} bytes for this line");
            return row.fields.set_error(TEMPLATE_ERROR, details);
        }
        match (self, rendered) {
            (Format::Rename(from), _) => row.rename(from, label),
            (Format::Template(_), Some(Ok(Rendered { value, origin }))) => {
                row.set(label, &value);
                row.set_origin(label, origin);
            }
            (Format::Template(_), Some(Err(failure))) => row.fields.set_error(TEMPLATE_ERROR, failure.to_string()),
            (Format::Template(_), None) => {}
        }
    }
}

/// Compiles a template. `name` identifies it in error messages.
pub(crate) fn compile(name: &'static str, template: &str) -> Result<Template, PlanError> {
    Template::parse(name, template).map_err(|error| PlanError::Template(error.to_string()))
}

/// The data of a line that templates can access.
#[derive(Debug)]
struct Labelled<'r, 'a> {
    labels: &'r RowLabels<'a>,
    line: &'r str,
    now: Timestamp,
}

impl TemplateRow for Labelled<'_, '_> {
    fn label(&self, name: &str) -> Option<&str> {
        self.labels.value(name)
    }

    fn each_label<'r>(&'r self, each: &mut dyn FnMut(&'r str, &'r str)) {
        self.labels.iter().for_each(|(name, value)| each(name, value));
    }

    fn line(&self) -> &str {
        self.line
    }

    fn timestamp(&self) -> Timestamp {
        self.labels.timestamp
    }

    fn now(&self) -> Timestamp {
        self.now
    }
}

const TEMPLATE_ERROR: &str = "TemplateFormatErr";
/// Maximum bytes of all values that the stages `label_format` compute or rename for one line.
const FORMATTED_BYTES_MAX: usize = 4 << 20;
