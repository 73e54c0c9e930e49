//! Writes the alerts of one rule in the format of a receiver. Labels, annotations and lines can come from logs, so no
//! format lets them become markup, a mention or a header.

mod alertmanager;
mod email;
mod mattermost;
mod ntfy;
pub(crate) mod outgoing;
mod pagerduty;
mod slack;
mod teams;
#[cfg(test)]
mod tests;
pub(crate) mod text;
pub(crate) mod trace;

use std::sync::Arc;

use logmesh_protocol::time::Timestamp;
use serde_json::Value;

pub(crate) use self::pagerduty::incident_of;
use super::alert::{Alert, Notice};
use super::receivers::client::{Recipients, Request};
use super::receivers::{Chat, Format, Receiver};

/// The alerts of a rule that one receiver gets.
pub(crate) struct Message {
    /// A notice that [`outgoing::prepare`] has returned.
    pub(crate) notice: Arc<Notice>,
    /// The positions of the alerts in the notice. News come first, because a format may show only a few.
    pub(crate) shown: Vec<usize>,
    /// The incidents to close, for a receiver that has some. See [`incident_of`].
    pub(crate) ended: Vec<u32>,
    /// The recipients that get another e-mail, or none.
    pub(crate) skipped: Recipients,
}

impl Message {
    /// Returns the requests that deliver the message. `external_url` is the address of the page.
    pub(crate) fn requests(&self, receiver: &Receiver, external_url: &str, now: Timestamp) -> Vec<Request> {
        match receiver.format {
            Format::Alertmanager => alertmanager::for_api(self, now),
            Format::Webhook => vec![self.for_webhook(receiver, external_url)],
            Format::Slack => vec![match receiver.chat {
                Some(Chat::Mattermost) => mattermost::request(self),
                Some(Chat::TeamsConnector | Chat::TeamsWorkflow) => teams::request(self, Value::Null),
                None => slack::request(self),
            }],
            Format::Ntfy => vec![ntfy::request(self)],
            Format::Email => vec![email::request(self)],
            Format::PagerDuty => pagerduty::requests(self, &receiver.routing_key, external_url),
            Format::RemoteWrite => Vec::new(),
        }
    }

    fn for_webhook(&self, receiver: &Receiver, external_url: &str) -> Request {
        let body = alertmanager::for_webhook(self, &receiver.name, external_url);
        match receiver.chat {
            Some(Chat::TeamsConnector) => teams::request(self, Value::Null),
            // A company's own workflow has the same path, and may read the fields of Alertmanager.
            Some(Chat::TeamsWorkflow) => teams::request(self, body),
            Some(Chat::Mattermost) | None => json_request(&body),
        }
    }

    fn alerts(&self) -> impl Iterator<Item = &Alert> + Clone {
        self.shown.iter().map(|&at| &self.notice.alerts[at])
    }

    fn firing_count(&self) -> usize {
        self.alerts().filter(|alert| alert.resolved_at.is_none()).count()
    }
}

fn json_request(body: &Value) -> Request {
    Request { headers: vec![("content-type", "application/json".to_owned())], body: body.to_string().into_bytes() }
}
