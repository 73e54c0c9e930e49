//! `/logmesh/v1/rules`: lists, adds and removes the rules that drop and redact records on all nodes.

use axum::body::Bytes;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use serde_json::Value;

use super::limits;
use super::params::Params;
use super::refusal::Refused;
use super::sorted_json::SortedJson;
use crate::api::rules::ListedRule;
use crate::app::SharedApp;
use crate::intake::run_blocking;
use crate::rules::{Definition, PREFIX, Rule};

/// `GET /logmesh/v1/rules`
pub(super) async fn list(State(app): State<SharedApp>) -> SortedJson<Vec<ListedRule>> {
    let table = app.policies.watch().borrow().clone();
    let rules = table.with_prefix(PREFIX).map(|(key, text)| {
        let (name, rule) = (&key[PREFIX.len()..], serde_json::from_str::<Value>(text).unwrap_or_default());
        let records = app.metrics.limits.rule_records(name, rule["action"].as_str().unwrap_or_default());
        ListedRule { name: name.to_owned(), rule, records }
    });
    SortedJson(rules.collect())
}

/// `POST /logmesh/v1/rules?name=…&action=…`, with the other fields of a [`Definition`] as parameters.
pub(super) async fn add(State(app): State<SharedApp>, uri: Uri) -> Result<StatusCode, Refused> {
    let params = Params::read(&uri, &Bytes::new());
    let name = params.required("name")?.to_owned();
    limits::tenant(&params)?;
    let fields: Value = params.others(&["name"]).into_iter().collect();
    let text = fields.to_string();
    let definition: Definition =
        serde_json::from_value(fields).map_err(|error| Refused::bad_request(format!("parameters: {error}")))?;
    let rule = run_blocking(move || Rule::new(&name, definition)).await?.map_err(Refused::bad_request)?;
    let (key, table) = (format!("{PREFIX}{}", rule.name), app.policies.watch().borrow().clone());
    let conflict = |sentence| Err(Refused::new(StatusCode::CONFLICT, sentence));
    match table.get(&key) {
        Some(known) if serde_json::from_str(known).ok() != Some(rule.definition) => {
            conflict(format!("another rule is named {}; use a new name, and then remove the old rule", rule.name))
        }
        None if table.with_prefix(PREFIX).count() >= RULES_MAX => {
            conflict(format!("there are already {RULES_MAX} rules; remove one, or join regexes with |"))
        }
        Some(_) | None => Ok(app.policies.put(&key, text, None).await.map(|()| StatusCode::NO_CONTENT)?),
    }
}

/// `DELETE /logmesh/v1/rules?name=…`
pub(super) async fn remove(State(app): State<SharedApp>, uri: Uri) -> Result<StatusCode, Refused> {
    let key = format!("{PREFIX}{}", Params::read_known(&uri, &["name"])?.required("name")?);
    if app.policies.watch().borrow().get(&key).is_none() {
        return Err(Refused::new(
            StatusCode::NOT_FOUND,
            "there is no rule with this name; `logmesh rules list` shows all",
        ));
    }
    app.policies.remove(&key).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Maximum number of rules, because each can search every line. A guess.
const RULES_MAX: usize = 100;
