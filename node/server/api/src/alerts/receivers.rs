//! The receivers of alerts and of recorded samples. Only [`NewReceiver`] has secrets, and no node answers with it.

use serde::{Deserialize, Serialize};

use crate::open_enum::open_enum;

open_enum! {
    /// The format that a receiver takes.
    Kind {
        /// The API of Prometheus' Alertmanager.
        Alertmanager = "alertmanager",
        /// The body that Alertmanager sends to webhooks.
        Webhook = "webhook",
        /// An incoming webhook of Slack.
        Slack = "slack",
        /// A topic of ntfy.
        Ntfy = "ntfy",
        /// Prometheus' remote write, for the samples of recording rules.
        RemoteWrite = "remote_write",
        /// E-mail through an SMTP server.
        Email = "email",
        /// PagerDuty's Events API v2.
        PagerDuty = "pagerduty",
    }
}

/// The body of a `POST` to [`PATH`]. Unknown fields are refused, because a misspelt `tenants` would send too much.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct NewReceiver {
    /// The name.
    pub name: String,
    /// The format.
    pub kind: Kind,
    /// The address, perhaps with a user and a password. For PagerDuty, it may be empty.
    pub url: String,
    /// Whether the path of `url` is complete, even if it is not the usual one of its kind.
    pub exact_url: bool,
    /// Further headers, each like `Name: value`.
    pub headers: Vec<String>,
    /// The certificates to trust instead of those of the system, as PEM.
    pub ca: Option<String>,
    /// The tenants whose alerts or samples the receiver gets. Empty for all tenants and the mesh itself.
    pub tenants: Vec<String>,
    /// The label matchers that an alert or a series must meet.
    pub matchers: Option<String>,
    /// The time after which a message is repeated while its alerts fire, such as `4h`.
    pub repeat: Option<String>,
    /// The recipients of e-mails. Like the next two, it is left out unless it is set.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub to: Vec<String>,
    /// The sender of e-mails. The default is the user of `url`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// The integration key for PagerDuty.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub routing_key: Option<String>,
}

/// A receiver without its secrets. `GET` on [`PATH`] answers with a list of these.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct ListedReceiver {
    /// The name.
    pub name: String,
    /// The format.
    pub kind: Kind,
    /// The scheme, the host and the port. `None` for Slack and ntfy.
    pub origin: Option<String>,
    /// See [`NewReceiver::to`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub to: Vec<String>,
    /// See [`NewReceiver::tenants`].
    pub tenants: Vec<String>,
    /// See [`NewReceiver::matchers`].
    pub matchers: Option<String>,
    /// See [`NewReceiver::repeat`]. `None` for Alertmanager and remote write.
    pub repeat: Option<String>,
    /// The nodes whose last request to the receiver has failed.
    pub failures: Vec<Failure>,
}

/// The failure of a node to reach a receiver.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Failure {
    /// The name of the node that sends.
    pub node: String,
    /// The cause. It never quotes the address or the answer.
    pub reason: String,
    /// The time of the first failure since the last success, in RFC 3339.
    pub since: String,
}

/// The receivers of the client's tenants: the answer of [`DELIVERY_PATH`], and a part of the status.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Delivery {
    /// The receivers, by name.
    pub receivers: Vec<ReceiverState>,
    /// Number of alerting rules.
    pub alerting_rules: usize,
    /// Number of recording rules.
    pub recording_rules: usize,
    /// The tenants that have alerting rules, but no receiver for alerts.
    pub tenants_without_receiver: Vec<String>,
    /// The tenants that have recording rules, but no receiver for samples.
    pub tenants_without_remote_write: Vec<String>,
}

/// The facts about a receiver that all readers of its tenants may know.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct ReceiverState {
    /// The name.
    pub name: String,
    /// The format.
    pub kind: Kind,
    /// Whether there are `failures`.
    pub failing: bool,
    /// The nodes whose last request to the receiver has failed.
    pub failures: Vec<Failure>,
}

/// The receivers that get the alerts of a rule. A `POST` of a group to [`DELIVERY_PATH`] answers with one of these for
/// each alerting rule.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Recipients {
    /// The name of the rule.
    pub rule: String,
    /// The names of the receivers that get all its alerts.
    pub certain: Vec<String>,
    /// The names of those whose matchers test a label that comes from the logs or from a template.
    pub possible: Vec<String>,
}

/// The result of a trial. [`TRIAL_PATH`] answers with a list of these.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Trial {
    /// The name of the receiver.
    pub name: String,
    /// Its format.
    pub kind: Kind,
    /// Whether the receiver has accepted the trial.
    pub delivered: bool,
    /// Whether it accepts a message before it posts it, so that the trial may still be lost.
    pub unconfirmed: bool,
    /// The status of the answer, or why there is none.
    pub result: String,
    /// The beginning of the body of a refusal, without the words that resemble a secret.
    pub answer: Option<String>,
}

/// The route that lists, adds and removes receivers.
pub const PATH: &str = "/logmesh/v1/alerts/receivers";
/// The route that answers with the [`Delivery`], or with the [`Recipients`] of a group.
pub const DELIVERY_PATH: &str = "/logmesh/v1/alerts/delivery";
/// The route that sends a trial to one receiver or to all.
pub const TRIAL_PATH: &str = "/logmesh/v1/alerts/trial";
