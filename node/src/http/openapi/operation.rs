//! The description of one method on one path, and its parts.

use logmesh_api::changes::{Effect, PREVIEW_PATH};
use schemars::{JsonSchema, Schema, SchemaGenerator};

/// A method on a path.
#[derive(Clone)]
pub(super) struct Operation {
    pub(super) method: &'static str,
    pub(super) path: String,
    /// The name of the function in a generated client. It must not change.
    pub(super) id: String,
    pub(super) summary: String,
    pub(super) parameters: Vec<Parameter>,
    /// Whether the parameters are in a form instead of the URL.
    pub(super) is_form: bool,
    pub(super) body: Option<Content>,
    /// `None` for a 204.
    pub(super) answer: Option<Content>,
    variant: Option<Variant>,
}

/// A parameter in the path, the URL or a form.
#[derive(Clone, Copy)]
pub(super) struct Parameter {
    pub(super) name: &'static str,
    pub(super) description: &'static str,
    /// Empty if there is none.
    pub(super) example: &'static str,
    pub(super) is_required: bool,
    pub(super) schema: fn(&mut SchemaGenerator) -> Schema,
}

/// The body of a request or an answer.
#[derive(Clone, Copy)]
pub(super) struct Content {
    pub(super) media_type: &'static str,
    pub(super) schema: Option<fn(&mut SchemaGenerator) -> Schema>,
}

/// A further operation with the same parameters.
#[derive(Clone, Copy)]
enum Variant {
    Form,
    Preview,
}

/// Returns an operation without parameters, body and answer.
pub(super) fn operation(method: &'static str, path: &str, id: &str, summary: &str) -> Operation {
    let (path, id, summary) = (path.to_owned(), id.to_owned(), summary.to_owned());
    Operation {
        method,
        path,
        id,
        summary,
        parameters: Vec::new(),
        is_form: false,
        body: None,
        answer: None,
        variant: None,
    }
}

/// Returns a query, which takes GET, and POST with a form.
pub(super) fn query(path: &str, id: &str, summary: &str) -> Operation {
    Operation { variant: Some(Variant::Form), ..operation("get", path, id, summary) }
}

/// Returns a change that has a preview.
pub(super) fn change(method: &'static str, path: &str, id: &str, summary: &str) -> Operation {
    Operation { variant: Some(Variant::Preview), ..operation(method, path, id, summary) }
}

impl Operation {
    /// Adds parameters.
    pub(super) fn with(mut self, parameters: &[Parameter]) -> Self {
        self.parameters.extend(parameters);
        self
    }

    /// Moves the parameters into a form.
    pub(super) fn in_form(self) -> Self {
        Self { is_form: true, ..self }
    }

    /// Sets the body of the request.
    pub(super) fn takes(self, body: Content) -> Self {
        Self { body: Some(body), ..self }
    }

    /// Sets the body of the answer.
    pub(super) fn gives(self, answer: Content) -> Self {
        Self { answer: Some(answer), ..self }
    }

    /// Returns the operation, and its form or its preview.
    pub(super) fn with_variants(self) -> impl Iterator<Item = Self> {
        let other = self.variant.map(|variant| match variant {
            Variant::Form => Self { method: "post", id: format!("{}_with_form", self.id), ..self.clone() }.in_form(),
            Variant::Preview => Self {
                path: self.path.replacen("/logmesh/v1", PREVIEW_PATH, 1),
                id: format!("preview_{}", self.id),
                summary: format!("Shows the effect of {}, and changes nothing.", self.id),
                ..self.clone().gives(json::<Effect>())
            },
        });
        [self].into_iter().chain(other)
    }
}

impl Parameter {
    /// Makes the parameter required. The example must be a valid value.
    pub(super) const fn required(self, example: &'static str) -> Self {
        Self { is_required: true, example, ..self }
    }

    /// Adds an example.
    pub(super) const fn like(self, example: &'static str) -> Self {
        Self { example, ..self }
    }
}

/// Returns an optional parameter. A list stands for a parameter that can be repeated.
pub(super) const fn typed<T: JsonSchema>(name: &'static str, description: &'static str) -> Parameter {
    Parameter { name, description, example: "", is_required: false, schema: SchemaGenerator::subschema_for::<T> }
}

/// Returns an optional parameter that is a text.
pub(super) const fn text(name: &'static str, description: &'static str) -> Parameter {
    typed::<String>(name, description)
}

/// Returns an optional parameter that is true or false.
pub(super) const fn flag(name: &'static str, description: &'static str) -> Parameter {
    typed::<bool>(name, description)
}

/// Returns a body in JSON.
pub(super) fn json<T: JsonSchema>() -> Content {
    Content { media_type: "application/json", schema: Some(SchemaGenerator::subschema_for::<T>) }
}

/// Returns a body whose lines are JSON.
pub(super) fn json_lines<T: JsonSchema>() -> Content {
    Content { media_type: "application/x-ndjson", ..json::<T>() }
}

/// A body of lines.
pub(super) const TEXT: Content =
    Content { media_type: "text/plain", schema: Some(SchemaGenerator::subschema_for::<String>) };
/// A body that only the program `logmesh` writes and reads.
pub(super) const BINARY: Content = Content { media_type: "application/octet-stream", schema: None };
/// The parameters of a time range.
pub(super) const RANGE: [Parameter; 3] = [
    text("start", "The start: RFC 3339, nanoseconds since 1970, or seconds with a decimal point."),
    text("end", "The end, which is excluded. The default is now."),
    text("since", "The length of a range without `start`.").like("1h"),
];
/// The parameter with a log query.
pub(super) const QUERY: Parameter = text("query", "A log query in LogQL.").like("{service_name=~\".+\"}");
