//! Silences, as rows of the policies. Like views, they use a fixed set of keys, so they cannot take the space of tokens.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use logmesh_api::alerts::silences::{NewSilence, Silence};
use logmesh_logql::{is_same_selector, parse_timestamp};
use logmesh_protocol::policy::PolicyRow;
use logmesh_protocol::time::Timestamp;
use logmesh_runtime::clock::{Clock, rfc3339};
use logmesh_runtime::policies::kinds::Kind;
use logmesh_runtime::policies::slots::{Layout, Slots, Writer, id_of};
use logmesh_runtime::policies::{PolicyError, PolicyTable};
use logmesh_settings::config::{parse_duration, show_duration};
use serde_json::json;

use super::alert::{Notice, Pairs};
use super::groups::{self, StoredGroup};
use super::matchers::Matchers;
use super::rule::Rule;
use super::ruler::Loaded;

/// The compiled silences.
#[derive(Clone, Default)]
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
        self.of_group(&notice.group.tenant, notice.selector.as_deref(), now)
    }

    /// Like [`Silences::of`], for the alerts of a group with this tenant and selector.
    pub(crate) fn of_group(&self, tenant: &str, selector: Option<&str>, now: Timestamp) -> impl Fn(&Pairs) -> bool {
        let applies = |Compiled { silence, until, .. }: &Compiled| {
            let is_tenant = if tenant.is_empty() { silence.covers_mesh } else { silence.tenant == tenant };
            is_tenant
                && now < *until
                && (silence.selector.is_none() || is_same_selector(silence.selector.as_deref(), selector))
        };
        let applying: Vec<_> = self.0.iter().filter(|compiled| applies(compiled)).collect();
        move |labels| applying.iter().any(|compiled| compiled.matchers.matches(labels))
    }
}

/// Returns the silence that `new` asks for. `owner` has the fields that depend on the client.
pub fn define(new: &NewSilence, owner: Silence, now: Timestamp) -> Result<Silence, PolicyError> {
    let invalid = |field: &str, why: String| PolicyError::Refused(format!("{field}: {why}"));
    let matchers = Matchers::parse_new(&new.matchers).map_err(|why| invalid("matchers", why))?.to_string();
    let duration = new.duration.as_deref().map_or(Ok(DURATION_DEFAULT), parse_duration);
    let duration = duration.map_err(|why| invalid("duration", why))?;
    if duration.is_zero() || duration > DURATION_MAX {
        return Err(invalid("duration", format!("it must be above 0 and at most {}", show_duration(DURATION_MAX))));
    }
    let (id, until) = (id_for(&owner, &matchers), rfc3339(now.saturating_add(duration)));
    Ok(Silence { id, matchers, until, comment: new.comment.trim().to_owned(), ..owner })
}

/// Returns the names of the rules in these groups whose alerts a silence can match.
pub async fn matched_rules(silence: &Silence, groups: &[Arc<Loaded>]) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    let Ok(matchers) = Matchers::parse(&silence.matchers) else { return names };
    let may_match = |rule: &&Rule| rule.is_alert && rule.decide(&silence.tenant, &matchers) != Some(false);
    for group in groups.iter().filter(|group| group.stored.tenant == silence.tenant) {
        match group.compiled().await {
            Ok(group) => names.extend(group.rules.iter().filter(may_match).map(|rule| rule.name.clone())),
            Err(_) => names.extend(group.stored.spec.rules.iter().filter_map(|rule| rule.alert.clone())),
        }
    }
    names
}

/// Returns what a team with these groups may know of a silence for the whole tenant, if that can cover their alerts. Its
/// matchers and its comment can quote the lines of others, and its id follows from the matchers.
pub async fn for_team(silence: Silence, groups: &[Arc<Loaded>]) -> Option<Silence> {
    let names = Vec::from_iter(matched_rules(&silence, groups).await);
    let matchers = format!("{{alertname{}{}}}", if names.len() > 1 { "=~" } else { "=" }, json!(names.join("|")));
    let (Silence { tenant, until, .. }, comment) = (silence, FOREIGN.to_owned());
    let id = id_of(&tenant, Some(&until), &matchers)[..ID_DIGITS].to_owned();
    (!names.is_empty()).then_some(Silence {
        id,
        tenant,
        matchers,
        until,
        comment,
        is_foreign: true,
        ..Silence::default()
    })
}

/// Returns the rows that move the silences of renamed rules of a group to their new names. A silence stays with the old name
/// while other rules need it, and does not follow if it would cover another rule with the new name.
pub(crate) fn following(
    table: &PolicyTable,
    group: &StoredGroup,
    renamed: &[(&str, &str)],
    writer: Writer,
) -> Result<Vec<PolicyRow>, PolicyError> {
    let (writer, mut after) = (Writer { now: Clock::timestamp(), ..writer }, table.clone());
    let covers =
        |it: &Silence, group: &StoredGroup| group.is_visible(std::slice::from_ref(&it.tenant), it.selector.as_deref());
    let (all, id) = (LazyCell::new(|| groups::all(table)), group.id());
    for silence in in_force(table, writer.now).into_iter().filter(|silence| covers(silence, group)) {
        let Ok(matchers) = Matchers::parse(&silence.matchers) else { continue };
        let others =
            || all.iter().filter(|other| covers(&silence, other) && other.id() != id).flat_map(|it| &it.spec.rules);
        let is_used = |name: &str| name.starts_with(BUILT_IN) || others().any(|rule| rule.name() == name);
        for (old, new) in renamed.iter().filter(|(old, new)| matchers.allows_name(old) && !matchers.allows_name(new)) {
            if matchers.requires_name(old) && !is_used(old) {
                after.merge(slots(&after).removals(|id| id == silence.id));
            }
            let matchers = matchers.with_name(new);
            let moved = Silence { id: id_for(&silence, &matchers), matchers, ..silence.clone() };
            if !is_used(new) {
                after.merge([put(&after, &moved, writer)?]);
            }
        }
    }
    Ok(after.rows().filter(|row| table.row(&row.key) != Some(row)).cloned().collect())
}

