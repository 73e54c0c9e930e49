//! `logmesh backup`: copies the records and the shared state of a running mesh into a directory or a bucket.

use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand};
use logmesh_backup::link::Link;
use logmesh_backup::make::{Made, Making};
use logmesh_backup::prune::{self, Keep, Listing, Removal, Summary};
use logmesh_backup::show_time;
use logmesh_backup::site::Site;
use logmesh_backup::verify::{self, Intact};
use logmesh_backup::work::Progress;
use logmesh_bucket::Location;
use logmesh_settings::config::parse_duration;
use serde_json::json;

use super::client::Target;
use super::consent::{Consent, say};
use super::location::{BucketFlags, LocationParser};
use super::output::{counted, human_bytes, human_count, human_duration, printable, table, warn};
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

/// The flags that backup and restore share.
#[derive(Clone, Debug, Args)]
pub(super) struct LinkFlags {
    /// Wait this long for a node or a bucket that is away or fails, counted from the last progress
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = parse_duration)]
    pub(super) retry_for: Duration,
    /// Print only warnings and errors
    #[arg(long, short)]
    pub(super) quiet: bool,
    /// Print the result as JSON
    #[arg(long)]
    pub(super) json: bool,
    #[command(flatten)]
    target: Target,
}

impl Backup {
    pub(super) fn run(self) -> Result<Exit, Failure> {
        match self.action {
            None => self.make(),
            Some(Action::Verify { source, quiet }) => verify(&source.checked()?, quiet),
            Some(Action::List(source)) => list(&source.checked()?),
            Some(Action::Prune { source, keep, keep_within, unlisted, consent }) => {
                let (newest, within) = (keep.unwrap_or(1) as usize, keep_within.unwrap_or_default());
                prune(&source.checked()?, Keep { newest, within, strays: !unlisted }, consent)
            }
        }
    }

    fn make(&self) -> Result<Exit, Failure> {
        let to = self.to.as_ref().expect("clap requires --to");
        let site = &Site::open(|| self.bucket.open(to))?.retrying_for(self.link.retry_for);
        let (link, progress) = (&self.link.open()?, &Progress::new(self.link.quiet));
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
            }
        }
        manifest.gaps.iter().for_each(|gap| warn(&format!("the backup is incomplete: {}", printable(gap))));
        Ok(if is_complete { Exit::Done } else { Exit::Incomplete })
    }
}

impl Source {
    pub(super) fn open(&self) -> Result<Site, Failure> {
        Site::open(|| self.bucket.open(&self.from))
    }

    fn checked(&self) -> Result<Site, Failure> {
        let site = self.open()?;
        Ok(site.check().map(|()| site)?)
    }
}

impl LinkFlags {
    pub(super) fn open(&self) -> Result<Link, Failure> {
        Link::open(&self.target, self.retry_for)
    }
}

fn verify(site: &Site, is_quiet: bool) -> Result<Exit, Failure> {
    let Intact { backups, objects, bytes } = verify::run(site, is_quiet)?;
    if !is_quiet {
        let backups = backups.map_or_else(|| "an archive".to_owned(), |backups| counted(backups, "backup"));
        say(&format!("intact: {backups} with {}, {}\n", counted(objects as usize, "object"), human_bytes(bytes)));
    }
    Ok(Exit::Done)
}

fn list(site: &Site) -> Result<Exit, Failure> {
    let Listing { backups, bytes } = prune::list(site)?;
    let mut rows = vec![["backup", "state", "objects", "size", "records from", "until"].map(str::to_owned).to_vec()];
    for (stamp, summary) in backups {
        let Some(Summary { state, objects, bytes, hours }) = summary else {
            rows.push(vec![stamp.time.to_string(), "unreadable".to_owned()]);
            continue;
        };
        let mut row = vec![stamp.time.to_string(), state.to_owned(), human_count(objects as u64), human_bytes(bytes)];
        row.extend(hours.into_iter().flat_map(|(first, last)| [first.start(), last.end()]).map(show_time));
        rows.push(row);
    }
    say(&format!("{}The backups share their objects, and take {} together.\n", table(&rows), human_bytes(bytes)));
    Ok(Exit::Done)
}

fn prune(site: &Site, keep: Keep, consent: Consent) -> Result<Exit, Failure> {
    let confirm = |Removal { backups, among, objects, bytes }: Removal<'_>| {
        let (count, bytes) = (human_count(objects as u64), human_bytes(bytes));
        say(&format!("{} of {among} backups and {count} objects with {bytes} are no longer needed\n", backups.len()));
        backups.iter().rev().for_each(|stamp| say(&format!("  {}\n", stamp.time)));
        Ok((!backups.is_empty() || objects > 0) && consent.is_explicit("Remove them?")?)
    };
    if prune::prune(site, keep, confirm)? {
        say(if site.has_kept_versions() { KEPT_AS_VERSIONS } else { "removed\n" });
    }
    Ok(Exit::Done)
}

const KEPT_AS_VERSIONS: &str = "hidden, but the bucket keeps their bytes as older versions. These stay until a lifecycle rule for \
    noncurrent versions deletes them, which Object Lock delays\n";
const EXAMPLES: &str = "\
Examples:
  logmesh backup --to /mnt/backup/logs           # the first one copies everything, later ones what is new
  logmesh backup --to s3://bucket/logs --quiet   # for cron; exits with 4 if the backup is incomplete
  logmesh backup verify --from /mnt/backup/logs
  logmesh backup prune --from /mnt/backup/logs --keep-within 30d --yes";
