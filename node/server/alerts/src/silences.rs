//! Silences, as rows of the policies. Like views, they use a fixed set of keys, so they cannot take the space of tokens.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use logmesh_api::alerts::silences::{NewSilence, Silence};
use logmesh_logql::{is_same_selector, parse_timestamp};
use logmesh_protocol::policy::PolicyRow;
use logmesh_protocol::time::Timestamp;
use logmesh_runtime::clock::rfc3339;
use logmesh_runtime::policies::kinds::Kind;
use logmesh_runtime::policies::slots::{Layout, Slots, Writer, id_of};
use logmesh_runtime::policies::{PolicyError, PolicyTable};
use logmesh_settings::config::{parse_duration, show_duration};

use super::alert::{Notice, Pairs};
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
    // The mesh has no name, and its silences must not replace those of other clients.
    let name = format!("{} {matchers}", owner.covers_mesh);
    let id = id_of(&owner.tenant, owner.selector.as_deref(), &name)[..ID_DIGITS].to_owned();
    let until = rfc3339(now.saturating_add(duration));
    Ok(Silence { id, matchers, until, comment: new.comment.trim().to_owned(), ..owner })
}

/// Returns whether a silence can match an alert of these groups.
pub async fn may_match(silence: &Silence, groups: &[Arc<Loaded>]) -> bool {
    let Ok(matchers) = Matchers::parse(&silence.matchers) else { return false };
    let may_match = |rule: &Rule| rule.is_alert && rule.decide(&silence.tenant, &matchers) != Some(false);
    for group in groups {
        if group.compiled().await.ok().is_none_or(|group| group.rules.iter().any(may_match)) {
            return true;
        }
    }
    false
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
