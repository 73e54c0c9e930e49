//! Saved fields: names that a team gives to parts of plain lines.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A saved field. `GET` on [`LIST_PATH`] answers with a list of these.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SavedField {
    /// The id, which follows from the tenant, the selector and the name.
    pub id: String,
    /// The tenant to which the field belongs.
    pub tenant: String,
    /// The name.
    pub name: String,
    /// The streams whose lines have the field. `{}` stands for all.
    pub selector: String,
    /// The selector of the team for whose limits the field counts. `selector` has all its matchers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub team: Option<String>,
    /// The regular expression. Its only named group has the name of the field.
    pub expression: String,
    /// The name of the token or the person that has saved the field. `None` on a node that requires no token.
    pub author: Option<String>,
    /// When the field was saved, in RFC 3339.
    pub saved: String,
    /// The LogQL that adds the field to the lines of any query, after `| fields`. Only answers have it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub stages: String,
    /// Like `stages`, for the label `__saved_NAME`. These stages need no parser, and change no other label.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub hidden_stages: String,
}

/// The route that lists saved fields.
pub const LIST_PATH: &str = "/logmesh/v1/fields";
/// The route that saves and removes a field.
pub const PATH: &str = "/logmesh/v1/field";
