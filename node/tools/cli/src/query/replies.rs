//! Sends a query to a node, and decodes its replies.

use std::thread::sleep;
use std::time::{Duration, Instant};

use logmesh_api::explain::Explanation;
use logmesh_api::slices::{SEARCH_PATH, SliceState};
use serde::Deserialize;

use super::super::client::{Answer, Client, ClientError, Lines};
use super::super::entries::StreamEntries;
use super::super::samples::{Point, Sample, Series};
use super::pages::Pages;

/// A query to send.
#[derive(Clone, Copy)]
pub(super) struct Request<'a> {
    pub(super) client: &'a Client,
    pub(super) route: Route,
    /// Whether to ask for interim lines. [`Route::Search`] then answers in place of the other routes.
    pub(super) wants_interim: bool,
    pub(super) parameters: &'a [(&'static str, String)],
    pub(super) tenant: Option<&'a str>,
    pub(super) limit: u64,
    /// Entries to request in addition to `limit`, if the node allows them.
    pub(super) spare: u64,
}

/// The route that answers a query.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Route {
    Instant,
    Range,
    /// Sends the entries of a log query while it runs.
    Search,
}

/// The response to a query.
pub(super) enum Replies<'a> {
    /// A single reply, or a refusal.
    Whole(Answer),
    /// Replies that arrive one after the other.
    Parts(Lines<'a>),
    /// Replies to several requests. Each has its own warnings.
    Pages(Pages<'a>),
}

/// Something that a node has sent.
pub(super) enum Part {
    Reply(Box<Reply>),
    /// The ids of the nodes that the query waits for.
    Waiting(Vec<String>),
    /// Further results without these nodes. Later replies have them again.
    Interim(Found),
}

/// A line of an answer in parts.
#[derive(Deserialize)]
#[serde(untagged)]
enum Line {
    Waiting { waiting_for: Vec<String> },
    Reply(Box<Reply>),
}

/// The fields of a reply that are shown. All except the results cover the earlier replies, too.
#[derive(Debug, Deserialize)]
pub(super) struct Reply {
    pub(super) data: Data,
    #[serde(default)]
    pub(super) warnings: Vec<String>,
    #[serde(default)]
    interim: bool,
    #[serde(flatten)]
    pub(super) state: SliceState,
}

#[derive(Debug, Deserialize)]
pub(super) struct Data {
    #[serde(flatten)]
    pub(super) found: Found,
    #[serde(default)]
    pub(super) stats: Stats,
}

#[derive(Debug, Default, Deserialize)]
pub(super) struct Stats {
    #[serde(default)]
    pub(super) summary: Summary,
    pub(super) explain: Option<Explanation>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Summary {
    pub(super) total_bytes_processed: u64,
    pub(super) total_lines_processed: u64,
}

#[derive(Debug, Deserialize)]
#[serde(tag = "resultType", content = "result", rename_all = "lowercase")]
pub(super) enum Found {
    Streams(Vec<StreamEntries>),
    Matrix(Vec<Series>),
    Vector(Vec<Sample>),
    Scalar(Point),
}

impl<'a> Request<'a> {
    /// Sends the query. Repeats it while the node starts, and without the spare entries if the node refuses them.
    pub(super) fn send(mut self) -> Result<Replies<'a>, ClientError> {
        let deadline = Instant::now() + START_MAX;
        loop {
            let answer = match self.send_once()? {
                Replies::Whole(answer) => answer,
                parts @ (Replies::Parts(_) | Replies::Pages(_)) => return Ok(parts),
            };
            match answer.status.as_u16() {
                // The spare entries may exceed the node's maximum.
                400 if self.spare > 0 => self.spare = 0,
                _ if waits_for_start(&answer, deadline) => {}
                _ => return Ok(Replies::Whole(answer)),
            }
        }
    }

    fn send_once(self) -> Result<Replies<'a>, ClientError> {
        let limit = self.limit.saturating_add(self.spare).to_string();
        let typed = self.parameters.iter().map(|(name, value)| (*name, value.as_str()));
        let mut parameters: Vec<_> = typed.chain([("limit", limit.as_str())]).collect();
        parameters.extend(self.wants_interim.then_some(("interim", "true")));
        parameters.extend((self.wants_interim && self.route == Route::Instant).then_some(("instant", "true")));
        let tenant = self.tenant.map(|tenant| ("X-Scope-OrgID", tenant));
        let get = |path| self.client.get(path, &parameters, tenant.as_slice()).map(Replies::Whole);
        match self.route {
            Route::Instant if !self.wants_interim => get("/loki/api/v1/query"),
            Route::Range if !self.wants_interim => get("/loki/api/v1/query_range"),
            Route::Instant | Route::Range | Route::Search => {
                let lines = self.client.get_lines(SEARCH_PATH, &parameters, tenant.as_slice())?;
                Ok(lines.map_or_else(Replies::Whole, Replies::Parts))
            }
        }
    }
}

/// Sends a GET request. Repeats it while the node starts.
pub(crate) fn get_when_ready(
    client: &Client,
    path: &str,
    parameters: &[(&str, &str)],
    tenant: Option<&str>,
) -> Result<Answer, ClientError> {
    let (deadline, tenant) = (Instant::now() + START_MAX, tenant.map(|tenant| ("X-Scope-OrgID", tenant)));
    loop {
        let answer = client.get(path, parameters, tenant.as_slice())?;
        if !waits_for_start(&answer, deadline) {
            return Ok(answer);
        }
    }
}

/// Pauses and returns true if a node refuses queries because it has not found the other nodes yet.
fn waits_for_start(answer: &Answer, deadline: Instant) -> bool {
    let is_starting = answer.status == 503 && answer.complete.is_none() && Instant::now() < deadline;
    answer.retry_after.filter(|_| is_starting).map(|pause| sleep(pause.min(RETRY_PAUSE_MAX))).is_some()
}

impl Replies<'_> {
    /// Waits for the next reply. Call it only until [`SliceState::done`] says that none follows.
    pub(super) fn next(&mut self, client: &Client) -> Result<Part, ClientError> {
        let reply = match self {
            Self::Whole(answer) if answer.status.is_success() => {
                let state = SliceState { complete: answer.complete != Some(false), ..SliceState::default() };
                Ok(Reply { state, ..answer.json(client)? })
            }
            Self::Whole(answer) if answer.status == 503 && answer.complete == Some(false) => {
                Err(ClientError::Incomplete { why: answer.text() })
            }
            Self::Whole(answer) => Err(client.refused(answer.status.as_u16(), &answer.text())),
            Self::Parts(lines) => match lines.parse_next()? {
                Line::Waiting { waiting_for } => return Ok(Part::Waiting(waiting_for)),
                Line::Reply(reply) => Ok(*reply),
            },
            Self::Pages(pages) => pages.next(),
        }?;
        Ok(if reply.interim { Part::Interim(reply.data.found) } else { Part::Reply(Box::new(reply)) })
    }
}

impl Found {
    /// Returns the number of log entries or series.
    pub(super) fn len(&self) -> u64 {
        let len = match self {
            Self::Streams(streams) => streams.iter().map(StreamEntries::len).sum(),
            Self::Matrix(series) => series.len(),
            Self::Vector(samples) => samples.len(),
            Self::Scalar(_) => 1,
        };
        len as u64
    }
}

/// Maximum time to wait for a node that is still starting.
const START_MAX: Duration = Duration::from_secs(15);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(1);
