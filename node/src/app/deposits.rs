//! Asks all members for the positions that a host has deposited, and answers such requests.

use std::time::Duration;

use futures::{StreamExt, stream};
use logmesh_intake::forwarders::deposits::{Kept, read};
use logmesh_net::IncomingRequest;
use logmesh_protocol::id::NodeId;
use tokio::task::block_in_place;
use tokio::time::sleep;

use super::App;

/// Returns the positions with this name on the members that answer in time, and whether all have answered.
pub(crate) async fn find(app: &App, name: &str) -> (Vec<Kept>, bool) {
    let peers = Vec::from_iter(app.seen.borrow().view.peers.iter().map(|(node, peer)| (*node, peer.live)));
    let requests = Vec::from_iter(peers.iter().filter(|(_, live)| *live).map(|(node, _)| ask(app, *node, name)));
    let answers: Vec<_> = stream::iter(requests).buffer_unordered(ASKED_MAX).take_until(sleep(WAIT)).collect().await;
    let answers = Vec::from_iter(answers.into_iter().flatten());
    let is_whole = answers.len() == peers.len();
    (answers.into_iter().flatten().chain(block_in_place(|| read(&app.store, name))).collect(), is_whole)
}

/// Tells whether a request from a peer is for [`answer`].
pub(crate) fn is_request(body: &[u8]) -> bool {
    body.first() == Some(&TAG)
}

/// Sends the positions that a peer asks for.
pub(crate) async fn answer(app: &App, IncomingRequest { body, reply, .. }: IncomingRequest) {
    let kept = block_in_place(|| serde_json::to_vec(&read(&app.store, &String::from_utf8_lossy(&body[1..]))));
    if reply.send(kept.unwrap_or_default().into()).await.is_ok() {
        let _ = reply.finish().await;
    }
}

/// Returns the answer of a member, which may have no positions.
async fn ask(app: &App, node: NodeId, name: &str) -> Option<Option<Kept>> {
    serde_json::from_slice(&app.net.ask(node, [&[TAG], name.as_bytes()].concat().into()).await?).ok()
}

/// The first byte of requests. No message version and no other request has this number.
const TAG: u8 = 0x97;
/// Maximum members that are asked at a time.
const ASKED_MAX: usize = 32;
/// Maximum time for all answers.
const WAIT: Duration = Duration::from_secs(4);
