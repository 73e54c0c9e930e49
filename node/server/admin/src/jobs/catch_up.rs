//! Follows the archive: catches up with it after a start or a restore, saves the register, and notices a takeover.

use std::time::{Duration, Instant};

use logmesh_protocol::archive::{ID_KEY, Reading};
use logmesh_protocol::replica::{Input, Replica};
use logmesh_query::archive::{Archive, Obstacle};
use logmesh_runtime::announce::ARCHIVE_READ;
use logmesh_runtime::jobs::Outcome;
use tokio::time::{sleep, timeout};
use tracing::warn;

use crate::services::Services;
use crate::transfer::{catch_up, is_register_unsaved, marker_of, save_register};

/// Runs as long as the node.
pub(crate) async fn run(services: &Services, archive: &Archive) -> Outcome {
    let (mut policies, mut checked_at, mut unsaved_since) = (services.policies.watch(), Instant::now(), None);
    loop {
        let state =
            |replica: &Replica, _| (replica.policies().get(ID_KEY).map(str::to_owned), replica.archive_reading());
        let Some((id, reading)) = services.mesh.ask(state).await else { return Ok(()) };
        let Some(id) = id else {
            tokio::select! {
                () = async { drop(policies.wait_for(|table| table.get(ID_KEY).is_some()).await) } => {}
                () = look_for_forgotten(services, archive) => {}
            }
            *archive.obstacle.lock() = None;
            continue;
        };
        announce(services, if reading == Reading::Hours { &id } else { "" });
        if reading < Reading::Hours {
            tokio::select! {
                () = wait_for_others(services, archive, &id) => {}
                () = insist(services, archive) => {}
            }
            *archive.obstacle.lock() = None;
            continue;
        }
        if checked_at.elapsed() >= CHECK_EVERY {
            checked_at = Instant::now();
            // The archive notes a takeover. Uploads and queries report all other failures.
            drop(archive.open().await);
        }
        unsaved_since =
            unsaved_since.or(Some(Instant::now())).filter(|_| is_register_unsaved(&services.policies.table()));
        if unsaved_since.take_if(|since| since.elapsed() >= turn(services)).is_some()
            && let Err(error) = save_register(services, archive).await
        {
            warn!(%error, "the register was not saved in the archive");
            sleep(FAILED_PAUSE).await;
        }
        drop(timeout(IDLE_PAUSE, policies.changed()).await);
    }
}

/// Finds out whether the mesh was rolled back to before it had its archive, and never returns. Only an operator can tell such a
/// mesh from one whose records were restored into the owner of the archive.
async fn look_for_forgotten(services: &Services, archive: &Archive) {
    let members = |replica: &Replica, _| Vec::from_iter(replica.members_table().rows().map(|row| row.node));
    let (members, mut patience) = (services.mesh.ask(members).await.unwrap_or_default(), FIRST_LOOK_MAX);
    loop {
        let found = timeout(patience, marker_of(archive, &members)).await;
        let why = "archive.location has records of this mesh, which has forgotten it; restore from that location";
        let is_forgotten = matches!(found, Ok(Ok(Some(_))));
        *archive.obstacle.lock() = is_forgotten.then(|| Obstacle { why: why.to_owned(), is_failure: false });
        let reading = if is_forgotten { Reading::Nothing } else { Reading::Hours };
        services.mesh.tell(Input::ArchiveRead { id: String::new(), reading }).await;
        if let Ok(Ok(_)) = found {
            return std::future::pending().await;
        }
        patience = CHECK_EVERY;
        sleep(CHECK_EVERY).await;
    }
}

/// Reads the archive until that succeeds. Queries wait as long as no obstacle is noted.
async fn insist(services: &Services, archive: &Archive) {
    let began = Instant::now();
    loop {
        let attempt = catch_up(services, archive);
        tokio::pin!(attempt);
        let outcome = match timeout(PATIENCE.saturating_sub(began.elapsed()), &mut attempt).await {
            Ok(outcome) => outcome,
            Err(_) => {
                let slow = Obstacle { why: "it is still reading the archive".to_owned(), is_failure: false };
                archive.obstacle.lock().get_or_insert(slow);
                attempt.await
            }
        };
        let Err(obstacle) = outcome else { return };
        *archive.obstacle.lock() = (obstacle.is_failure || began.elapsed() >= PATIENCE).then_some(obstacle);
        sleep((began.elapsed() / 8).clamp(POLL_PAUSE, RETRY_PAUSE_MAX)).await;
    }
}

/// Returns when this node need not read the archive under this id: a restore has done so, the id has changed, or the node has the
/// tables of a peer that has caught up. Without copies, that peer knows nothing about the records that this node may have lost.
async fn wait_for_others(services: &Services, archive: &Archive, id: &str) {
    loop {
        let state = |replica: &Replica, _| (replica.archive_reading(), replica.deletions().digest());
        let Some((reading, deletions)) = services.mesh.ask(state).await else { return };
        if reading == Reading::Hours || archive.id().as_deref() != Some(id) {
            return;
        }
        let (seen, policies) = (services.seen.borrow().clone(), services.policies.table().digest());
        let is_told = seen.view.peers.iter().any(|(node, peer)| {
            let has_read = seen.facts.get(node).and_then(|facts| facts.get(ARCHIVE_READ)).is_some_and(|it| it == id);
            peer.live && has_read && peer.said.policies == policies && peer.said.deletions == deletions
        });
        if is_told && services.settings.current().copies > 1 {
            return services.mesh.tell(Input::ArchiveRead { id: id.to_owned(), reading: Reading::Hours }).await;
        }
        sleep(POLL_PAUSE).await;
    }
}

/// Returns how long this node leaves saving the register to the nodes before it.
fn turn(services: &Services) -> Duration {
    let before =
        services.seen.borrow().view.peers.iter().filter(|(node, peer)| peer.live && **node < services.node).count();
    GATHER + TURN * before as u32
}

fn announce(services: &Services, id: &str) {
    if let Err(error) = services.gossip.set_fact(ARCHIVE_READ, id.to_owned()) {
        warn!(key = ARCHIVE_READ, %error, "fact not gossiped");
    }
}

/// For how long catching up may take or wait for the mesh before queries stop waiting for it.
const PATIENCE: Duration = Duration::from_secs(10);
/// Maximum time for which a location that the mesh does not use delays the first queries.
const FIRST_LOOK_MAX: Duration = Duration::from_secs(3);
const POLL_PAUSE: Duration = Duration::from_millis(100);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(3);
const IDLE_PAUSE: Duration = Duration::from_secs(1);
/// How often a node reads the marker, to notice a takeover.
const CHECK_EVERY: Duration = Duration::from_secs(30);
/// How long the first node waits for further changes of the register.
const GATHER: Duration = Duration::from_secs(2);
/// The time that each node leaves to the one before it.
const TURN: Duration = Duration::from_secs(5);
/// The pause after the register could not be saved.
const FAILED_PAUSE: Duration = Duration::from_secs(10);
