//! The OpenAPI description of the routes under `/logmesh/v1`. Schemas come from the types.

use logmesh_access::Rule;
use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use schemars::{Schema, SchemaGenerator};
use serde_json::{Map, Value, json};

use super::route::{Content, Parameter, Route};

/// Returns the description, in OpenAPI 3.1.
pub(super) fn describe(routes: Vec<Route>) -> Value {
    let settings = SchemaSettings::draft2020_12().with_transform(RecursiveTransform(without_rust));
    let mut writer = Writer {
        requests: settings.clone().with(|it| it.inline_subschemas = true).into_generator(),
        answers: settings
            .for_serialize()
            .with(|it| it.definitions_path = "/components/schemas".into())
            .into_generator(),
    };
    let mut paths = json!({});
    for operation in routes.into_iter().filter(|route| !route.method.is_empty()).flat_map(Route::with_variants) {
        paths[&operation.path][operation.method] = writer.operation(&operation, operation.group.rule);
    }
    let bearer =
        json!({ "type": "http", "scheme": "bearer", "description": "A node on loopback needs none by default." });
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Logmesh", "version": env!("CARGO_PKG_VERSION"), "description": ABOUT },
        "paths": paths,
        "components": { "schemas": writer.answers.take_definitions(true), "securitySchemes": { "token": bearer } },
    })
}

/// Writes operations. A field with a default is optional in a request, but present in an answer.
struct Writer {
    requests: SchemaGenerator,
    answers: SchemaGenerator,
}

impl Writer {
    fn operation(&mut self, operation: &Route, rule: Rule) -> Value {
        let Route { id, summary, path, body, answer, is_form, .. } = operation;
        let is_in_path = |parameter: &Parameter| path.contains(&format!("{{{}}}", parameter.name));
        let (in_form, in_url): (Vec<&Parameter>, _) =
            operation.parameters.iter().partition(|it| *is_form && !is_in_path(it));
        let mut parameters = Vec::from_iter(in_url.into_iter().map(|parameter| {
            let (place, schema) = (if is_in_path(parameter) { "path" } else { "query" }, self.parameter(parameter));
            json!({ "name": parameter.name, "in": place, "required": parameter.is_required, "schema": schema })
        }));
        if matches!(rule, Rule::Needs(_)) {
            let schema = json!({ "type": "string", "description": TENANT, "examples": ["default"] });
            parameters.push(json!({ "name": "X-Scope-OrgID", "in": "header", "required": false, "schema": schema }));
        }
        let refusal = json!({ "description": "Why it was refused.", "content": { "text/plain": { "schema": { "type": "string" } } } });
        let mut described = json!({
            "operationId": id, "summary": summary, "x-right": rule.name(), "parameters": parameters,
            "security": if rule == Rule::Open { json!([]) } else { json!([{ "token": [] }]) },
            "responses": { "default": refusal },
        });
        match answer {
            Some(answer) => {
                described["responses"]["200"] =
                    json!({ "description": "Success.", "content": content(&mut self.answers, answer) });
            }
            None => described["responses"]["204"] = json!({ "description": "Success." }),
        }
        if let Some(body) = body {
            described["requestBody"] = json!({ "content": content(&mut self.requests, body) });
        } else if *is_form {
            described["requestBody"] = self.form(&in_form);
        }
        described
    }

    fn form(&mut self, parameters: &[&Parameter]) -> Value {
        let properties = Map::from_iter(parameters.iter().map(|it| (it.name.to_owned(), self.parameter(it))));
        let required = Vec::from_iter(parameters.iter().filter(|it| it.is_required).map(|it| it.name));
        let schema = json!({ "type": "object", "properties": properties, "required": required });
        json!({ "required": !required.is_empty(), "content": { "application/x-www-form-urlencoded": { "schema": schema } } })
    }

    fn parameter(&mut self, Parameter { description, example, schema, .. }: &Parameter) -> Value {
        let mut schema = schema(&mut self.requests).to_value();
        schema["description"] = (*description).into();
        if !example.is_empty() {
            schema["examples"] = if schema["type"] == "array" { json!([[example]]) } else { json!([example]) };
        }
        schema
    }
}

fn content(generator: &mut SchemaGenerator, Content { media_type, schema }: &Content) -> Value {
    let Some(schema) = schema else { return json!({ *media_type: {} }) };
    let mut schema = schema(generator);
    generator.transforms_mut().for_each(|transform| transform.transform(&mut schema));
    json!({ *media_type: { "schema": schema } })
}

/// Removes what concerns only readers of the code: defaults for other releases, and sentences with links to items.
fn without_rust(schema: &mut Schema) {
    schema.remove("default");
    if let Some(Value::String(text)) = schema.remove("description") {
        let text = text.replace('\n', " ").replace("`None`", "`null`");
        let kept = String::from_iter(text.split_inclusive(". ").filter(|sentence| !sentence.contains("[`")));
        if !kept.is_empty() {
            schema.insert("description".to_owned(), kept.trim().into());
        }
    }
}

const ABOUT: &str = "The routes that Logmesh adds to Loki's HTTP API. `x-right` is the right that a token needs. Later \
    releases add fields and values, so ignore unknown ones. An answer of the type application/x-ndjson has one line of \
    JSON for each slice of the time range, and its schema is that of a line.";
const TENANT: &str = "The tenant, or for queries several with | between them. The default is those of the token. Routes \
    that concern no tenant's data ignore it.";
