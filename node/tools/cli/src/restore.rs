//! `logmesh restore`: copies a backup or an archive into a running mesh.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::Args;
use logmesh_api::hosts::RESTORED;
use logmesh_api::transfer::{ALWAYS, Keeping, StateReport, StateRequest, Volume};
use logmesh_backup::link::Link;
use logmesh_backup::manifest::Entry;
use logmesh_backup::restore::{Archiving, Choice, Chosen, Intent, Job, Sending};
use logmesh_backup::work::Progress;
use logmesh_backup::{broken_files, show_time};
use logmesh_protocol::segment::Window;
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_runtime::snapshot::Moment;
use logmesh_settings::config::{parse_duration, show_duration};
use serde_json::json;

use super::backup::{LinkFlags, Source};
use super::consent::{Consent, say};
use super::output::{counted, human_bytes, human_duration, printable, warn};
use super::period::{check_time, now, parse_ends};
use super::{Exit, Failure};

/// Restores a backup.
#[derive(Clone, Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Restore {
    #[command(flatten)]
    source: Source,
    /// The backup, as `logmesh backup list` shows it [default: the newest]
    #[arg(long, value_name = "NAME")]
    backup: Option<Moment>,
    /// Restore only the records of this tenant. Can be repeated. Implies --records-only
    #[arg(long, value_name = "TENANT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    tenant: Vec<String>,
    /// Restore only the hours of this last time, such as 6h or 7d
    #[arg(long, value_name = "TIME", value_parser = parse_duration, conflicts_with = "start")]
    since: Option<Duration>,
    /// Restore only the hours from this time, such as '2026-11-23 14:00' (local time) or 2026-11-23T14:00:00Z
    #[arg(long, value_name = "TIME", value_parser = check_time)]
    start: Option<String>,
    /// Restore only the hours up to this time
    #[arg(long, value_name = "TIME", value_parser = check_time)]
    end: Option<String>,
    /// Leave out settings, tokens, limits, rules and alerts. Deletions and retention classes are always restored
    #[arg(long)]
    records_only: bool,
    /// Restore only deletions, policies and settings
    #[arg(long, conflicts_with_all = ["records_only", "tenant", "since", "start", "end"])]
    no_records: bool,
    /// Take back what was changed after the backup: settings, policies, and deletions that are not erased yet
    #[arg(long)]
    rewind: bool,
    /// Leave out the receivers of alerts, and only read the archive of the old mesh. Use it for every test
    #[arg(long, conflicts_with = "tenant")]
    drill: bool,
    /// Lengthen retentions so that all restored hours stay for at least this time, such as 7d
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    extend_retention: Option<Duration>,
    /// Leave out the hours that are older than the retention, instead of failing at the end
    #[arg(long, conflicts_with = "extend_retention")]
    skip_expired: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    link: LinkFlags,
}

