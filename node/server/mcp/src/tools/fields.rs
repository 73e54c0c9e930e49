//! `fields`: the names by which lines can be selected and grouped.

use logmesh_api::fields::{LIST_PATH, SavedField};
use schemars::JsonSchema;
use serde::Deserialize;

use super::Tool;
use crate::answer::{Failure, List};
use crate::call::{Call, Selection};
use crate::text::{name, sentence};
use crate::why::explain;

/// Lists the labels of the selected streams, and the fields of the newest lines with their types. Use them in queries as
/// name:value. To count the values of one, use aggregate with by.
#[derive(Deserialize, JsonSchema)]
pub(super) struct Fields {
    #[serde(flatten)]
    selection: Selection,
}

#[derive(Deserialize)]
struct Detected {
    label: String,
    cardinality: u64,
    #[serde(default, rename = "type")]
    kind: String,
}

impl Tool for Fields {
    async fn run(self, call: &mut Call) -> Result<(), Failure> {
        let log = call.select(&self.selection, &[]).await?;
        let parameters = [("query", &*log.to_string()), ("line_limit", SAMPLE_LINES), ("limit", FIELDS_MAX)];
        let fields: Vec<Detected> = call.read("/loki/api/v1/detected_fields", &parameters, "/fields").await?;
        // Lines have at least their level, unless its detection is off.
        if fields.is_empty() && call.count(&log).await? == 0 {
            explain(call, &self.selection.query, &log).await;
            return Ok(());
        }
        let parameters = [("query", &*log.selector.to_string())];
        let labels: Vec<Detected> = call.read("/loki/api/v1/detected_labels", &parameters, "/detectedLabels").await?;
        let labels = labels.iter().map(|it| format!("{} {}", name(&it.label), it.cardinality));
        call.list(List::new("labels of the selector's streams, with their numbers of values", labels));
        let fields = fields.iter().map(|it| format!("{} {} {}", name(&it.label), name(&it.kind), it.cardinality));
        let title =
            format!("fields of the newest {SAMPLE_LINES} lines at most, with their types and numbers of values there");
        call.list(List::new(title, fields));
        let saved: Vec<SavedField> = call.read(LIST_PATH, &[], "").await?;
        let saved = saved.iter().map(|it| format!("{} {}", name(&it.name), sentence(&it.selector)));
        call.list(List::new("saved fields, with the streams whose lines have them", saved));
        Ok(())
    }
}

/// Number of lines whose fields are listed.
const SAMPLE_LINES: &str = "200";
/// More fields than a node finds, so that the number of those left out is right.
const FIELDS_MAX: &str = "1000000";