/// Returns the silences that have not ended, the newest first.
pub fn in_force(table: &PolicyTable, now: Timestamp) -> Vec<Silence> {
    slots(table).newest().filter(|silence| now < end_of(silence)).cloned().collect()
}

/// Returns all silences, including those that have ended.
pub fn slots(table: &PolicyTable) -> Slots<'_, Silence> {
    LAYOUT.read(table, |text| serde_json::from_str(text).ok(), |silence: &Silence| &silence.id)
}

/// Returns the row that adds `silence`, or that replaces the silence with the same id.
pub fn put(table: &PolicyTable, silence: &Silence, writer: Writer) -> Result<PolicyRow, PolicyError> {
    let text = serde_json::to_string(silence).expect("plain fields can be written as JSON");
    if text.len() > SILENCE_BYTES_MAX {
        let why = format!("the silence takes {} bytes, and can have at most {SILENCE_BYTES_MAX}", text.len());
        return Err(PolicyError::Refused(why + "; shorten its matchers or comment"));
    }
    let is_alike = |other: &&Silence| other.tenant == silence.tenant && other.selector == silence.selector;
    if in_force(table, writer.now).iter().filter(is_alike).filter(|other| other.id != silence.id).count() >= TENANT_MAX
    {
        return Err(LAYOUT.full("this tenant", TENANT_MAX));
    }
    slots(table).put(&silence.id, text, writer, |other| end_of(other) <= writer.now)
}

fn id_for(owner: &Silence, matchers: &str) -> String {
    // The mesh has no name, and its silences must not replace those of other clients.
    id_of(&owner.tenant, owner.selector.as_deref(), &format!("{} {matchers}", owner.covers_mesh))[..ID_DIGITS]
        .to_owned()
}

fn end_of(silence: &Silence) -> Timestamp {
    parse_timestamp(&silence.until).unwrap_or_default()
}

const LAYOUT: Layout = Layout { kind: Kind::Silence, count: SLOTS, noun: "silences" };
/// Maximum silences of all tenants, and the number of their keys.
const SLOTS: usize = if cfg!(test) { 5 } else { 1024 };
/// Maximum silences of a tenant, for each selector.
const TENANT_MAX: usize = if cfg!(test) { 3 } else { 100 };
/// Maximum size of a silence as JSON.
const SILENCE_BYTES_MAX: usize = 2 << 10;
const DURATION_DEFAULT: Duration = Duration::from_secs(2 * 3600);
const DURATION_MAX: Duration = Duration::from_secs(365 * 24 * 3600);
const ID_DIGITS: usize = 16;
/// The beginning of the names of the rules about the mesh.
const BUILT_IN: &str = "Logmesh";
const FOREIGN: &str = "set outside your team, for all or some of these alerts";

#[cfg(test)]
mod tests {
    use super::*;

    fn add(table: &mut PolicyTable, tenant: &str, rule: &str, hour: i64) -> Result<(), PolicyError> {
        let now = Timestamp::from_nanos(hour * 3_600_000_000_000);
        let new = NewSilence { matchers: rule.to_owned(), ..NewSilence::default() };
        let silence = define(&new, Silence { tenant: tenant.to_owned(), ..Silence::default() }, now)?;
        let row = put(table, &silence, Writer { position: 0, members: 2, now })?;
        table.merge([row]);
        Ok(())
    }

    #[test]
    fn the_limits_count_only_silences_in_force() {
        let table = &mut PolicyTable::default();
        let mut fill = |tenant, hour| (0..).find_map(|at| add(table, tenant, &format!("Rule{at}"), hour).err());
        let refusals = [fill("a", 0), fill("b", 0), fill("c", 2)];
        assert_eq!(
            refusals,
            [
                LAYOUT.full("this tenant", TENANT_MAX),
                LAYOUT.full("the mesh", SLOTS),
                LAYOUT.full("this tenant", TENANT_MAX)
            ]
            .map(Some)
        );
        assert_eq!(add(table, "c", "Rule0", 3), Ok(()), "a silence can be extended");
        assert_eq!(in_force(table, Timestamp::from_nanos(4 * 3_600_000_000_000)).len(), 1);
        assert_eq!(table.rows().count(), SLOTS);
        assert!(
            matches!(add(table, "d", &"x".repeat(SILENCE_BYTES_MAX), 9), Err(PolicyError::Refused(why)) if why.contains("shorten"))
        );
    }
}
