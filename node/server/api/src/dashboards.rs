//! Dashboards: panels on a grid that a team shares. The same document is a file, the body of a request, and what the page draws.

mod check;
mod layout;
mod question;
pub mod variables;

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub use self::check::{
    BY_MAX, DASHBOARD_BYTES_MAX, FIELD_COLUMNS_MAX, MORE_MAX, PANELS_MAX, TITLE_CHARACTERS_MAX, VARIABLES_MAX,
};
pub use self::layout::{COLUMNS, HEIGHT_MAX};
pub use self::question::{fill, with_variables};
use crate::objects;
use crate::open_enum::open_enum;

/// A dashboard as people write it. Empty fields are left out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Dashboard {
    /// The name, which is plain text.
    pub name: String,
    /// Plain text about the dashboard.
    #[serde(skip_serializing_if = "is_default")]
    pub description: String,
    /// The length of the range with which it opens, such as `6h`.
    #[serde(skip_serializing_if = "is_default")]
    pub since: String,
    /// The time between two refreshes, such as `30s`.
    #[serde(skip_serializing_if = "is_default")]
    pub refresh: String,
    /// Whether readers whose tokens have selectors see it, too. Only admins can change such a dashboard.
    #[serde(skip_serializing_if = "is_default")]
    pub shared: bool,
    /// The choices above the panels.
    #[serde(skip_serializing_if = "is_default")]
    pub variables: Vec<Variable>,
    /// The panels.
    pub panels: Vec<Panel>,
    /// The fields that this release does not know. It refuses to save them.
    #[serde(flatten)]
    pub unknown: BTreeMap<String, Value>,
}

/// A choice that queries use as `$name`. Without `label` and `values`, it is a text box.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Variable {
    /// The name in queries.
    pub name: String,
    /// The name on the page.
    #[serde(skip_serializing_if = "is_default")]
    pub title: String,
    /// The label whose values are offered.
    #[serde(skip_serializing_if = "is_default")]
    pub label: String,
    /// The selector of the streams whose values are offered. It can use earlier variables.
    #[serde(skip_serializing_if = "is_default")]
    pub query: String,
    /// The values that are offered, instead of those of a label.
    #[serde(skip_serializing_if = "is_default")]
    pub values: Vec<String>,
    /// Whether several values can be chosen.
    #[serde(skip_serializing_if = "is_default")]
    pub multiple: bool,
    /// The values that are chosen at first. None stands for all.
    #[serde(skip_serializing_if = "is_default")]
    pub default: Vec<String>,
    /// The regular expression that stands for all values.
    #[serde(skip_serializing_if = "is_default")]
    pub all: String,
    /// The fields that this release does not know.
    #[serde(flatten)]
    pub unknown: BTreeMap<String, Value>,
}

/// A search of the page, or a metric query, with its place on the grid.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Panel {
    /// The title, which is plain text.
    #[serde(skip_serializing_if = "is_default")]
    pub title: String,
    /// Plain text about the panel.
    #[serde(skip_serializing_if = "is_default")]
    pub description: String,
    /// How the answer is shown: `chart`, `top`, `table`, `number`, `lines`, `patterns`, `quality`, or `heading` for a title alone.
    pub kind: Kind,
    /// LogQL with variables. Empty for all streams.
    #[serde(skip_serializing_if = "is_default")]
    pub query: String,
    /// A question about the lines of a log query, with variables. It replaces `words`, `by`, `merge`, `measure`, `of`, `unit` and `top`.
    #[serde(skip_serializing_if = "is_default")]
    pub question: String,
    /// Words that are looked for within a log query. A bar in them is text.
    #[serde(skip_serializing_if = "is_default")]
    pub words: String,
    /// The fields that group the lines.
    #[serde(skip_serializing_if = "is_default")]
    pub by: Vec<String>,
    /// The fields of `by` in whose values ids are merged, so that `/orders/123` and `/orders/124` are one group.
    #[serde(skip_serializing_if = "is_default")]
    pub merge: Vec<String>,
    /// The measure of each group, such as `p95`. Empty for the number of lines.
    #[serde(skip_serializing_if = "is_default")]
    pub measure: String,
    /// The field that is measured.
    #[serde(skip_serializing_if = "is_default")]
    pub of: String,
    /// How the lines write that field: `number`, `duration` or `bytes`.
    #[serde(skip_serializing_if = "is_default")]
    pub unit: String,
    /// The number of groups. Negative for those with the lowest values.
    #[serde(skip_serializing_if = "is_default")]
    pub top: Option<i32>,
    /// The fields that have a column beside the lines.
    #[serde(skip_serializing_if = "is_default")]
    pub columns: Vec<String>,
    /// The name of each series of a metric query, in which `{{label}}` is replaced.
    #[serde(skip_serializing_if = "is_default")]
    pub legend: String,
    /// Further queries of the same sort as `query`.
    #[serde(skip_serializing_if = "is_default")]
    pub more: Vec<Further>,
    /// The unit of the values of a metric query, such as `bytes` or `percent`.
    #[serde(skip_serializing_if = "is_default")]
    pub format: String,
    /// Text after each value, such as `/s`.
    #[serde(skip_serializing_if = "is_default")]
    pub suffix: String,
    /// How the points of a series become one number, such as `sum`. If empty, the query is evaluated only once.
    #[serde(skip_serializing_if = "is_default")]
    pub reduce: String,
    /// For the kind `quality`, the parameters of its route. The query and the words select the predictions.
    #[serde(skip_serializing_if = "is_default")]
    pub quality: BTreeMap<String, Value>,
    /// The first column, from 0. Answers always have the place and the size.
    #[serde(skip_serializing_if = "is_default")]
    pub x: Option<u32>,
    /// The first row, from 0.
    #[serde(skip_serializing_if = "is_default")]
    pub y: Option<u32>,
    /// The width in columns, of which the grid has 24.
    #[serde(skip_serializing_if = "is_default")]
    pub w: Option<u32>,
    /// The height in rows.
    #[serde(skip_serializing_if = "is_default")]
    pub h: Option<u32>,
    /// The fields that this release does not know.
    #[serde(flatten)]
    pub unknown: BTreeMap<String, Value>,
}

