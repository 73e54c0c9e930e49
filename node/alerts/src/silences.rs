//! Silences, as rows of the policies. Like views, they use a fixed set of keys, so they cannot take the space of tokens.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use logmesh_api::alerts::silences::{NewSilence, Silence};
use logmesh_logql::parse_timestamp;
use logmesh_protocol::policy::PolicyRow;
use logmesh_protocol::time::Timestamp;
use logmesh_runtime::clock::rfc3339;
use logmesh_runtime::config::{parse_duration, show_duration};
use logmesh_runtime::policies::slots::{Rank, id_of};
use logmesh_runtime::policies::{PolicyError, PolicyTable};
use thiserror::Error;

use super::alert::{Notice, Pairs};
use super::matchers::Matchers;

/// The compiled silences.
#[derive(Default)]
pub(crate) struct Silences(Vec<Arc<Compiled>>);

struct Compiled {
    silence: Silence,
    matchers: Matchers,
    until: Timestamp,
}

impl Silences {
    /// Returns the silences of `table`. Compiles only those that `self` lacks.
    pub(crate) fn updated(&self, table: &PolicyTable, now: Timestamp) -> Self {
        let known: BTreeMap<_, _> = self.0.iter().map(|known| (&known.silence.id, known)).collect();
        let compile = |silence: Silence| match known.get(&silence.id).filter(|known| known.silence == silence) {
            Some(&known) => Some(known.clone()),
            None => {
                let (matchers, until) = (Matchers::parse(&silence.matchers).ok()?, end_of(&silence));
                Some(Arc::new(Compiled { silence, matchers, until }))
            }
        };
        Self(in_force(table, now).into_iter().filter_map(compile).collect())
    }

    /// Returns a function that tells whether an alert of `notice` with some labels is silenced.
    pub(crate) fn of(&self, notice: &Notice, now: Timestamp) -> impl Fn(&Pairs) -> bool {
        let applies = |Compiled { silence, until, .. }: &Compiled| {
            let tenant = &notice.group.tenant;
            let is_tenant = if tenant.is_empty() { silence.covers_mesh } else { silence.tenant == *tenant };
            is_tenant && now < *until && (silence.selector.is_none() || silence.selector == notice.selector)
        };
        let applying: Vec<_> = self.0.iter().filter(|compiled| applies(compiled)).collect();
        move |labels| applying.iter().any(|compiled| compiled.matchers.matches(labels))
    }
}

/// Returns the silence that `new` asks for. `owner` has the fields that depend on the client.
pub fn define(new: &NewSilence, owner: Silence, now: Timestamp) -> Result<Silence, SilenceError> {
    let invalid = |field: &str, why: String| SilenceError::Invalid(format!("{field}: {why}"));
    let matchers = Matchers::parse_new(&new.matchers).map_err(|why| invalid("matchers", why))?.to_string();
    let duration = new.duration.as_deref().map_or(Ok(DURATION_DEFAULT), parse_duration);
    let duration = duration.map_err(|why| invalid("duration", why))?;
    if duration.is_zero() || duration > DURATION_MAX {
        return Err(invalid("duration", format!("it must be above 0 and at most {}", show_duration(DURATION_MAX))));
    }
    // The mesh has no name, and its silences must not replace those of other clients.
    let name = format!("{} {matchers}", owner.covers_mesh);
    let id = id_of(&owner.tenant, owner.selector.as_deref(), &name)[..ID_DIGITS].to_owned();
    let until = rfc3339(now.saturating_add(duration));
    Ok(Silence { id, matchers, until, comment: new.comment.trim().to_owned(), ..owner })
}

/// Returns the silences that have not ended, the newest first.
pub fn in_force(table: &PolicyTable, now: Timestamp) -> Vec<Silence> {
    let mut seen = BTreeSet::new();
    let newest = rows(table).into_iter().map(|(_, silence)| silence).filter(|silence| seen.insert(silence.id.clone()));
    newest.filter(|silence| now < end_of(silence)).collect()
}

/// Returns the keys of the silence with this id, the newest first. After a partition, there can be several.
pub fn keys_of<'a>(table: &'a PolicyTable, id: &str) -> Vec<&'a str> {
    rows(table).into_iter().filter(|(_, silence)| silence.id == id).map(|(key, _)| key).collect()
}

