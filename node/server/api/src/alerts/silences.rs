//! Silences, which keep alerts from webhooks, Slack and ntfy for some time.

use serde::{Deserialize, Serialize};

/// The body of a `POST` to [`PATH`].
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct NewSilence {
    /// Label matchers, or the name of a rule.
    pub matchers: String,
    /// How long the silence lasts, such as `2h`.
    pub duration: Option<String>,
    /// The reason.
    pub comment: String,
}

/// A silence. `GET` on [`PATH`] answers with a list of these.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Silence {
    /// Identifies the silence. Equal matchers of a tenant give the same id.
    pub id: String,
    /// The tenant whose alerts are silenced.
    pub tenant: String,
    /// The selector of the token that added the silence. It then covers only the rules with the same selector.
    pub selector: Option<String>,
    /// Whether it also covers the alerts about the mesh itself.
    pub covers_mesh: bool,
    /// The label matchers, like `{alertname="X"}`.
    pub matchers: String,
    /// The end, in RFC 3339.
    pub until: String,
    /// The reason.
    pub comment: String,
    /// The name of the token or the person. `None` if the node requires no tokens.
    pub author: Option<String>,
    /// Whether the client's team sees it only because it can cover their alerts. The matchers then only name their rules.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_foreign: bool,
}

/// The route that lists, adds and removes silences.
pub const PATH: &str = "/logmesh/v1/alerts/silences";
