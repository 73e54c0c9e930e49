//! Brings the files of each hour up to date. It never replaces files by ones that lack records which the mesh no longer has.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IsTerminal, Write};
use std::ops::ControlFlow;

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use logmesh_api::export::{Batches, DeletedTime, Deletions, Hour};
use logmesh_export::{ExportError, Files, Schema, Sorter};
use logmesh_protocol::segment::Window;
use logmesh_protocol::time::TimeRange;

use super::destination::{Destination, HourNames};
use super::source::{Page, Source, Values, Wanted, groups, part_of, rfc3339};
use super::state::{HourState, Manifest};
use crate::Failure;
use crate::output::{human_bytes, human_count, stderr};

/// One run of an export.
pub(super) struct Exporter<'a> {
    source: &'a Source,
    destination: &'a Destination,
    schema: &'a Schema,
    manifest: &'a mut Manifest,
    file_bytes_max: u64,
    bar: ProgressBar,
    totals: Totals,
    /// The deletions of the present tenant.
    deletions: BTreeMap<String, DeletedTime>,
    /// Whether all answers so far were complete.
    is_complete: bool,
    warnings: Vec<String>,
}

/// The hours of a run that the mesh has.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Totals {
    pub(super) records: u64,
    pub(super) files: u64,
    /// The hours whose files were written or removed.
    pub(super) written: u64,
    /// The hours whose files stay.
    pub(super) unchanged: u64,
}

/// An hour of a tenant, on the nodes and in the destination.
struct Task<'a> {
    wanted: Wanted<'a>,
    listed: &'a Hour,
    /// Whether `listed` has all batches.
    is_complete: bool,
    names: HourNames,
    /// The numbers of the existing files.
    files: Vec<u64>,
}

impl<'a> Exporter<'a> {
    pub(super) fn new(
        source: &'a Source,
        destination: &'a Destination,
        schema: &'a Schema,
        manifest: &'a mut Manifest,
        file_bytes_max: u64,
    ) -> Self {
        let style = ProgressStyle::with_template("{bar:20} {percent}% in {elapsed}: {wide_msg}")
            .expect("the template is sound");
        let bar = ProgressBar::new(0).with_style(style).with_finish(ProgressFinish::AndClear);
        let (totals, deletions, warnings) = Default::default();
        Self {
            source,
            destination,
            schema,
            manifest,
            file_bytes_max,
            bar,
            totals,
            deletions,
            is_complete: true,
            warnings,
        }
    }

    /// Exports all hours, and notes the result in the manifest.
    pub(super) fn export(mut self, tenants: &[String], range: TimeRange) -> Result<Totals, Failure> {
        let (source, first) = (self.source, Window::of(range.start).0);
        let hours = u64::from(Window::of(range.end).0 - first) + 1;
        self.bar.set_length(hours * tenants.len() as u64);
        for (tenants_done, tenant) in (0..).zip(tenants) {
            let mut held = BTreeSet::new();
            self.deletions.clear();
            source.hours(tenant, range, |listed| {
                self.note_answer(listed.complete, listed.warnings);
                self.deletions.extend(listed.deletions);
                held.extend(listed.hours.iter().map(|hour| Window(hour.hour)));
                for hour in &listed.hours {
                    self.bar.set_position(tenants_done * hours + u64::from(hour.hour.saturating_sub(first)));
                    self.export_hour(tenant, part_of(range, hour.hour), hour, listed.complete)?;
                }
                Ok(ControlFlow::Continue(()))
            })?;
            let exported = self.destination.hours(tenant)?;
            for hour in exported.into_iter().filter(|hour| hour.overlaps(&range) && !held.contains(hour)) {
                self.check_expired(tenant, hour)?;
            }
        }
        self.manifest.end(range, self.is_complete, self.warnings);
        Ok(self.totals)
    }

