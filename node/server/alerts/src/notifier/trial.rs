//! Sends a trial to receivers, past their queues, matchers and silences.

use std::sync::Arc;

use futures::future::join_all;
use logmesh_api::alerts::receivers::Trial;
use logmesh_runtime::clock::{Clock, rfc3339};

use super::Notifier;
use super::samples::Batch;
use super::sending::{self, Content};
use crate::alert::{Alert, Notice, Pairs};
use crate::message::text::{cut, one_line};
use crate::message::{Message, incident_of, outgoing};
use crate::receivers::client::Verdict;
use crate::receivers::{Chat, Format, Receiver};

impl Notifier {
    /// Sends a trial to the receiver `name`, or to all, from the node `node`. Returns the result for each.
    pub async fn trial(&self, name: Option<&str>, node: &str) -> Vec<Trial> {
        let _turn = self.trial_turn.lock().await;
        let mut receivers: Vec<_> = self.lock().outboxes.values().map(|outbox| outbox.receiver.clone()).collect();
        receivers.retain(|receiver| name.is_none_or(|name| name == receiver.name));
        join_all(receivers.into_iter().map(|receiver| self.try_receiver(receiver, node))).await
    }

    async fn try_receiver(&self, receiver: Arc<Receiver>, node: &str) -> Trial {
        let content = content(&receiver, node, &self.external_url);
        let mut outcome = sending::send(receiver.clone(), content, self.external_url.clone()).await;
        self.finish_trial(&receiver, &outcome);
        let unconfirmed = outcome.verdict == Verdict::Delivered && receiver.chat == Some(Chat::TeamsWorkflow);
        if unconfirmed {
            outcome.reason += "; a workflow answers before it posts, so look into the channel";
        }
        let answer = Some(outcome.answer.trim()).filter(|answer| !answer.is_empty());
        Trial {
            name: receiver.name.clone(),
            kind: receiver.listed().kind,
            delivered: outcome.verdict == Verdict::Delivered,
            unconfirmed,
            answer: answer.map(|answer| cut(&one_line(answer), ANSWER_BYTES_MAX)),
            result: outcome.reason,
        }
    }
}

fn content(receiver: &Receiver, node: &str, external_url: &str) -> Content {
    let (at, tenant) = (Clock::timestamp(), receiver.tenants.first().cloned().unwrap_or_default());
    if receiver.format == Format::RemoteWrite {
        let labels = outgoing::labels(pairs([("__name__", "logmesh_trial"), ("node", node)]), &tenant);
        return Content::Samples(Batch { at, series: Arc::new([(labels, 1.0)].into()), before: Arc::default() });
    }
    let summary = format!("This is a trial of the receiver {}. Nothing is wrong.", receiver.name);
    let alert = Alert {
        lines: vec!["Real alerts show a few of their lines here.".to_owned()],
        link: Some(format!("{}/alerts", external_url.trim_end_matches('/'))),
        // The time makes each trial a new alert for Alertmanager.
        ..Alert::own(&[("alertname", RULE), ("node", node), ("time", &rfc3339(at))], summary, at)
    };
    let mut notice = outgoing::prepare(Notice::own(tenant, "trial", RULE, at, vec![alert]));
    let mut ended = Vec::new();
    if receiver.format == Format::PagerDuty {
        // A trial must not look urgent, or leave an incident open.
        notice.alerts[0].labels.insert("severity".to_owned(), "info".to_owned());
        ended.push(incident_of(&notice.alerts[0]));
    }
    Content::Alerts(Message { notice: Arc::new(notice), shown: vec![0], ended, skipped: 0 })
}

fn pairs<const N: usize>(pairs: [(&str, &str); N]) -> Pairs {
    pairs.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

const RULE: &str = "LogmeshTrial";
/// Maximum size of the answer that a trial shows.
const ANSWER_BYTES_MAX: usize = 300;
