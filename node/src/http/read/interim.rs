//! Further lines of an answer in parts while it waits: for which nodes, and what the others have. Clients ask for them with
//! `interim=true`. No such line may look final or complete.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::body::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, OptionFuture};
use logmesh_protocol::id::NodeId;
use logmesh_query::{Awaited, QueryError, Slice, Sliced, Slices};
use serde_json::json;
use tokio::time::{Instant, sleep_until};

/// The lines of an answer.
pub(super) struct Lines<Q, P> {
    print: P,
    slice: Reading<Q>,
    /// The query as it was before this slice. None if the client has not asked for interim lines.
    before: Option<Slices<Q>>,
    /// The same query without the slow nodes. It runs only while the others have nothing to do for `slice`.
    preview: Option<Reading<Q>>,
    has_previewed: bool,
    told: BTreeSet<NodeId>,
    /// When to look again for whom the query waits.
    due: Instant,
}

type Reading<Q> = BoxFuture<'static, Result<(Bytes, Option<Slices<Q>>), QueryError>>;

impl<Q: Sliced + Clone, P: FnOnce(Slice<'_, Q>) -> Bytes + Clone + Send + Sync + 'static> Lines<Q, P> {
    pub(super) fn new(slices: Slices<Q>, print: P, wants_interim: bool) -> Self {
        let (before, due) = (wants_interim.then(|| slices.clone()), Instant::now() + PATIENCE);
        let slice = slices.next(print.clone()).boxed();
        Self { print, slice, before, preview: None, has_previewed: false, told: BTreeSet::new(), due }
    }

    /// Returns the next line, and the further ones if there are any.
    pub(super) async fn next(mut self) -> Result<(Bytes, Option<Self>), QueryError> {
        loop {
            tokio::select! {
                biased;
                read = &mut self.slice => {
                    let (Self { print, before, has_previewed, due, .. }, (line, rest)) = (self, read?);
                    let lines = |slices| Self { has_previewed, due, ..Self::new(slices, print, before.is_some()) };
                    return Ok((line, rest.map(lines)));
                }
                Some(read) = OptionFuture::from(self.preview.as_mut()) => {
                    (self.preview, self.has_previewed) = (None, true);
                    // The query itself reports failures.
                    let Ok((line, rest)) = read else { continue };
                    self.preview = rest.map(|slices| slices.next(self.print.clone()).boxed());
                    return Ok((line, Some(self)));
                }
                () = sleep_until(self.due), if self.before.is_some() => if let Some(line) = self.look() {
                    return Ok((line, Some(self)));
                },
            }
        }
    }

    /// Begins or ends the preview. Returns a line if the query waits for other nodes than the client knows.
    fn look(&mut self) -> Option<Bytes> {
        let before = self.before.as_ref()?;
        let Awaited { nodes, are_slow } = before.awaited();
        self.due = Instant::now() + LOOK_EVERY;
        if !are_slow {
            self.preview = None;
        } else if self.preview.is_none() && !self.has_previewed {
            self.preview = Some(before.clone().without(nodes.clone()).next(self.print.clone()).boxed());
        }
        let ids = (nodes != self.told).then(|| Vec::from_iter(nodes.iter().map(NodeId::to_string)))?;
        self.told = nodes;
        Some(format!("{}\n", json!({ "waiting_for": ids, "done": false, "complete": false })).into())
    }
}

/// Time from the start of a query until its first interim line.
const PATIENCE: Duration = Duration::from_secs(1);
const LOOK_EVERY: Duration = Duration::from_millis(100);
