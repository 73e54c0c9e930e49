//! Plans the settings and the retention classes of a restore, so that no record of the backup or of the mesh expires early.

use std::collections::BTreeSet;
use std::time::Duration;

use logmesh_api::transfer::Keeping;
use logmesh_api::wording::human_bytes;
use logmesh_protocol::archive;
use logmesh_protocol::mesh_settings::{MeshSetting, MeshSettings};
use logmesh_protocol::policy::PolicyRow;
use logmesh_protocol::retention::{DEFAULT_NAME, Definition, Definitions, Terms};
use logmesh_protocol::segment::{Class, Window};
use logmesh_protocol::time::Timestamp;
use logmesh_runtime::snapshot::Snapshot;
use logmesh_settings::config::{MeshWide, show_mesh_setting, show_size};

use super::{Inputs, Plan};
use crate::changes::show_terms;

/// A class of the mesh or of the backup.
struct Planned<'a> {
    name: &'a str,
    class: Class,
    /// Its definition in the mesh.
    known: Option<Definition>,
    /// Its terms in the mesh, or in the row that creates it.
    before: Terms,
    terms: Terms,
}

impl Plan {
    pub(super) fn add_retentions(&mut self, inputs: Inputs<'_>) {
        let Inputs { present, backup, request, .. } = inputs;
        let (takes_archive, has_archive) = self.choose_archive(inputs);
        // Nodes keep the deletions of a tenant as long as the classes that it has used.
        let is_of_archive =
            |key: &str| key.starts_with(archive::PREFIX) && ![archive::ID_KEY, archive::RESTORING_KEY].contains(&key);
        let is_needed = |key: &str| key.starts_with(USED) || (takes_archive && is_of_archive(key));
        let is_new = |row: &PolicyRow| present.policies.row(&row.key).is_none_or(|known| !known.includes(row));
        self.retention_rows.extend(backup.policies.rows().filter(|row| is_needed(&row.key) && is_new(row)).cloned());
        let (ours, theirs) = (Definitions::of(&present.policies), Definitions::of(&backup.policies));
        let names: BTreeSet<&str> =
            ours.iter().chain(theirs.iter()).map(|(name, _)| name).chain([DEFAULT_NAME]).collect();
        let choose =
            |name| self.choose_class(inputs, name, (ours.named(name).copied(), theirs.named(name)), has_archive);
        let mut classes: Vec<Planned<'_>> = names.into_iter().filter_map(choose).collect();
        let mut retention_min = Duration::ZERO;
        for Planned { class, terms, .. } in &mut classes {
            let mut needed = request.extension.and_then(|it| needed_life(inputs, *class, it)).unwrap_or_default();
            if let Some(life) = terms.archive.take_if(|_| !has_archive) {
                (needed, terms.budget_bytes) = (needed.max(life), None);
            }
            let life = match &mut terms.archive {
                Some(life) => life,
                None if *class == Class::DEFAULT => &mut retention_min,
                None => &mut terms.retention,
            };
            *life = needed.max(*life);
        }
        let settings = self.add_settings(inputs, retention_min);
        classes.into_iter().for_each(|class| self.add_class(inputs, class, &settings));
    }

    /// Ends the warnings about evicted hours that are back. A warning has only an end, so the last such hour must be back.
    pub(super) fn end_evictions(&mut self, Inputs { present, backup, request, .. }: Inputs<'_>, until: Timestamp) {
        let theirs = Definitions::of(&backup.policies);
        let (start, last) = (request.range.start, request.range.end.saturating_sub(Duration::from_nanos(1)));
        for (name, ours) in Definitions::of(&present.policies).iter() {
            let old = theirs.iter().map(|(_, old)| old).find(|old| old.class == ours.class);
            // The backup lacks the older hours of a class with an archive.
            let has_hours = old.map_or(ours.class == Class::DEFAULT, |old| old.wanted.archive.is_none());
            let end = ours.evicted_before;
            let is_back = has_hours && end <= Window::of(until) && end.0 <= Window::of(last).0.saturating_add(1);
            let first = old.map_or(Window(0), |old| old.evicted_before).max(Window::of(start));
            if let Some(rows) = ours.restoration(first).filter(|_| is_back && request.tenants.is_empty()) {
                self.report.changes.push(format!("class {name}: queries no longer warn of the restored hours"));
                self.retention_rows.extend(rows);
            }
        }
    }