impl Restore {
    pub(super) fn run(self) -> Result<Exit, Failure> {
        let (range, site) = (self.range()?, &self.source.open()?.retrying_for(self.link.retry_for));
        let (link, progress) = (&self.link.open()?, &Progress::new(self.link.quiet));
        link.insist(|_| Ok(site.check()?))?;
        let contents = &progress.time("list", || site.contents())?;
        let selected = (!self.no_records).then_some(range);
        let mut chosen =
            Choice { site, contents, backup: self.backup, range: selected, rewinds: self.rewind }.read()?;
        chosen.faults.iter().for_each(|fault| warn(&site.show(fault)));
        let archiving = &Archiving::new(self.intent(), link, (site, contents), &mut chosen)?;
        let has_hours_in_place = archiving.leave_in_place(&mut chosen);
        let request = self.request(&chosen, range);
        let Some(mut report) = progress.time("state", || self.restore_state(link, &chosen, &request, archiving))?
        else {
            return Ok(Exit::Done);
        };
        let (keeping, selection) = (&report.keeping.clone(), &std::mem::take(&mut chosen.selection));
        let sending = Sending { link, site, contents, progress, tenants: &self.tenant, selection, keeping, archiving };
        let sent = sending.run(std::mem::take(&mut chosen.objects));
        progress.finish();
        let (jobs, gaps) = sent.inspect_err(|_| warn("the restore has not finished; run it again to continue"))?;
        gaps.iter().for_each(|gap| warn(&format!("answers of the mesh are incomplete: {}", printable(gap))));
        chosen.faults.extend(jobs.iter().filter_map(|job| job.fault.clone()));
        if !self.no_records && keeping.values().any(|keeping| keeping.warns) {
            report.changes.extend(self.end_warnings(link, &chosen, request)?);
        }
        let (refused, kept): (Vec<&Job>, Vec<&Job>) =
            jobs.iter().partition(|job| sending.refusing(&job.entry).is_some());
        let refused_hours =
            refused.iter().map(|job| (job.entry.name.class, job.entry.name.window)).collect::<BTreeSet<_>>().len();
        self.print_result((&chosen, &kept, refused_hours), &report, progress);
        if !chosen.faults.is_empty() {
            return Err(broken_files(site, contents, &chosen.faults));
        }
        if refused_hours > 0 && !self.skip_expired {
            let is_evicted =
                |job: &&Job| sending.refusing(&job.entry).is_some_and(|it| it.unevicted_from > it.unexpired_from);
            let advice = match refused.iter().any(is_evicted) {
                true => "after raising the disk budget",
                false => "with --extend-retention 7d to keep them for a week",
            };
            return Err(Failure::NotDone(format!(
                "the records of {} were not restored, because the mesh would delete them at once. Run the restore again \
                 {advice}, or with --skip-expired",
                counted(refused_hours, "hour")
            )));
        }
        if !self.no_records
            && !has_hours_in_place
            && kept.iter().all(|job| job.wanted.is_empty())
            && (range != ALWAYS || !self.tenant.is_empty())
        {
            return Err(Failure::NotDone(format!("{} has no records of these tenants and hours", chosen.title)));
        }
        chosen.gaps.iter().for_each(|gap| warn(&format!("the backup is incomplete: {}", printable(gap))));
        Ok(if chosen.gaps.is_empty() { Exit::Done } else { Exit::Incomplete })
    }

    fn intent(&self) -> Intent {
        Intent { is_drill: self.drill, has_policies: self.has_policies(), can_agree: self.consent.is_available() }
    }

    fn has_policies(&self) -> bool {
        !self.records_only && self.tenant.is_empty()
    }

    fn range(&self) -> Result<TimeRange, Failure> {
        let since = self.since.map(|since| now().saturating_sub(since));
        let (start, end) = parse_ends(self.start.as_deref(), self.end.as_deref()).map_err(Failure::Usage)?;
        let start = start.map(Timestamp::from_nanos).or(since).unwrap_or(ALWAYS.start);
        let end = end.map_or(ALWAYS.end, Timestamp::from_nanos);
        if start < end {
            Ok(TimeRange { start, end })
        } else {
            Err(Failure::Usage("--end must be after the start".to_owned()))
        }
    }

    fn request(&self, chosen: &Chosen, range: TimeRange) -> StateRequest {
        let mut volumes = BTreeMap::new();
        for Entry { name, bytes, .. } in &chosen.objects {
            let volume = volumes.entry(name.class).or_insert(Volume { oldest: name.window, bytes: 0 });
            *volume = Volume { oldest: volume.oldest.min(name.window), bytes: volume.bytes + bytes };
        }
        StateRequest {
            rewinds: self.rewind,
            has_policies: self.has_policies(),
            tenants: self.tenant.clone(),
            range,
            volumes,
            extension: self.extend_retention,
            restored_until: None,
        }
    }

    /// Shows the changes of the state, and makes them. Returns `None` after a dry run.
    fn restore_state(
        &self,
        link: &Link,
        chosen: &Chosen,
        request: &StateRequest,
        archiving: &Archiving,
    ) -> Result<Option<StateReport>, Failure> {
        let bytes = human_bytes(request.volumes.values().map(|volume| volume.bytes).sum());
        let send =
            |is_dry_run| link.insist(|link| link.restore_state(request, &chosen.state, archiving.wanted, is_dry_run));
        let preview = send(true)?;
        let windows = || chosen.objects.iter().map(|entry| entry.name.window);
        let hours = windows().min().zip(windows().max()).map(|(first, last)| show_hours(first, last));
        self.say(&format!(
            "restoring {}: {bytes}{}",
            chosen.title,
            hours.map(|it| format!(", {it}")).unwrap_or_default()
        ));
        preview.changes.iter().for_each(|change| self.say(&format!("  {}", printable(change))));
        preview.notes.iter().for_each(|note| warn(&printable(note)));
        if chosen.ignored_deletions > 0 {
            warn(&format!(
                "later backups have {} more delete requests, which --rewind leaves out",
                chosen.ignored_deletions
            ));
        }
        for (class, keeping) in &preview.keeping {
            if let Some(volume) = request.volumes.get(class) {
                warn_of_expiry(keeping, volume.oldest);
            }
        }
        let rewind = "Take these changes back on all nodes, and restore the records?";
        if !self.consent.is_given(archiving.question.as_deref())?
            || (self.rewind && !self.consent.is_explicit(rewind)?)
        {
            return Ok(None);
        }
        let report = send(false)?;
        report.notes.iter().filter(|note| !preview.notes.contains(note)).for_each(|note| warn(&printable(note)));
        // An archive can lack the hours before its newest one.
        let time = chosen.began.or_else(|| Some(windows().max()?.start().saturating_sub(ARCHIVE_LAG)));
        if request.has_policies
            && !self.drill
            && link.insist(|link| link.note_backup(time.unwrap_or_default(), &chosen.state))?
        {
            warn(RESTORED);
        }
        Ok(Some(report))
    }

