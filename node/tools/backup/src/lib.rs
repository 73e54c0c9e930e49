//! Makes, checks, prunes and restores backups. It decides what moves between a location and a running mesh, and must not
//! read arguments or ask the user.

mod copy;
mod erase;
pub mod link;
mod lost;
pub mod make;
pub mod manifest;
pub mod prune;
mod repair;
pub mod restore;
pub mod site;
pub mod verify;
pub mod work;

use logmesh_client::Failure;
use logmesh_protocol::time::Timestamp;

use self::site::{Contents, Fault, Site};

fn no_backup(site: &Site) -> Failure {
    Failure::NotDone(format!("{} has no backup; give the location that `logmesh backup --to` got", site.location()))
}

/// Marks broken files for the next backup, and returns the failure that counts them.
pub fn broken_files(site: &Site, contents: &Contents, faults: &[Fault]) -> Failure {
    let (cold, broken): (Vec<&Fault>, Vec<&Fault>) = faults.iter().partition(|fault| fault.is_cold);
    let count = |what: &str, faults: &[&Fault]| {
        faults
            .first()
            .map(|first| format!("files that are {what}: {}; the first is {}", faults.len(), site.show(first)))
    };
    let mut sentences = Vec::from_iter(count("damaged, missing or cut short", &broken));
    if !contents.is_archive && !broken.is_empty() {
        broken.iter().for_each(|fault| site.mark(&fault.name));
        sentences.push("The next backup repairs them if the mesh still has their data".to_owned());
    }
    sentences.extend(count("in cold storage, such as Glacier", &cold).map(|found| format!("{found}. {COLD_ADVICE}")));
    Failure::NotDone(sentences.join(". "))
}

/// Returns a time in UTC, to the second.
pub fn show_time(time: Timestamp) -> String {
    jiff::Timestamp::from_second(time.as_nanos() / 1_000_000_000).unwrap_or_default().to_string()
}

const COLD_ADVICE: &str = "Restore such files in the bucket, and change the lifecycle rule that moves them";
