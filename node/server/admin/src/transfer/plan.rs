//! Decides which parts of a snapshot a restore applies. It does no I/O.
//!
//! As between nodes, the later change wins. After a *rewind*, the snapshot wins instead. Neither deletes records, takes back an
//! erasure, or revives a revoked token.

mod archived;
mod retention;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use logmesh_access::TOKEN_ROWS;
use logmesh_api::transfer::{StateReport, StateRequest};
use logmesh_intake::rules::{self, idle, reach};
use logmesh_protocol::deletion::Deletion;
use logmesh_protocol::mesh_settings::MeshSetting;
use logmesh_protocol::policy::{PolicyRow, PolicyTable};
use logmesh_protocol::retention::Terms;
use logmesh_protocol::segment::Window;
use logmesh_protocol::time::Timestamp;
use logmesh_runtime::clock::rfc3339;
use logmesh_runtime::policies::kinds::{Kind, Restore};
use logmesh_runtime::policies::text_ahead::Doubt;
use logmesh_runtime::snapshot::Snapshot;

pub(super) use self::archived::with_archived;
use crate::changes::discards;

/// The changes of a restore, in the order in which they are made.
#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) settings: Vec<(MeshSetting, u64)>,
    /// The policies on which the life of records and deletions depends, and the doubts about deletions. New classes keep their numbers.
    pub(super) retention_rows: Vec<PolicyRow>,
    /// New terms of classes.
    pub(super) classes: Vec<(String, Terms)>,
    /// New rows and cancellations.
    pub(super) deletions: Vec<Deletion>,
    /// The size of the table of deletions afterwards.
    pub(super) deletions_afterwards: usize,
    pub(super) policies: Vec<PolicyRow>,
    pub(super) report: StateReport,
}

/// The properties of a mesh that decide whether a snapshot fits it.
#[derive(Clone, Debug)]
pub(super) struct Facts {
    pub(super) now: Timestamp,
    /// The number of members that hold copies.
    pub(super) holders: u64,
    /// The oldest hour of the default class that the mesh has.
    pub(super) oldest: Option<Window>,
    /// The id of the token that runs the restore.
    pub(super) token: Option<String>,
    /// Whether the restore gives the mesh the archive of the backup.
    pub(super) joins_archive: bool,
    /// Whether the restore is a test, which must not reach the systems of production.
    pub(super) is_drill: bool,
}

/// The inputs of a plan.
#[derive(Clone, Copy)]
struct Inputs<'a> {
    present: &'a Snapshot,
    backup: &'a Snapshot,
    request: &'a StateRequest,
    facts: &'a Facts,
}

impl Plan {
    pub(super) fn new(present: &Snapshot, backup: &Snapshot, request: &StateRequest, facts: &Facts) -> Self {
        let (inputs, mut plan) = (Inputs { present, backup, request, facts }, Self::default());
        if let Some(until) = request.restored_until {
            plan.end_evictions(inputs, until);
            return plan;
        }
        plan.add_retentions(inputs);
        plan.add_deletions(inputs);
        if request.rewinds {
            plan.cancel_deletions(inputs);
        }
        if request.has_policies {
            plan.add_policies(inputs);
        } else {
            plan.note_samples(inputs);
        }
        plan
    }

    /// Makes queries look for the samples of the rules that are not restored.
    fn note_samples(&mut self, Inputs { present, backup, facts, .. }: Inputs<'_>) {
        let samples = discards(&backup.policies).into_iter().filter(|rule| rule.samples);
        let end = samples.map(|rule| rule.period.end.min(facts.now)).max();
        if let Some(end) = end.filter(|_| end > reach::of_restored(&present.policies)) {
            match present.policies.put(reach::RESTORED_ROW, end.as_nanos().to_string(), None, facts.now) {
                Ok(row) => self.policies.push(row),
                Err(error) => self.report.notes.push(format!("counts will not warn of sampled lines: {error}")),
            }
        }
    }

    fn add_deletions(&mut self, Inputs { present, backup, request, facts }: Inputs<'_>) {
        self.deletions_afterwards = present.deletions.rows().count();
        for row in backup.deletions.rows().filter(|row| has_tenant(request, row)) {
            self.deletions_afterwards += usize::from(present.deletions.row(row.id()).is_none());
            self.deletions.extend(present.deletions.lacks(row).then(|| row.clone()));
            let doubt = Doubt::read(&backup.policies, row).map(|doubt| Doubt { is_restored: true, ..doubt });
            self.retention_rows.extend(doubt.map(|doubt| doubt.to_row(&present.policies, row, facts.now)));
        }
        if !self.deletions.is_empty() {
            self.report.changes.push(format!("delete requests and erasures: {} restored", self.deletions.len()));
        }
    }