    fn export_hour(&mut self, tenant: &str, range: TimeRange, listed: &Hour, is_complete: bool) -> Result<(), Failure> {
        let names = HourNames::new(tenant, listed.hour, self.manifest.format);
        let (files, old) = (self.destination.files(&names)?, self.destination.state(&names)?);
        let old = old.filter(|old| old.seed == self.manifest.seed);
        // A later run must not shorten an hour that an earlier one has exported.
        let known = old.as_ref().map_or(range, HourState::range);
        let range = TimeRange { start: range.start.min(known.start), end: range.end.max(known.end) };
        let wanted = Wanted { tenant, range, values: Values::Columns(self.schema.chosen()) };
        let task = Task { wanted, listed, is_complete, names, files };
        let written_before = self.totals.written;
        // Removing the files of an hour asks for new ones, whatever the mesh still has.
        let state = match old.filter(|old| old.files == 0 || !task.files.is_empty()) {
            Some(old) => self.update(&task, old)?,
            None if task.files.is_empty() && listed.portions.iter().all(|portion| portion.bytes == 0) => {
                HourState { complete: is_complete, ..HourState::default() }
            }
            None => self.write(&task, None)?,
        };
        self.totals.unchanged += u64::from(self.totals.written == written_before && state.files > 0);
        self.totals.records += state.records;
        self.totals.files += state.files;
        self.manifest.note(tenant, listed.hour, state.complete);
        state.misfits.into_iter().for_each(|(field, count)| *self.manifest.misfits.entry(field).or_default() += count);
        Ok(())
    }

    /// Reports an exported hour that the mesh no longer has, if a later deletion may cover records of its files.
    fn check_expired(&mut self, tenant: &str, hour: Window) -> Result<(), Failure> {
        let names = HourNames::new(tenant, hour.0, self.manifest.format);
        let state = self.destination.state(&names)?.filter(|it| it.seed == self.manifest.seed);
        let Some(mut state) = state.filter(|it| it.files > 0 || it.is_replacing) else { return Ok(()) };
        if state.note_unapplied(&self.deletions) {
            self.destination.save_state(&names, &state)?;
        } else if state.is_sound() {
            return Ok(());
        }
        let is_outdated = !state.is_sound() && !self.destination.files(&names)?.is_empty();
        if is_outdated {
            self.warn_of_outdated(tenant, hour);
        }
        self.manifest.note(tenant, hour.0, !is_outdated);
        Ok(())
    }

    /// Writes an hour again if it may have changed. Returns its state.
    fn update(&mut self, task: &Task<'_>, mut old: HourState) -> Result<HourState, Failure> {
        let held = batches_of(task.listed, |_| true);
        let has_expired = old.needs_more_than(&held);
        if has_expired && old.note_unapplied(&self.deletions) {
            self.destination.save_state(&task.names, &old)?;
        }
        let is_outdated = old.is_outdated(task.wanted.range, &task.listed.deletions, has_expired);
        let late = match is_outdated || task.files.len() as u64 != old.files {
            true => None,
            false => self.search_late(task, &old.searched)?,
        };
        match late {
            Some(searched) if searched == old.searched => Ok(old),
            Some(searched) => self.save(task, HourState { searched, ..old }),
            None if has_expired => Ok(self.keep_outdated(task, old)),
            None => self.write(task, Some(old)),
        }
    }

    /// Searches the batches that `searched` lacks. Returns all searched ones, or `None` if they have records.
    fn search_late(&mut self, task: &Task<'_>, searched: &Batches) -> Result<Option<Batches>, Failure> {
        let (source, mut all) = (self.source, searched.clone());
        let wanted = Wanted { values: Values::Sample(u32::MAX), ..task.wanted };
        for page in groups(task.listed, searched).iter().flat_map(|group| source.pages(wanted, group)) {
            let Page { head, rows } = page?;
            if !rows.is_empty() {
                return Ok(None);
            }
            all.add(&head.found.without(&head.batches));
            self.note_answer(head.complete, head.warnings);
        }
        Ok(Some(all))
    }

    /// Reads an hour, and replaces its files if their records differ. Returns its state.
    fn write(&mut self, task: &Task<'_>, old: Option<HourState>) -> Result<HourState, Failure> {
        let mut sorter = Sorter::new(self.schema, self.manifest.format, self.destination.sorting(), SORT_BYTES);
        let mut state = self.read(task, &mut sorter)?;
        if let Some(old) = old.as_ref().filter(|old| old.needs_more_than(&state.searched)) {
            return Ok(self.keep_outdated(task, old.clone()));
        }
        self.bar.set_message(format!("writing {}", task.names.file(0)));
        let (staging, format) = (self.destination.staging(), self.manifest.format);
        let mut files = Files::new(self.schema, format, task.wanted.tenant, staging, self.file_bytes_max);
        let digest = sorter.finish(|rows| files.add(rows)).map_err(|error| self.failure(error))?;
        let written = files.finish().map_err(|error| self.failure(error))?;
        (state.records, state.hash, state.files) =
            (digest.rows, format!("{:x}", digest.hash), written.paths.len() as u64);
        let misfits = self.schema.chosen().iter().map(|column| column.field.clone()).zip(written.misfits);
        state.misfits = misfits.filter(|(_, count)| *count > 0).collect();
        let is_same = |old: &HourState| {
            (old.records, &old.hash, old.files) == (state.records, &state.hash, task.files.len() as u64)
                && !old.is_replacing
        };
        if old.as_ref().is_some_and(is_same) || (state.files == 0 && task.files.is_empty()) {
            return self.save(task, HourState { files: task.files.len() as u64, ..state });
        }
        if self.manifest.columns.is_none() {
            self.manifest.columns = Some(self.schema.chosen().to_vec());
            self.destination.save_manifest(self.manifest)?;
        }
        self.destination.save_state(&task.names, &HourState { is_replacing: true, ..state.clone() })?;
        self.destination.replace(&task.names, &task.files, &written.paths)?;
        self.totals.written += 1;
        let state = self.save(task, state)?;
        if !io::stderr().is_terminal() {
            _ = writeln!(stderr(), "{}: records: {}, files: {}", task.names.file(0), state.records, state.files);
        }
        Ok(state)
    }

