//! `logmesh delete --status`: how far each deletion has come, and where its bytes remain.

use std::collections::BTreeSet;
use std::time::Duration;

use logmesh_api::deletions::{ErasureStage, ErasureStatus, NodeRemains, RemainsReason, RequestProgress};

use crate::entries::local_time;
use crate::output::{human_duration, printable, table};

/// Returns the text for people.
pub(super) fn show(ErasureStatus { requests, remains, untouched }: &ErasureStatus) -> String {
    if requests.is_empty() {
        return "no deletions\n".to_owned();
    }
    let is_clean = remains.is_empty() && !untouched.iter().any(|place| place.found);
    let mut rows = vec![["id", "created", "state", "query"].map(str::to_owned).to_vec()];
    rows.extend(requests.iter().map(|progress| {
        let (request, state) = (&progress.request, state(progress, is_clean));
        vec![
            printable(&request.request_id),
            local_time((request.created_at * 1e9) as i64),
            state,
            printable(&request.query),
        ]
    }));
    let mut lines = vec![table(&rows)];
    let has = |stages: &[ErasureStage]| requests.iter().any(|progress| stages.contains(&progress.stage));
    if has(&[ErasureStage::Cancellable, ErasureStage::Final]) {
        lines.push(
            "Entries that are only hidden are still on the disks. `logmesh delete --erase ID` erases them now.".into(),
        );
    }
    let obstacle = requests.iter().find_map(|progress| progress.obstacle.as_deref());
    lines.extend(obstacle.map(|obstacle| format!("The erasure waits: {}.", printable(obstacle))));
    if !remains.is_empty() {
        lines.push("Bytes of erased entries may remain on these nodes:".to_owned());
        lines.extend(remains.iter().map(place));
    }
    if requests.iter().any(|progress| progress.in_archive && progress.missing_in_archive.is_none()) {
        lines.push(IN_ARCHIVE.to_owned());
    }
    let missing = BTreeSet::from_iter(requests.iter().filter_map(|progress| progress.missing_in_archive.as_ref()));
    lines.extend(missing.into_iter().map(|[start, end]| {
        printable(&format!(
            "The archive lacks objects between {start} and {end}, which may have the entries. Put them back, and they are erased."
        ))
    }));
    if requests.iter().any(|progress| !progress.secret) {
        lines.push(PLAIN.to_owned());
    }
    // Places with findings come first.
    for place in untouched.iter().filter(|it| it.found).chain(untouched.iter().filter(|it| !it.found)) {
        lines.push(printable(&place.message));
        lines.extend(place.versions.iter().map(|version| printable(&format!("  {version}"))));
    }
    lines.extend(untouched.is_empty().then(|| UNTOUCHED.to_owned()));
    lines.join("\n") + "\n"
}

fn state(progress: &RequestProgress, is_clean: bool) -> String {
    match &progress.stage {
        ErasureStage::Cancellable => {
            format!("hidden; erased in {}", human_duration(Duration::from_secs(progress.seconds_left.unwrap_or(0))))
        }
        ErasureStage::Final => "hidden; waits for its erasure".to_owned(),
        ErasureStage::Erasing if progress.missing_in_archive.is_some() => {
            "being erased; objects of the archive are missing".to_owned()
        }
        ErasureStage::Erasing if progress.in_archive => "being erased, also in the archive".to_owned(),
        ErasureStage::Erasing => "being erased".to_owned(),
        ErasureStage::Erased => {
            let is_one_host = crate::scope::is_one_host();
            let exceptions = [
                (is_one_host, " on this host only"),
                (progress.text && !progress.any_case, ", but not in another case or in Base64"),
                (!progress.secret, ", but its query stays"),
                (!is_one_host && !is_clean, "; see below"),
            ];
            exceptions.iter().filter(|(applies, _)| *applies).fold("erased".to_owned(), |state, (_, text)| state + text)
        }
        ErasureStage::Other(word) => printable(word),
    }
}

fn place(NodeRemains { node, name, reason }: &NodeRemains) -> String {
    let why = match reason {
        RemainsReason::Erasing => "has not finished",
        RemainsReason::Unwritable => "its disk is full or has failed",
        RemainsReason::Away => "away; it erases them when it returns",
        RemainsReason::GivenUp => "given up; start it again, or destroy its disk and run `logmesh forget`",
        RemainsReason::Other(word) => word,
    };
    printable(&format!("  {}: {why}", if name.is_empty() { node } else { name }))
}

/// Names the copies that no erasure reaches.
pub(super) const UNTOUCHED: &str =
    "Backups, exports, sent notifications and the disks of nodes that have left or were forgotten are not touched.";
const PLAIN: &str = "The query of a deletion with --plain, or through Loki's API, stays on the disks and in the archive until \
                     the request expires, and in the audit trail and backups.";
const IN_ARCHIVE: &str = "Bytes may remain in the archive, which is searched a last time when all nodes have finished. \
                          `logmesh status` says if it cannot be reached.";
