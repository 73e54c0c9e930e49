//! Describes the state of the archive for `logmesh status`, the metrics, the events and the alerts about the mesh.

use std::time::Duration;

use logmesh_api::archive::Archive;
use logmesh_api::wording::{human_bytes, human_duration};
use logmesh_protocol::archive::{ID_KEY, Role};

use super::App;

impl App {
    /// Returns `None` if the mesh has no archive, or the state machine has stopped.
    pub(crate) async fn archive_state(&self) -> Option<Archive> {
        let settings = &self.config.archive;
        let (status, is_behind) =
            self.mesh.ask(|replica, _| (replica.archive_status(), replica.is_behind_archive())).await?;
        let role = self.policies.table().get(ID_KEY).map_or(Role::Owner, Role::of);
        let obstacle = self.archive.as_ref().and_then(|archive| archive.obstacle.lock().clone());
        let is_behind = is_behind && (status.is_needed || obstacle.is_some());
        let taken = self.archive.as_ref().and_then(|archive| archive.taken()).filter(|_| status.is_needed);
        let failure = status.failure.filter(|_| status.is_needed);
        let kept = format!("It keeps {} that the archive may lack", human_bytes(status.waiting_bytes));
        let own = match (&settings.location, &failure) {
            (None, _) if !status.is_needed => return None,
            (None, _) => Some(format!(
                "the mesh has an archive, but this node lacks archive.location, so it cannot read archived hours. {kept}"
            )),
            _ if taken.is_some() => taken.map(|error| format!("{error}. {kept}")),
            _ if is_behind => Some(format!(
                "this node does not know yet which hours and deletions the archive has, so its answers are incomplete: {}",
                obstacle.as_ref().map_or("it is reading the archive", |obstacle| &obstacle.why)
            )),
            (Some(location), _) if role == Role::Guest => Some(format!(
                "this mesh only reads the archive, because no takeover was confirmed. {kept}; if the old mesh is gone, run \
                 `logmesh restore --from {location} --no-records --yes`"
            )),
            _ if role == Role::Drill => None,
            (_, Some((since, reason))) => {
                Some(format!("the archive has failed on this node for {}: {reason}. {kept}", human_duration(*since)))
            }
            _ if status.lag > settings.upload_after + LAG_TOLERATED => Some(format!(
                "the archive is {} behind on this node. {kept}; check the speed of the bucket, and the node's log",
                human_duration(status.lag)
            )),
            _ => None,
        };
        let lost = self.archive.as_ref().and_then(|archive| archive.losses.problem());
        Some(Archive {
            location: settings.location.as_ref().map(ToString::to_string),
            used: status.is_needed,
            waiting_bytes: status.waiting_bytes,
            lag_seconds: status.lag.as_secs(),
            overdue_bytes: status.overdue_bytes,
            offloaded_hours: status.offloaded_hours,
            failing_seconds: failure.map(|(since, _)| since.as_secs()),
            read_only: role != Role::Owner,
            catching_up: is_behind && obstacle.is_none_or(|obstacle| !obstacle.is_failure),
            problems: own.into_iter().chain(lost).collect(),
        })
    }
}

/// How much longer than `archive.upload_after` records may wait. The holders of a segment take their turns within it.
const LAG_TOLERATED: Duration = Duration::from_hours(1);
