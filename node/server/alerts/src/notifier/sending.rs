//! Runs a delivery on a thread of its own. A stopping node waits for the runtime's blocking threads, but not for these.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use logmesh_runtime::clock::Clock;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::samples::Batch;
use crate::message::Message;
use crate::receivers::Receiver;
use crate::receivers::client::{Outcome, Recipients, Request, Verdict, too_slow};
use crate::remote_write;

/// The payload of a delivery.
pub(super) enum Content {
    Alerts(Message),
    Samples(Batch),
}

/// Encodes and sends `content`. `external_url` is the address of the page.
pub(super) async fn send(receiver: Arc<Receiver>, content: Content, external_url: String) -> Outcome {
    let ((sender, outcome), time_max) = (oneshot::channel(), receiver.time_max().unwrap_or(Duration::MAX));
    let skipped = if let Content::Alerts(message) = &content { message.skipped } else { 0 };
    let deliver = move || _ = sender.send(post_all(&receiver, &requests(&receiver, &content, &external_url), skipped));
    // If the thread does not start or panics, the channel closes.
    _ = thread::Builder::new().name("receiver".to_owned()).spawn(deliver);
    let Ok(outcome) = timeout(time_max, outcome).await else { return Outcome::failed(too_slow(time_max)) };
    outcome.unwrap_or_else(|_| Outcome::failed("this node could not send the request".to_owned()))
}

fn requests(receiver: &Receiver, content: &Content, external_url: &str) -> Vec<Request> {
    match content {
        Content::Alerts(message) => message.requests(receiver, external_url, Clock::timestamp()),
        Content::Samples(Batch { at, series, before }) => {
            let ended = before.keys().filter(|labels| !series.contains_key(*labels)).map(|labels| (labels, None));
            remote_write::requests(*at, series.iter().map(|(labels, value)| (labels, Some(*value))).chain(ended))
        }
    }
}

/// Returns the worst outcome. A refusal concerns one request, but a failure ends the delivery.
fn post_all(receiver: &Receiver, requests: &[Request], skipped: Recipients) -> Outcome {
    let mut worst = Outcome { verdict: Verdict::Delivered, reason: String::new(), answer: String::new() };
    for request in requests {
        let outcome = receiver.post(request, skipped);
        match outcome.verdict {
            Verdict::Failed(_) => return outcome,
            Verdict::Delivered if worst.verdict != Verdict::Delivered => {}
            Verdict::Delivered | Verdict::Partial | Verdict::Deferred(_) | Verdict::Refused(_) => worst = outcome,
        }
    }
    worst
}
