//! Passes the records that arise on a leaving node to a node that stays, which stores them as its own.
//! A request whose answer is lost is repeated, and queries count its entries once.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use logmesh_net::{IncomingRequest, Net};
use logmesh_protocol::codec;
use logmesh_protocol::id::NodeId;
use logmesh_protocol::record::Chunk;
use logmesh_protocol::segment::{Class, Window};
use logmesh_runtime::announce::Seen;
use logmesh_runtime::budget::Budget;
use logmesh_runtime::mesh::{Groups, NodeState, Push, Relay};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use crate::app::App;

/// Asks to store a chunk. The answer is the number of durable copies, or `None`.
#[derive(Serialize, Deserialize)]
struct Request {
    tenant: String,
    class: Class,
    window: Window,
    chunk: Bytes,
}

struct Sender {
    net: Arc<Net>,
    seen: watch::Receiver<Arc<Seen>>,
    /// The node that has taken the last chunk. It is asked first.
    taker: Mutex<Option<NodeId>>,
}

/// Returns the function that sends records.
pub(super) fn sender(net: Arc<Net>, seen: watch::Receiver<Arc<Seen>>) -> Relay {
    let sender = Arc::new(Sender { net, seen, taker: Mutex::default() });
    Box::new(move |tenant, groups| sender.clone().send(tenant, groups).boxed())
}

/// Tells whether a request from a peer is for [`answer`].
pub(super) fn is_request(body: &[u8]) -> bool {
    body.first() == Some(&TAG)
}

/// Stores the chunk of a peer, which has applied the rules and the limits.
pub(super) async fn answer(app: &App, IncomingRequest { body, reply, .. }: IncomingRequest) {
    let copies = store(app, &body).await;
    if reply.send(codec::encode(TAG, &copies).into()).await.is_ok() {
        let _ = reply.finish().await;
    }
}

async fn store(app: &App, body: &[u8]) -> Option<u8> {
    let Request { tenant, class, window, chunk } = codec::decode(TAG, body).ok()?;
    if *app.state.borrow() != NodeState::Running || Chunk::decode(&chunk).is_err() {
        return None;
    }
    // The network limits the memory of requests.
    let ((reply, answer), share) = (oneshot::channel(), Budget::new(0).share());
    let (groups, copies) = ([((class, window), vec![chunk])].into(), COPIES.min(app.settings.current().copies));
    app.mesh.push(Push { tenant, groups, positions: Arc::default(), copies, share, reply }, answer).await.ok()
}

impl Sender {
    async fn send(self: Arc<Self>, tenant: String, groups: Groups) -> Option<u8> {
        let mut copies = COPIES;
        for ((class, window), chunks) in groups {
            for chunk in chunks {
                let request = codec::encode(TAG, &Request { tenant: tenant.clone(), class, window, chunk });
                copies = copies.min(self.ask_in_turn(request.into()).await?);
            }
        }
        Some(copies)
    }

    async fn ask_in_turn(&self, request: Bytes) -> Option<u8> {
        let (seen, taker) = (self.seen.borrow().clone(), *self.taker.lock());
        let mut live = Vec::from_iter(seen.view.peers.iter().filter(|(_, peer)| peer.live).map(|(node, _)| *node));
        live.sort_by_key(|node| Some(*node) != taker);
        for node in live {
            if let Ok(Some(copies)) = timeout(ANSWER_TIMEOUT, self.ask(node, request.clone())).await {
                *self.taker.lock() = Some(node);
                return Some(copies);
            }
        }
        None
    }

    async fn ask(&self, node: NodeId, request: Bytes) -> Option<u8> {
        codec::decode(TAG, &self.net.ask(node, request).await?).ok()?
    }
}

/// The first byte of requests and answers. No message version and no other request has this number.
const TAG: u8 = 0x90;
/// Number of copies that an answer waits for, as for a client's push.
const COPIES: u8 = 2;
/// Maximum wait for a node, after which the next one is asked. A guess: enough for a slow fsync.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
