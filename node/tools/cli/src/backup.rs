//! `logmesh backup`: copies the records and the shared state of a running mesh into a directory or a bucket.

mod copy;
mod erase;
pub(super) mod link;
pub(super) mod lost;
mod make;
pub(super) mod manifest;
mod prune;
mod repair;
pub(super) mod site;
mod verify;
pub(super) mod work;

use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand};
use logmesh_bucket::Location;
use logmesh_protocol::time::Timestamp;
use logmesh_settings::config::parse_duration;
use serde_json::json;

use self::link::{Link, LinkFlags};
use self::make::{Made, Making};
use self::prune::Keep;
use self::site::{Contents, Fault, Site};
use self::work::Progress;
use super::consent::{Consent, say};
use super::location::{BucketFlags, LocationParser};
use super::output::{counted, human_bytes, human_duration, printable, warn};
use super::{Exit, Failure};

/// Makes, checks, lists or removes backups.
#[derive(Clone, Debug, Args)]
#[command(after_help = EXAMPLES, args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(super) struct Backup {
    #[command(subcommand)]
    action: Option<Action>,
    /// A directory on this host, or s3://BUCKET/PREFIX
    #[arg(long, required = true, value_name = "LOCATION", value_parser = LocationParser)]
    to: Option<Location>,
    /// Copy everything again, and use no object of an earlier backup
    #[arg(long)]
    full: bool,
    #[command(flatten)]
    link: LinkFlags,
    #[command(flatten)]
    bucket: BucketFlags,
}

#[derive(Clone, Debug, Subcommand)]
enum Action {
    /// Read all files of the backups or of an archive, and check every hash
    Verify {
        #[command(flatten)]
        source: Source,
        /// Print only warnings and errors
        #[arg(long, short)]
        quiet: bool,
    },
    /// List the backups in a location
    List(Source),
    /// Remove old backups, and the objects that only they need
    ///
    /// The newest complete backup and all later ones always stay.
    #[command(group(ArgGroup::new("kept").required(true).multiple(true)))]
    Prune {
        #[command(flatten)]
        source: Source,
        /// Keep this many of the newest backups
        #[arg(long, value_name = "N", group = "kept", value_parser = clap::value_parser!(u32).range(1..))]
        keep: Option<u32>,
        /// Keep the backups of this time, such as 30d
        #[arg(long, value_name = "TIME", group = "kept", value_parser = parse_duration)]
        keep_within: Option<Duration>,
        /// Also remove old objects whose records no backup lists, such as those of a lost manifest
        #[arg(long)]
        unlisted: bool,
        #[command(flatten)]
        consent: Consent,
    },
}

/// A location that a command reads.
#[derive(Clone, Debug, Args)]
pub(super) struct Source {
    /// A directory on this host, or s3://BUCKET/PREFIX
    #[arg(long, value_name = "LOCATION", value_parser = LocationParser)]
    from: Location,
    #[command(flatten)]
    bucket: BucketFlags,
}

impl Backup {
    pub(super) fn run(self) -> Result<Exit, Failure> {
        match self.action {
            None => self.make(),
            Some(Action::Verify { source, quiet }) => verify::run(&source.checked()?, quiet),
            Some(Action::List(source)) => prune::list(&source.checked()?),
            Some(Action::Prune { source, keep, keep_within, unlisted, consent }) => {
                let (newest, within) = (keep.unwrap_or(1) as usize, keep_within.unwrap_or_default());
                prune::prune(&source.checked()?, Keep { newest, within, strays: !unlisted }, consent)
            }
        }
    }

    fn make(&self) -> Result<Exit, Failure> {
        let site =
            &Site::open(self.to.as_ref().expect("clap requires --to"), &self.bucket)?.retrying_for(self.link.retry_for);
        let (link, progress) = (&Link::open(&self.link)?, &Progress::new(self.link.quiet));
        let made = Making { link, site, progress, is_full: self.full }.run();
        let (objects, bytes, time) = progress.finish();
        let Made { stamp, manifest, archived_hours, lacking_hours } = made.inspect_err(|_| {
            if objects > 0 {
                warn(&format!(
                    "the backup has not finished; the next one continues after these {}",
                    human_bytes(bytes)
                ));
            }
        })?;
        let is_complete = manifest.gaps.is_empty();
        if self.link.json {
            let result = json!({
                "backup": stamp.time.to_string(), "complete": is_complete, "warnings": manifest.gaps,
                "objects": manifest.objects.len(), "bytes": manifest.bytes(), "new_objects": objects, "new_bytes": bytes,
                "hours_in_archive": archived_hours, "hours_only_in_archive": lacking_hours,
                "seconds": progress.seconds(),
            });
            say(&format!("{result}\n"));
        } else if !self.link.quiet {
            let (state, all) =
                (if is_complete { "complete" } else { "INCOMPLETE" }, counted(manifest.objects.len(), "object"));
            let [all_bytes, bytes] = [manifest.bytes(), bytes].map(human_bytes);
            let sizes = format!("{all} with {all_bytes}; {bytes} copied in {}", human_duration(time));
            say(&format!("backup {} in {} is {state}: {sizes}\n", stamp.time, site.location()));
            if lacking_hours > 0 {
                let hours = counted(lacking_hours, "hour");
                say(&format!("It leaves out {hours} that only the archive has; back up its location, too.\n"));
            } else if archived_hours > 0 {
                let hours = counted(archived_hours, "archived hour");
                say(&format!("It may lack late records of {hours}; back up the archive's location, too.\n"));
            }
        }
        manifest.gaps.iter().for_each(|gap| warn(&format!("the backup is incomplete: {}", printable(gap))));
        Ok(if is_complete { Exit::Done } else { Exit::Incomplete })
    }
}

impl Source {
    pub(super) fn open(&self) -> Result<Site, Failure> {
        Site::open(&self.from, &self.bucket)
    }

    fn checked(&self) -> Result<Site, Failure> {
        let site = self.open()?;
        Ok(site.check().map(|()| site)?)
    }
}

pub(super) fn no_backup(site: &Site) -> Failure {
    Failure::NotDone(format!("{} has no backup; give the location that `logmesh backup --to` got", site.location()))
}

/// Marks broken files for the next backup, and returns the failure that counts them.
pub(super) fn broken_files(site: &Site, contents: &Contents, faults: &[Fault]) -> Failure {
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
pub(super) fn show_time(time: Timestamp) -> String {
    jiff::Timestamp::from_second(time.as_nanos() / 1_000_000_000).unwrap_or_default().to_string()
}

pub(super) const COLD_ADVICE: &str = "Restore such files in the bucket, and change the lifecycle rule that moves them";
const EXAMPLES: &str = "\
Examples:
  logmesh backup --to /mnt/backup/logs           # the first one copies everything, later ones what is new
  logmesh backup --to s3://bucket/logs --quiet   # for cron; exits with 4 if the backup is incomplete
  logmesh backup verify --from /mnt/backup/logs
  logmesh backup prune --from /mnt/backup/logs --keep-within 30d --yes";