    /// Cancels the requests that the backup lacks.
    fn cancel_deletions(&mut self, Inputs { present, backup, request, .. }: Inputs<'_>) {
        let requests = present.deletions.rows().filter(|row| row.applies() && !row.is_erasure());
        let selected = requests.filter(|row| has_tenant(request, row) && request.range.overlaps(row.start, row.end));
        for row in selected.filter(|row| backup.deletions.row(row.id()).is_none()) {
            let shown = format!("delete request {} of tenant {} from {}", row.id(), row.tenant, rfc3339(row.created));
            if present.deletions.row(row.erasure().id()).is_some() {
                let instead = "to read them, restore this backup with --rewind into a new mesh";
                self.report.notes.push(format!("{shown}: its records are erased and stay so; {instead}"));
            } else {
                self.report.changes.push(format!("{shown}: cancelled, so its records return"));
                self.deletions.push(Deletion { is_cancelled: true, ..row.clone() });
            }
        }
    }

    fn add_policies(&mut self, Inputs { present, backup, request, facts }: Inputs<'_>) {
        let table = &present.policies;
        let own_token = facts.token.as_ref().map(|id| format!("{TOKEN_ROWS}{id}"));
        let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
        for row in backup.policies.rows().filter(|row| !row.is_over(facts.now)) {
            let is_new = table.row(&row.key).is_none_or(|known| !known.includes(row));
            match Kind::of(&row.key).declared().restore {
                Restore::Skipped => {}
                _ if facts.is_drill && Kind::of(&row.key) == Kind::Receiver => {
                    let note = |_| format!("{} is left out, so that the drill sends nothing to it", row.key);
                    self.report.notes.extend(row.value.as_ref().map(note));
                }
                Restore::Rewound(noun) if request.rewinds && table.row(&row.key).is_some() => {
                    self.rewind(table, (noun, &row.key), Some(row), facts.now);
                }
                Restore::Merged(_) if is_new && own_token.as_ref() == Some(&row.key) => {
                    self.report
                        .notes
                        .push("the backup has revoked the token of this command; it stays valid".to_owned());
                }
                Restore::Merged(noun) | Restore::Rewound(noun) if is_new => {
                    *counts.entry(noun).or_default() += u64::from(row.value.is_some());
                    self.policies.push(row.clone());
                }
                Restore::Merged(_) | Restore::Rewound(_) => {}
            }
        }
        let later = table.rows().filter(|row| request.rewinds && backup.policies.row(&row.key).is_none());
        for row in later {
            if let Restore::Rewound(noun) = Kind::of(&row.key).declared().restore {
                self.rewind(table, (noun, &row.key), None, facts.now);
            }
        }
        // The mark of a rule is about the definition that the restore replaces. The nodes write a new one.
        let names = self.policies.iter().filter_map(|row| row.key.strip_prefix(rules::PREFIX));
        let marks = Vec::from_iter(names.map(idle::key).filter(|key| table.get(key).is_some()));
        self.policies.extend(marks.iter().filter_map(|key| table.remove(key)));
        let counts = counts.into_iter().filter(|(_, count)| *count > 0);
        self.report.changes.extend(counts.map(|(noun, count)| format!("{noun}: {count} restored")));
    }

    /// Gives a key the value that it has in the backup.
    fn rewind(&mut self, table: &PolicyTable, (noun, key): (&str, &str), old: Option<&PolicyRow>, now: Timestamp) {
        let value = old.and_then(|row| row.value.as_deref());
        let (row, verb) = match value {
            _ if table.get(key) == value => return,
            Some(value) => (table.put(key, value.to_owned(), old.map(|row| row.expires), now).ok(), "set back"),
            None => (table.remove(key), "removed"),
        };
        match row {
            Some(row) => {
                self.report.changes.push(format!("{noun}: {key} {verb}"));
                self.policies.push(row);
            }
            None => self.report.notes.push(format!("{key} was not restored, because the mesh has too many policies")),
        }
    }
}

fn has_tenant(request: &StateRequest, row: &Deletion) -> bool {
    request.tenants.is_empty() || request.tenants.contains(&row.tenant)
}