    /// Tells whether the mesh continues the archive of the backup, and whether it has any afterwards. The rows of another
    /// archive would make answers incomplete.
    fn choose_archive(&mut self, Inputs { present, backup, request, facts }: Inputs<'_>) -> (bool, bool) {
        let theirs = backup.policies.get(archive::ID_KEY).filter(|_| request.has_policies);
        let ours = present.policies.get(archive::ID_KEY);
        let takes = facts.joins_archive || ours.zip(theirs).is_some_and(|(a, b)| archive::is_same_archive(a, b));
        let has_archive = takes || ours.is_some();
        if theirs.is_some() && !takes {
            let keeps = if has_archive { "" } else { ", so its nodes keep the archived classes for their whole term" };
            self.report.notes.push(format!(
                "this mesh does not use the archive of the old one{keeps}. A backup may lack the archived hours; restore them \
                 from the location of the archive"
            ));
        }
        (takes, has_archive)
    }

    /// Returns the settings afterwards.
    fn add_settings(&mut self, inputs: Inputs<'_>, retention_min: Duration) -> MeshWide {
        let mut settings = inputs.present.settings.clone();
        for setting in MeshSetting::ALL {
            let Some(ours) = settings.value(setting) else { continue };
            let mut value = self.choose(inputs, setting, ours);
            if setting == MeshSetting::Retention {
                value = value.max(u64::try_from(retention_min.as_millis()).unwrap_or(u64::MAX));
            }
            if value != ours {
                let [before, after] = [ours, value].map(|value| show_mesh_setting(setting, value));
                self.report.changes.push(format!("{}: {before} -> {after}", setting.name()));
                self.settings.push((setting, value));
                settings.change(setting, value);
            }
        }
        MeshWide::of(&settings)
    }

    /// Returns the value of the backup if it wins and fits, and otherwise `ours`.
    fn choose(
        &mut self,
        Inputs { present, backup, request, facts }: Inputs<'_>,
        setting: MeshSetting,
        ours: u64,
    ) -> u64 {
        let theirs =
            backup.settings.value(setting).filter(|theirs| request.has_policies && ![0, ours].contains(theirs));
        let Some(theirs) = theirs else { return ours };
        let is_default = |settings: &MeshSettings| {
            !settings.is_changed(setting) && settings.value(setting) == MeshWide::default().to_settings().value(setting)
        };
        let would_expire = |window: Window| window.end().saturating_add(Duration::from_millis(theirs)) <= facts.now;
        let why = match setting {
            _ if !request.rewinds && !is_default(&present.settings) => "this mesh has its own value",
            MeshSetting::Copies if theirs > facts.holders.max(ours) => "this mesh has fewer nodes",
            MeshSetting::Retention if theirs < ours && facts.oldest.is_some_and(would_expire) => {
                "this mesh has older logs"
            }
            MeshSetting::Copies | MeshSetting::Retention | MeshSetting::StandinAfter | MeshSetting::DepartAfter => {
                return theirs;
            }
        };
        let [ours_shown, theirs] = [ours, theirs].map(|value| show_mesh_setting(setting, value));
        self.report
            .notes
            .push(format!("{} stays {ours_shown}, because {why}; the backup has {theirs}", setting.name()));
        ours
    }

