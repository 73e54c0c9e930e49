//! The table of tools. A tool is the type of its arguments, whose doc comments become its description.

mod aggregate;
mod alerts;
mod compare;
mod context;
mod fields;
mod overview;
mod patterns;
mod search;

use std::ops::RangeInclusive;
use std::sync::LazyLock;

use futures::FutureExt;
use futures::future::BoxFuture;
use rmcp::model::{self, JsonObject, ToolAnnotations};
use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::Node;
use crate::answer::Failure;
use crate::call::{Call, check_length, within};

/// A tool with its description.
pub(crate) struct Entry {
    described: model::Tool,
    run: for<'a> fn(JsonObject, &'a mut Call) -> BoxFuture<'a, Result<(), Failure>>,
}

/// The arguments of a tool.
trait Tool: DeserializeOwned + JsonSchema + Send + 'static {
    /// Adds the result to the answer of `call`.
    fn run(self, call: &mut Call) -> impl Future<Output = Result<(), Failure>> + Send;
}

static TOOLS: LazyLock<[Entry; 8]> = LazyLock::new(|| {
    [
        Entry::new::<overview::Overview>("overview"),
        Entry::new::<search::Search>("search"),
        Entry::new::<context::Context>("context"),
        Entry::new::<aggregate::Aggregate>("aggregate"),
        Entry::new::<fields::Fields>("fields"),
        Entry::new::<patterns::Patterns>("patterns"),
        Entry::new::<compare::Compare>("compare"),
        Entry::new::<alerts::Alerts>("alerts"),
    ]
});

/// Returns the descriptions of all tools.
pub(crate) fn list() -> Vec<model::Tool> {
    TOOLS.iter().map(|entry| entry.described.clone()).collect()
}

/// Returns the tool with this name.
pub(crate) fn find(name: &str) -> Option<&'static Entry> {
    TOOLS.iter().find(|entry| entry.described.name == name)
}

impl Entry {
    fn new<T: Tool>(name: &'static str) -> Self {
        let settings = SchemaSettings::draft2020_12().with(|settings| settings.inline_subschemas = true);
        let mut root = settings.into_generator().into_root_schema_for::<T>();
        let (description, mut properties) = (root.remove("description"), root.remove("properties").unwrap_or_default());
        properties[BUDGET] = json!({
            "type": "integer", "minimum": BYTES.start(), "maximum": BYTES.end(),
            "description": format!("Maximum size of the answer. Default: {BYTES_DEFAULT}."),
        });
        // Descriptions name the defaults, and some clients refuse formats such as `uint`.
        let fields = properties.as_object_mut().into_iter().flat_map(|all| all.values_mut());
        fields.filter_map(Value::as_object_mut).for_each(|it| it.retain(|key, _| key != "default" && key != "format"));
        let mut schema =
            JsonObject::from_iter([("properties".to_owned(), properties), ("type".to_owned(), "object".into())]);
        schema.extend(root.remove("required").map(|required| ("required".to_owned(), required)));
        let description = description.as_ref().and_then(Value::as_str).unwrap_or_default().replace('\n', " ");
        let described = model::Tool::new(name, description, schema);
        Self { described: described.annotate(ToolAnnotations::new().read_only(true).open_world(false)), run: run::<T> }
    }

    /// Returns the text of the answer. Refuses unknown arguments, because a misspelt one would select too much.
    pub(crate) async fn call(&self, node: &Node, mut arguments: JsonObject) -> Result<String, Failure> {
        arguments.retain(|_, value| !value.is_null());
        let known = &self.described.input_schema["properties"];
        for (name, value) in &arguments {
            let kind = known[name]["type"].as_str().ok_or_else(|| {
                let names = Vec::from_iter(known.as_object().into_iter().flatten().map(|(name, _)| name.as_str()));
                Failure(format!("there is no argument {name}; use {}", names.join(", ")))
            })?;
            match (kind, value) {
                ("string", Value::String(text)) => check_length(name, text)?,
                ("integer", Value::Number(number)) if number.is_u64() => {}
                ("array", Value::Array(_)) => check_length(name, &value.to_string())?,
                ("integer", _) => return Err(Failure(format!("{name} must be a whole number"))),
                _ => return Err(Failure(format!("{name} must have the type {kind}"))),
            }
        }
        let budget = arguments.remove(BUDGET).and_then(|bytes| usize::try_from(bytes.as_u64()?).ok());
        let mut call = Call::new(node.clone(), within(BUDGET, budget, BYTES_DEFAULT, BYTES)?);
        (self.run)(arguments, &mut call).await?;
        call.finish()
    }
}

fn run<T: Tool>(arguments: JsonObject, call: &mut Call) -> BoxFuture<'_, Result<(), Failure>> {
    let tool = serde_json::from_value::<T>(arguments.into()).map_err(|error| Failure(format!("arguments: {error}")));
    async move { tool?.run(call).await }.boxed()
}

/// The argument that all tools have.
const BUDGET: &str = "max_bytes";
/// The allowed budgets of an answer. Clients cut or refuse results of about 25,000 tokens.
const BYTES: RangeInclusive<usize> = 1_000..=64_000;
/// The default budget, which is about 2,000 tokens.
const BYTES_DEFAULT: usize = 6_000;