    /// Ends the warnings about evicted hours, if the backup was whole. Returns the changes.
    fn end_warnings(&self, link: &Link, chosen: &Chosen, request: StateRequest) -> Result<Vec<String>, Failure> {
        if chosen.began.is_none() || !chosen.faults.is_empty() || !chosen.gaps.is_empty() {
            return Ok(Vec::new());
        }
        let request = StateRequest { restored_until: chosen.began, ..request };
        let changes = link.insist(|link| link.restore_state(&request, &chosen.state, None, false))?.changes;
        changes.iter().for_each(|change| self.say(&format!("  {}", printable(change))));
        Ok(changes)
    }

    fn print_result(
        &self,
        (chosen, kept, refused_hours): (&Chosen, &[&Job], usize),
        report: &StateReport,
        progress: &Progress,
    ) {
        let (objects, bytes, time) = progress.finish();
        let restored = || kept.iter().filter(|job| !job.wanted.is_empty());
        let end = |job: &&Job| {
            Some(job.entry.name.window.end().saturating_add(report.keeping.get(&job.entry.name.class)?.life))
        };
        let expiry = restored().filter_map(end).min().filter(|time| *time < Timestamp::MAX).map(show_time);
        if self.link.json {
            let result = json!({
                "source": chosen.title, "objects": restored().count(), "new_objects": objects, "new_bytes": bytes,
                "broken_files": Vec::from_iter(chosen.faults.iter().map(|fault| &fault.name)), "expired_hours": refused_hours,
                "first_expiry": expiry, "changes": report.changes, "warnings": report.notes, "seconds": progress.seconds(),
            });
            return say(&format!("{result}\n"));
        }
        let (all, sent) = (counted(restored().count(), "object"), human_bytes(bytes));
        self.say(&format!("the records of {all} are on all their holders; {sent} sent in {}", human_duration(time)));
        if let Some(time) = expiry {
            self.say(&format!("the first of them expire at {time}"));
        }
    }

    fn say(&self, line: &str) {
        // The question of a rewind needs the changes.
        if !self.link.json && (self.rewind || !self.link.quiet) {
            say(&format!("{line}\n"));
        }
    }
}

/// Says which hours of a class the mesh would not keep.
fn warn_of_expiry(Keeping { name, life, unexpired_from, unevicted_from, .. }: &Keeping, oldest: Window) {
    let (name, first) = (printable(name), *unexpired_from.max(unevicted_from));
    let why = match unevicted_from > unexpired_from {
        true => "its disk budget has evicted them; raise it with `logmesh retention set`".to_owned(),
        false => format!("they are older than its retention of {}", show_duration(*life)),
    };
    if oldest < first {
        warn(&format!(
            "class {name}: the records {} are left out, because {why}",
            show_hours(oldest, Window(first.0 - 1))
        ));
    }
}

fn show_hours(first: Window, last: Window) -> String {
    format!("from {} until {}", show_time(first.start()), show_time(last.end()))
}

/// The time before the newest hour of an archive from which forwarders send their records again. A guess.
const ARCHIVE_LAG: Duration = Duration::from_hours(24);
const EXAMPLES: &str = "\
Examples:
  logmesh restore --from /mnt/backup/logs                       # everything of the newest backup
  logmesh restore --from s3://bucket/logs --tenant shop --since 2d
  logmesh restore --from s3://bucket/archive --drill            # a test, which only reads the archive
  logmesh restore --from /mnt/backup/logs --backup 20261123T020000.000Z --rewind";
