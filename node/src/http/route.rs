//! The declaration of a route. It gives the router, the right and the OpenAPI description, and through these the manual's
//! reference and the types of the page.

use axum::handler::Handler;
use axum::routing::{self, MethodRouter};
use logmesh_access::{Right, Rule};
use logmesh_api::changes::{Effect, PREVIEW_PATH};
use schemars::{JsonSchema, Schema, SchemaGenerator};

use super::changes::Reader;
use crate::app::SharedApp;

/// A method on a path.
#[derive(Clone)]
pub(super) struct Route {
    pub(super) group: Group,
    /// The path in the router.
    pub(super) pattern: &'static str,
    pub(super) handlers: MethodRouter<SharedApp>,
    /// Empty if the route has no description.
    pub(super) method: &'static str,
    /// The path in the description.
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
    pub(super) variant: Option<Variant>,
}

/// Says which clients may use a route, and on which nodes.
#[derive(Clone, Copy)]
pub(super) struct Group {
    pub(super) rule: Rule,
    /// Whether the audit trail leaves out its reads.
    pub(super) is_unaudited: bool,
    pub(super) needs_member: bool,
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
pub(super) enum Variant {
    Form,
    /// Previews the change that the reader returns. Without a reader, it previews an undo.
    Preview(Option<Reader>),
}

/// Returns a route without a description, such as one of Loki's.
pub(super) fn plain(group: Group, pattern: &'static str, handlers: MethodRouter<SharedApp>) -> Route {
    let (path, (method, id, summary, parameters, is_form, body, answer, variant)) = (pattern.into(), <_>::default());
    Route { group, pattern, handlers, method, path, id, summary, parameters, is_form, body, answer, variant }
}

pub(super) fn get<T: 'static>(group: Group, path: Path, handler: impl Handler<T, SharedApp>, id: &str) -> Route {
    Route { method: "get", id: id.to_owned(), ..plain(group, path, routing::get(handler)) }
}

pub(super) fn post<T: 'static>(group: Group, path: Path, handler: impl Handler<T, SharedApp>, id: &str) -> Route {
    Route { method: "post", id: id.to_owned(), ..plain(group, path, routing::post(handler)) }
}

pub(super) fn delete<T: 'static>(group: Group, path: Path, handler: impl Handler<T, SharedApp>, id: &str) -> Route {
    Route { method: "delete", id: id.to_owned(), ..plain(group, path, routing::delete(handler)) }
}

/// Returns a query, which takes GET, and POST with a form.
pub(super) fn query<T: 'static>(path: Path, handler: impl Handler<T, SharedApp>, id: &str) -> Route {
    let route = get(READ, path, handler.clone(), id);
    Route { handlers: route.handlers.post(handler), variant: Some(Variant::Form), ..route }
}

type Path = &'static str;

impl Route {
    /// Sets the summary.
    pub(super) fn about(self, summary: &str) -> Self {
        Self { summary: summary.to_owned(), ..self }
    }

    /// Declares a change for the handler, and gives it a preview.
    pub(super) fn changes(self, read: Reader) -> Self {
        let handlers = self.handlers.route_layer(axum::Extension(read));
        Self { handlers, variant: Some(Variant::Preview(Some(read))), ..self }
    }

    /// Adds the preview of an undo.
    pub(super) fn undoes(self) -> Self {
        Self { variant: Some(Variant::Preview(None)), ..self }
    }

    /// Describes one value of `{kind}` in the path. The values must be declared in a row.
    pub(super) fn of_kind(self, kind: &str) -> Self {
        Self { path: self.path.replace("{kind}", kind), ..self }
    }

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
            Variant::Preview(_) => Self {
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

pub(super) const OPEN: Group = Group { rule: Rule::Open, is_unaudited: false, needs_member: false };
pub(super) const FORWARDER: Group = Group { rule: Rule::Forwarder, ..OPEN };
pub(super) const ANY_TOKEN: Group = Group { rule: Rule::AnyToken, ..OPEN };
pub(super) const PUSH: Group = Group { rule: Rule::Needs(Right::Push), ..OPEN };
pub(super) const READ: Group = Group { rule: Rule::Needs(Right::Read), ..OPEN };
pub(super) const SAVE: Group = Group { rule: Rule::Needs(Right::Save), ..OPEN };
pub(super) const ALERT: Group = Group { rule: Rule::Needs(Right::Alert), ..OPEN };
pub(super) const DELETE: Group = Group { rule: Rule::Needs(Right::Delete), ..OPEN };
pub(super) const METRICS: Group = Group { rule: Rule::Needs(Right::Metrics), ..OPEN };
pub(super) const ADMIN: Group = Group { rule: Rule::Needs(Right::Admin), ..OPEN };
/// The routes that describe the mesh and what people have saved, and return nothing from records.
pub(super) const LIST: Group = Group { is_unaudited: true, ..READ };
/// The routes that change who belongs to a mesh, or that restore the records of other hosts.
pub(super) const ON_MEMBER: Group = Group { needs_member: true, ..ADMIN };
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
