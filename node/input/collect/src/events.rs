//! Reads the events of a Kubernetes cluster in steps. A step depends only on its cursor, so any node can take the next.

mod objects;
mod record;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use logmesh_kubernetes::{Api, ApiError, Detail};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use self::objects::Objects;
pub use self::record::EVENTS_JOB;
use self::record::Event;
use crate::collected::{Collected, POLL_BYTES};
use crate::pods::text;
use crate::settings::Settings;

/// Reads events. Its methods block.
pub struct Events {
    api: Api,
    settings: Settings,
    objects: Objects,
    /// Whether the last request for a page has failed, perhaps because of its size.
    has_page_failed: bool,
}

/// How far the events are read. The default is before all of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    /// All changes up to this version of the API server are read. Versions are increasing numbers.
    pub version: u64,
    /// The token for the next page of an unfinished list.
    pub page: Option<String>,
}

/// The result of a step.
pub struct Step {
    /// The records, without positions.
    pub collected: Collected,
    /// The cursor after them.
    pub next: Cursor,
    /// Whether a watch has run to its end, so that no earlier change is left.
    pub is_current: bool,
    /// Whether the server no longer has the changes after the cursor, so that events may be lost.
    pub has_expired: bool,
}

impl Events {
    /// Returns a reader that gives events the labels and the tenants of `settings`.
    pub fn new(settings: &Settings, api: Api) -> Self {
        Self { objects: Objects::new(api.clone()), api, settings: settings.clone(), has_page_failed: false }
    }

    /// Reads the next events of all tenants but `skipped`. After a break, the server may have been restored from a
    /// backup, and a watch would wait silently for its versions to reach the cursor.
    pub fn read(&mut self, cursor: &Cursor, skipped: &BTreeSet<String>, has_break: bool) -> Result<Step, ApiError> {
        let is_wanted = |tenant: &str| !skipped.contains(tenant);
        let present = || self.api.get(PATH, &[("limit", "1")], Detail::Whole).map(|list| version_of(&list));
        if cursor.version == 0 || cursor.page.is_some() || (has_break && present()? < cursor.version) {
            return self.list(PATH, cursor, &is_wanted);
        }
        match self.watch(cursor, &is_wanted) {
            Err(ApiError::Expired(_)) => Ok(Step { has_expired: true, ..self.list(PATH, cursor, &is_wanted)? }),
            other => other,
        }
    }

    /// Reads the next events of a tenant that [`Events::read`] has skipped.
    pub fn read_skipped(&mut self, cursor: &Cursor, tenant: &str) -> Result<Step, ApiError> {
        let path = if tenant.is_empty() { PATH.to_owned() } else { format!("/api/v1/namespaces/{tenant}/events") };
        self.list(&path, cursor, &|other| other == tenant)
    }

    /// Returns why events lack the labels of their objects, if that is still so.
    pub fn problem(&mut self) -> Option<String> {
        self.objects.refusal().map(|error| format!("events lack the labels of their objects: {error}"))
    }

    fn watch(&mut self, cursor: &Cursor, is_wanted: &dyn Fn(&str) -> bool) -> Result<Step, ApiError> {
        let mut step =
            Step { collected: Collected::default(), next: cursor.clone(), is_current: true, has_expired: false };
        let (version, begun) = (cursor.version.to_string(), Instant::now());
        for change in self.api.watch(PATH, &[("resourceVersion", &version)], Detail::Whole, WATCH_DURATION)? {
            let change = change?;
            if change["type"] == "ADDED" || change["type"] == "MODIFIED" {
                self.add(&change["object"], is_wanted, &mut step.collected)?;
            }
            step.next.version = step.next.version.max(version_of(&change["object"]));
            if step.collected.bytes() >= POLL_BYTES || begun.elapsed() >= STEP_DURATION_MAX {
                return Ok(Step { is_current: false, ..step });
            }
        }
        Ok(step)
    }

    /// Reads a page of the existing events, and keeps those that have changed since the cursor.
    fn list(&mut self, path: &str, cursor: &Cursor, is_wanted: &dyn Fn(&str) -> bool) -> Result<Step, ApiError> {
        let limit = if self.has_page_failed { SMALL_PAGE_EVENTS } else { PAGE_EVENTS }.to_string();
        let page = cursor.page.as_deref().map(|page| ("continue", page));
        let list = self.api.get(path, &Vec::from_iter([("limit", &*limit)].into_iter().chain(page)), Detail::Whole);
        self.has_page_failed = list.is_err();
        let list = match list {
            Err(ApiError::Expired(_)) if page.is_some() => {
                return self.list(path, &Cursor { version: cursor.version, page: None }, is_wanted);
            }
            other => other?,
        };
        let after = if version_of(&list) < cursor.version { 0 } else { cursor.version };
        let mut collected = Collected::default();
        for event in list["items"].as_array().into_iter().flatten().filter(|event| version_of(event) > after) {
            self.add(event, is_wanted, &mut collected)?;
        }
        let next = match text(&list["metadata"]["continue"]) {
            "" => Cursor { version: version_of(&list), page: None },
            page => Cursor { version: after, page: Some(page.to_owned()) },
        };
        Ok(Step { collected, next, is_current: false, has_expired: false })
    }

    fn add(&mut self, event: &Value, is_wanted: &dyn Fn(&str) -> bool, all: &mut Collected) -> Result<(), ApiError> {
        let event = Event(event);
        let tenant = if self.settings.namespace_tenants { event.namespace() } else { "" };
        if is_wanted(tenant) {
            let pod = self.objects.find(&self.settings, event.namespace(), event.object())?;
            all.part(tenant).push(event.record(&self.settings, pod));
        }
        Ok(())
    }
}

fn version_of(object: &Value) -> u64 {
    text(&object["metadata"]["resourceVersion"]).parse().unwrap_or(0)
}

const PATH: &str = "/api/v1/events";
/// The duration of the watch of one step.
const WATCH_DURATION: Duration = Duration::from_secs(1);
/// The time after which a step takes no further change, because its lookups are slow.
const STEP_DURATION_MAX: Duration = Duration::from_secs(5);
/// Maximum events of a page, and of the page after a failure. Ten of the largest objects fit into an answer.
const PAGE_EVENTS: usize = 500;
const SMALL_PAGE_EVENTS: usize = 10;
