//! The part of `logmesh status` and `logmesh retention` about the archive.

use std::time::Duration;

use logmesh_api::archive::Archive;

use super::super::output::{human_bytes, human_count, human_duration, printable};

/// Returns one line.
pub(crate) fn show(archive: &Archive) -> String {
    let location = archive.location.as_ref().map(|location| format!("{location}: ")).unwrap_or_default();
    let (hours, lag) = (human_count(archive.offloaded_hours), Duration::from_secs(archive.lag_seconds));
    let state = match archive.waiting_bytes {
        _ if !archive.used => "no class uses it; see `logmesh retention set --archive`".to_owned(),
        _ if archive.read_only => format!("this mesh only reads it; {hours} hours are only there"),
        0 => format!("has all records of this node; {hours} hours are only there"),
        bytes => {
            format!(
                "{} on this node have waited up to {}; {hours} hours are only there",
                human_bytes(bytes),
                human_duration(lag)
            )
        }
    };
    printable(&format!("archive   {location}{state}")) + "\n"
}
