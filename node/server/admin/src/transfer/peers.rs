//! The requests between nodes for backups and restores.
//!
//! A request is small. So a node that should store extents gets only a ticket, and fetches them when it has the memory.

use std::time::Duration;

use bytes::Bytes;
use logmesh_api::transfer::ObjectReport;
use logmesh_net::{IncomingRequest, Response};
use logmesh_protocol::codec;
use logmesh_protocol::id::NodeId;
use logmesh_protocol::ledger::LedgerEntry;
use logmesh_protocol::segment::{ExtentId, SegmentId};
use logmesh_protocol::seq_set::SeqSet;
use logmesh_store::Packaged;
use logmesh_store::object::{BYTES_MAX, ExtentCopy};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use tracing::debug;

use super::STOPPING;
use super::fetch::read_here;
use super::store::store_here;
use crate::services::Services;

/// A request. The first piece of its answer is a `Result`, with a sentence as the error.
#[derive(Debug, Serialize, Deserialize)]
enum Request {
    /// Asks for some of these batches. The answer has [`Listed`] extents, each followed by its bytes.
    Read(SegmentId, SeqSet),
    /// Asks to store the batches of some tenants in an offer. The answer has an [`ObjectReport`].
    Store { ticket: u64, tenants: Vec<String> },
    /// Asks for an offer. The answer has the ids of the extents, each followed by three pieces.
    Take { ticket: u64 },
}

type Listed = Vec<(ExtentId, Vec<LedgerEntry>)>;

/// Tells whether a request from a peer is for [`answer`].
pub fn is_request(body: &[u8]) -> bool {
    body.first() == Some(&TAG)
}

/// Answers a request from a peer.
pub async fn answer(services: &Services, IncomingRequest { from, body, reply }: IncomingRequest) {
    let pieces = async {
        match codec::decode(TAG, &body).map_err(|error| error.to_string())? {
            Request::Read(segment, seqs) => {
                let extents = read_here(services, segment, seqs).await?;
                let (listed, bytes): (Listed, Vec<_>) =
                    extents.into_iter().map(|it| ((it.id, it.ledger), it.bytes)).unzip();
                Ok(succeeded(&listed, bytes))
            }
            Request::Store { ticket, tenants } => {
                let permit = services.transfers.copies.clone().acquire_owned().await.map_err(|_| STOPPING)?;
                let extents = take(services, from, ticket).await?;
                Ok(succeeded(&store_here(services, extents, tenants, permit).await?, []))
            }
            Request::Take { ticket } => {
                let extents = services.transfers.take(ticket).ok_or("the restore has ended")?;
                let ids: Vec<ExtentId> = extents.iter().map(|extent| extent.id).collect();
                Ok::<_, String>(succeeded(&ids, extents.into_iter().flat_map(|extent| extent.bytes)))
            }
        }
    };
    let pieces = tokio::select! {
        pieces = pieces => pieces.unwrap_or_else(|why| vec![codec::encode(TAG, &Err::<(), _>(why)).into()]),
        () = reply.closed() => return,
    };
    for piece in pieces {
        if let Err(error) = reply.send(piece).await {
            return debug!(%from, %error, "extents not sent");
        }
    }
    let _ = reply.finish().await;
}

/// Returns some of the batches `seqs` from a peer, or none if it has none.
pub(super) async fn read(
    services: &Services,
    node: NodeId,
    segment: SegmentId,
    seqs: SeqSet,
) -> Result<Vec<ExtentCopy>, String> {
    let (listed, mut response): (Listed, _) = ask(services, node, &Request::Read(segment, seqs)).await?;
    let mut extents = Vec::new();
    for (id, ledger) in listed {
        extents.push(ExtentCopy { id, ledger, bytes: response.piece().await? });
    }
    Ok(extents)
}

/// Lets a peer store extents.
pub(super) async fn store(
    services: &Services,
    node: NodeId,
    extents: Vec<Packaged>,
    tenants: Vec<String>,
) -> Result<ObjectReport, String> {
    let offer = services.transfers.offer(extents);
    Ok(ask(services, node, &Request::Store { ticket: offer.ticket, tenants }).await?.0)
}

async fn take(services: &Services, node: NodeId, ticket: u64) -> Result<Vec<Packaged>, String> {
    let (ids, mut response): (Vec<ExtentId>, _) = ask(services, node, &Request::Take { ticket }).await?;
    let mut extents = Vec::new();
    for id in ids {
        extents
            .push(Packaged { id, bytes: [response.piece().await?, response.piece().await?, response.piece().await?] });
    }
    Ok(extents)
}

/// Returns the first piece of the answer, and the others.
async fn ask<T: DeserializeOwned>(services: &Services, node: NodeId, request: &Request) -> Result<(T, Pieces), String> {
    if !services.seen.borrow().view.peers.get(&node).is_some_and(|peer| peer.live) {
        return Err("it is away".to_owned());
    }
    let response = timeout(SILENCE_MAX, services.net.request(node, codec::encode(TAG, request).into())).await;
    let response = response.map_err(|_| SILENT)?.map_err(|error| error.to_string())?;
    let mut pieces = Pieces { response, bytes: 0 };
    let first: Result<T, String> =
        codec::decode_large(TAG, &pieces.piece().await?).map_err(|error| error.to_string())?;
    Ok((first?, pieces))
}

fn succeeded<T: Serialize>(first: &T, others: impl IntoIterator<Item = Bytes>) -> Vec<Bytes> {
    [codec::encode(TAG, &Ok::<_, String>(first)).into()].into_iter().chain(others).collect()
}

/// An answer of at most the size of an object.
struct Pieces {
    response: Response,
    bytes: u64,
}

impl Pieces {
    async fn piece(&mut self) -> Result<Bytes, String> {
        let piece = timeout(SILENCE_MAX, self.response.next()).await.map_err(|_| SILENT)?;
        let piece = piece.map_err(|error| error.to_string())?.ok_or("its answer is incomplete")?;
        self.bytes += piece.len() as u64;
        if self.bytes <= BYTES_MAX { Ok(piece) } else { Err("its answer is too large".to_owned()) }
    }
}

/// The first byte of requests and answers. No message version has this number.
const TAG: u8 = 0x81;
/// Maximum wait for a piece of an answer. It includes the time to receive and store an object.
const SILENCE_MAX: Duration = Duration::from_secs(120);
const SILENT: &str = "it did not answer in time";