/// Returns the row that adds `silence`, or that replaces the silence with the same id.
pub fn put(table: &PolicyTable, silence: &Silence, rank: Rank, now: Timestamp) -> Result<PolicyRow, SilenceError> {
    let text = serde_json::to_string(silence).expect("plain fields can be written as JSON");
    if text.len() > SILENCE_BYTES_MAX {
        return Err(SilenceError::TooLarge(text.len()));
    }
    let is_alike = |other: &&Silence| other.tenant == silence.tenant && other.selector == silence.selector;
    if in_force(table, now).iter().filter(is_alike).filter(|other| other.id != silence.id).count() >= TENANT_MAX {
        return Err(SilenceError::TenantFull);
    }
    let known = keys_of(table, &silence.id).first().map(|&key| key.to_owned());
    let key = known.or_else(|| free_key(table, &silence.id, rank, now)).ok_or(SilenceError::MeshFull)?;
    Ok(table.put(&key, text, None, now).map_err(PolicyError::from)?)
}

/// Returns a key whose silence has ended or was removed. Each member prefers keys of its own.
fn free_key(table: &PolicyTable, id: &str, Rank { position, members }: Rank, now: Timestamp) -> Option<String> {
    let used: BTreeSet<_> = rows(table).into_iter().filter(|(_, row)| now < end_of(row)).map(|(key, _)| key).collect();
    let [low, high, ..] = *blake3::hash(id.as_bytes()).as_bytes();
    let slots = || (0..SLOTS).map(move |at| (usize::from(u16::from_le_bytes([low, high])) + at) % SLOTS);
    let own = slots().filter(|slot| slot % members.max(1) == position);
    own.chain(slots()).map(|slot| format!("{PREFIX}{slot}")).find(|key| !used.contains(key.as_str()))
}

fn rows(table: &PolicyTable) -> Vec<(&str, Silence)> {
    let mut rows: Vec<_> =
        table.with_prefix(PREFIX).filter_map(|(key, text)| Some((key, serde_json::from_str(text).ok()?))).collect();
    rows.sort_by_key(|(key, _)| Reverse(table.row(key).map(|row| row.version)));
    rows
}

fn end_of(silence: &Silence) -> Timestamp {
    parse_timestamp(&silence.until).unwrap_or_default()
}

/// Why a silence is not added.
#[derive(Debug, PartialEq, Eq, Error)]
pub enum SilenceError {
    /// The request is wrong, for this reason.
    #[error("{0}")]
    Invalid(String),
    /// The silence has this many bytes.
    #[error("the silence takes {0} bytes, and can have at most {SILENCE_BYTES_MAX}; shorten its matchers or comment")]
    TooLarge(usize),
    /// The tenant has its maximum of silences.
    #[error("this tenant has its maximum of {TENANT_MAX} silences; remove one")]
    TenantFull,
    /// The mesh has its maximum of silences.
    #[error("the mesh has its maximum of {SLOTS} silences; remove one")]
    MeshFull,
    /// The row was not written.
    #[error(transparent)]
    Policy(#[from] PolicyError),
}

/// The beginning of the keys of silences.
pub const PREFIX: &str = "silence/";
/// Maximum silences of all tenants, and the number of their keys.
const SLOTS: usize = if cfg!(test) { 5 } else { 1024 };
/// Maximum silences of a tenant, for each selector.
const TENANT_MAX: usize = if cfg!(test) { 3 } else { 100 };
/// Maximum size of a silence as JSON.
const SILENCE_BYTES_MAX: usize = 2 << 10;
const DURATION_DEFAULT: Duration = Duration::from_secs(2 * 3600);
const DURATION_MAX: Duration = Duration::from_secs(365 * 24 * 3600);
const ID_DIGITS: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    fn add(table: &mut PolicyTable, tenant: &str, rule: &str, hour: i64) -> Result<(), SilenceError> {
        let now = Timestamp::from_nanos(hour * 3_600_000_000_000);
        let new = NewSilence { matchers: rule.to_owned(), ..NewSilence::default() };
        let silence = define(&new, Silence { tenant: tenant.to_owned(), ..Silence::default() }, now)?;
        let row = put(table, &silence, Rank { position: 0, members: 2 }, now)?;
        table.merge([row]);
        Ok(())
    }

    #[test]
    fn the_limits_count_only_silences_in_force() {
        let table = &mut PolicyTable::default();
        let mut fill = |tenant, hour| (0..).find_map(|at| add(table, tenant, &format!("Rule{at}"), hour).err());
        let refusals = [fill("a", 0), fill("b", 0), fill("c", 2)];
        assert_eq!(refusals, [SilenceError::TenantFull, SilenceError::MeshFull, SilenceError::TenantFull].map(Some));
        assert_eq!(add(table, "c", "Rule0", 3), Ok(()), "a silence can be extended");
        assert_eq!(in_force(table, Timestamp::from_nanos(4 * 3_600_000_000_000)).len(), 1);
        assert_eq!(table.rows().count(), SLOTS);
        assert!(matches!(add(table, "d", &"x".repeat(SILENCE_BYTES_MAX), 9), Err(SilenceError::TooLarge(_))));
    }
}