    /// Adds a class that the mesh lacks. A known one never gets narrower terms.
    fn choose_class<'a>(
        &mut self,
        Inputs { present, backup, request, facts }: Inputs<'_>,
        name: &'a str,
        (known, old): (Option<Definition>, Option<&Definition>),
        has_archive: bool,
    ) -> Option<Planned<'a>> {
        let key = format!("{CLASS}{name}");
        let (ours, theirs) = (present.policies.row(&key), backup.policies.row(&key));
        let (class, before) = match (known, old.zip(theirs)) {
            (Some(known), _) => (known.class, known.wanted),
            // The row of an archived class also has the longer term that applies during a notice period.
            _ if name == DEFAULT_NAME && !(facts.joins_archive && old.is_some_and(|it| it.archive_max().is_some())) => {
                (Class::DEFAULT, Terms::UNLIMITED)
            }
            (None, Some((old, row))) if ours.is_none() => {
                // A later change would wait for its notice, during which the nodes would miss the archive.
                let wanted = if has_archive { old.wanted } else { on_nodes(old.wanted) };
                self.report.changes.push(format!("class {name}: {}", show_terms(wanted)));
                let mut row = row.clone();
                if !has_archive {
                    row.value = Some(Definition::encode(name, old.class, wanted, wanted).1);
                }
                self.retention_rows.push(row);
                (old.class, wanted)
            }
            // The mesh has removed the class, and keeps its records forever.
            (None, _) => return None,
        };
        if old.is_some_and(|old| old.class != class) {
            self.report
                .notes
                .push(format!("class {name} has another number here, so its restored records never expire"));
        }
        let is_later = theirs.is_some_and(|row| ours.is_none_or(|known| !known.includes(row)));
        let terms = match old.map(|old| old.wanted) {
            // The terms that the mesh has given a class before it had the archive must not delete objects.
            Some(wanted) if facts.joins_archive && known.is_some() && ours != theirs => {
                Terms { archive: before.archive.max(old.and_then(Definition::archive_max)), ..before.widest(wanted) }
            }
            _ if !request.has_policies || !(request.rewinds || is_later) => before,
            // The budget of the default class must not evict the logs that the mesh has. It never evicts the last hour.
            Some(old)
                if known.is_none() && facts.oldest.is_none_or(|oldest| oldest.0 + 1 >= Window::of(facts.now).0) =>
            {
                Terms { retention: before.retention, ..old }
            }
            Some(old) => before.widest(old),
            None if class == Class::DEFAULT => Terms { budget_bytes: None, ..before },
            None => before,
        };
        Some(Planned { name, class, known, before, terms })
    }

    fn add_class(
        &mut self,
        Inputs { present, request, facts, .. }: Inputs<'_>,
        planned: Planned<'_>,
        settings: &MeshWide,
    ) {
        let Planned { name, class, known, before, mut terms } = planned;
        let share = request.volumes.get(&class).map_or(0, |volume| {
            let holders = facts.holders.max(1);
            volume.bytes.saturating_mul(holders.min(settings.copies.into())) / holders
        });
        if let Some(budget) = terms.budget_bytes.filter(|budget| *budget < share && terms.archive.is_none()) {
            let outcome = if known.is_some() { "its oldest hours will be evicted" } else { "it is left out" };
            self.report.notes.push(format!(
                "each node needs about {} for class {name}, more than the budget of {}, so {outcome}; change it with \
                 `logmesh retention set`",
                human_bytes(share),
                show_size(budget)
            ));
            terms.budget_bytes = known.and(terms.budget_bytes);
        }
        if terms != before {
            self.report.changes.push(format!("class {name}: {} -> {}", show_terms(before), show_terms(terms)));
            // An ordinary change needs the id of the archive, which must not arrive before the term.
            let is_early = facts.joins_archive && terms.archive.is_some();
            match is_early.then(|| self.class_row(present, (name, class), terms, facts.now)).flatten() {
                Some(row) => self.retention_rows.push(row),
                None => self.classes.push((name.to_owned(), terms)),
            }
        }
        let life =
            if class == Class::DEFAULT { Terms { retention: settings.retention, ..terms } } else { terms }.life();
        // A change of a class ends its eviction.
        let unevicted_from = known.filter(|_| terms == before).map_or(Window(0), |known| known.kept_from);
        let unexpired_from = Window::of(facts.now.saturating_sub(life));
        let warns = known.is_some_and(|known| known.evicted_before > Window(0));
        let keeping = Keeping { name: name.to_owned(), life, unexpired_from, unevicted_from, warns };
        self.report.keeping.insert(class, keeping);
    }

    /// Returns a definition that wins against those of the mesh and of this plan, or none if the table is full.
    fn class_row(
        &self,
        present: &Snapshot,
        (name, class): (&str, Class),
        terms: Terms,
        now: Timestamp,
    ) -> Option<PolicyRow> {
        let ((key, value), mut table) = (Definition::encode(name, class, terms, terms), present.policies.clone());
        table.merge(self.retention_rows.iter().filter(|row| row.key == key).cloned());
        table.put(&key, value, None, now).ok()
    }
}

/// Returns the terms with which the nodes keep records for as long as the archive would.
fn on_nodes(terms: Terms) -> Terms {
    terms.archive.map_or(terms, |_| Terms { retention: terms.life(), budget_bytes: None, archive: None })
}

/// Returns the whole days for which a class must keep records, so that the oldest restored one stays for the extension.
fn needed_life(Inputs { request, facts, .. }: Inputs<'_>, class: Class, extension: Duration) -> Option<Duration> {
    let (until, oldest) = (facts.now.saturating_add(extension), request.volumes.get(&class)?.oldest);
    let nanos = u64::try_from(until.as_nanos().saturating_sub(oldest.end().as_nanos())).ok()?;
    Some(Duration::from_hours(24 * nanos.div_ceil(DAY_NANOS)))
}

pub(super) const CLASS: &str = "retention/class/";
const USED: &str = "retention/used/";
const DAY_NANOS: u64 = 86_400_000_000_000;