    /// Passes the rows of an hour to `sorter`. Returns its state, apart from the files.
    fn read(&mut self, task: &Task<'_>, sorter: &mut Sorter<'_>) -> Result<HourState, Failure> {
        let mut state = HourState {
            seed: self.manifest.seed.clone(),
            start: task.wanted.range.start.as_nanos(),
            end: task.wanted.range.end.as_nanos(),
            complete: task.is_complete,
            searched: batches_of(task.listed, |bytes| bytes == 0),
            ..HourState::default()
        };
        let (source, mut deletions, mut records, mut bytes) = (self.source, None::<Deletions>, 0, 0);
        source.read_all(task.wanted, &groups(task.listed, &Batches::default()), |Page { head, rows }| {
            records += sorter.add(&rows).map_err(|error| self.failure(error))?;
            bytes += rows.len() as u64;
            state.searched.add(&head.found.without(&head.batches));
            if !rows.is_empty() {
                state.sources.add(&head.found);
            }
            if !head.found.is_empty() {
                deletions = Some(deletions.take().into_iter().fold(head.deletions, Deletions::merged));
            }
            state.complete &= head.complete;
            self.note_answer(head.complete, head.warnings);
            let (name, records, bytes) = (task.names.file(0), human_count(records), human_bytes(bytes));
            self.bar.set_message(format!("reading {name}: {records} records, {bytes}"));
            Ok(())
        })?;
        Ok(HourState { deletions: deletions.unwrap_or_else(|| task.listed.deletions.clone()), ..state })
    }

    fn save(&self, task: &Task<'_>, state: HourState) -> Result<HourState, Failure> {
        self.destination.save_state(&task.names, &state).map(|()| state)
    }

    /// Leaves the files of a changed hour, because new ones would lack some of their records.
    fn keep_outdated(&mut self, task: &Task<'_>, old: HourState) -> HourState {
        self.warn_of_outdated(task.wanted.tenant, Window(task.listed.hour));
        HourState { complete: false, ..old }
    }

    fn warn_of_outdated(&mut self, tenant: &str, hour: Window) {
        let warning = format!(
            "the files of {tenant} for the hour from {} may lack records or have deleted ones, but stay, because the mesh lacks \
             records of them now; if these have expired, remove the files to export the rest",
            rfc3339(hour.start())
        );
        self.note_answer(false, vec![warning]);
    }

    fn note_answer(&mut self, is_complete: bool, warnings: Vec<String>) {
        self.is_complete &= is_complete;
        for warning in warnings {
            if self.warnings.len() < WARNINGS_MAX && !self.warnings.contains(&warning) {
                self.warnings.push(warning);
            }
        }
    }

    fn failure(&self, error: ExportError) -> Failure {
        let (staging, sorting) = (self.destination.staging().display(), self.destination.sorting().display());
        Failure::NotDone(match error {
            ExportError::Malformed => error.to_string(),
            ExportError::Io(_) | ExportError::Parquet(_) | ExportError::Csv(_) => {
                format!("cannot write to {staging} or {sorting} (--temp-dir): {error}")
            }
        })
    }
}

/// Returns the batches of the portions whose estimated size passes a test.
fn batches_of(hour: &Hour, passes: impl Fn(u64) -> bool) -> Batches {
    let mut batches = Batches::default();
    hour.portions.iter().filter(|portion| passes(portion.bytes)).for_each(|portion| batches.add(&portion.batches));
    batches
}

/// The memory for sorting.
const SORT_BYTES: usize = 48 << 20;
/// Maximum distinct warnings of a run. Further ones are dropped.
const WARNINGS_MAX: usize = 100;