/// A further query of a panel.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Further {
    /// LogQL with variables.
    pub query: String,
    /// The name of each series.
    #[serde(skip_serializing_if = "is_default")]
    pub legend: String,
    /// The fields that this release does not know.
    #[serde(flatten)]
    pub unknown: BTreeMap<String, Value>,
}

open_enum! {
    /// How a panel shows its answer.
    Kind {
        /// Values over time.
        Chart = "chart",
        /// A bar for each group.
        Top = "top",
        /// A row for each group.
        Table = "table",
        /// One value.
        Number = "number",
        /// The newest lines.
        Lines = "lines",
        /// The patterns of the lines.
        Patterns = "patterns",
        /// The metrics of a model.
        Quality = "quality",
        /// Only a title.
        Heading = "heading",
    }
}

/// A version of a dashboard, a view, a saved field or a group of rules.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "SavedDashboard")]
pub struct Saved {
    /// `view`, `field` or `group`. A dashboard has none.
    #[serde(skip_serializing_if = "is_default")]
    pub kind: objects::Kind,
    /// The namespace of a group, or the selector of a field.
    #[serde(skip_serializing_if = "is_default")]
    pub scope: String,
    /// The id of the thing. That of a dashboard stays when the name changes.
    pub id: String,
    /// The tenant to which the dashboard belongs.
    pub tenant: String,
    /// The selector of the token that has created the dashboard.
    pub selector: Option<String>,
    /// The name.
    pub name: String,
    /// The id of this version, such as `7-3fa9`.
    pub version: String,
    /// The name of the token or the person that has saved this version. `None` on a node that requires no token.
    pub author: Option<String>,
    /// When this version was saved, in RFC 3339.
    pub saved: String,
    /// The difference from the version before, in words.
    pub change: String,
    /// The number of panels.
    pub panels: usize,
    /// Whether readers whose tokens have selectors see it, too.
    pub shared: bool,
    /// Whether this version is the removal of the dashboard.
    pub removed: bool,
    /// Whether the client may change the dashboard.
    pub editable: bool,
    /// The content. Lists and removals have none.
    #[serde(skip_serializing_if = "is_default")]
    pub dashboard: Option<Dashboard>,
    /// The content of another kind.
    #[serde(skip_serializing_if = "is_default")]
    pub content: Option<Value>,
    /// The versions that another node has saved at the same time, and whose changes this one does not have in full.
    #[serde(skip_serializing_if = "is_default")]
    pub lost: Vec<String>,
}

/// The body of `POST` on [`PATH`].
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Save {
    /// The new content.
    pub dashboard: Dashboard,
    /// The dashboard to change. Without an id, the name decides.
    pub id: Option<String>,
    /// The version on which the change is based, or empty for a new dashboard. Later changes of other parts stay.
    /// Without one, any version is replaced.
    pub version: Option<String>,
    /// The content on which the change is based, if that is not the content of `version`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub base: Option<Dashboard>,
    /// Whether it replaces a later change of the same part, instead of being refused.
    #[serde(default, skip_serializing_if = "is_default")]
    pub force: bool,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The route that lists dashboards. An id can follow, and then `history`.
pub const LIST_PATH: &str = "/logmesh/v1/dashboards";
/// The route that saves and removes a dashboard.
pub const PATH: &str = "/logmesh/v1/dashboard";
/// The route that brings back an earlier version.
pub const UNDO_PATH: &str = "/logmesh/v1/dashboard/undo";
