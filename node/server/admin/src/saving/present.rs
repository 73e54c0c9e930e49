//! The versions of views, saved fields and groups of rules. The row with the present content decides, and works without them.

use std::collections::BTreeMap;

use logmesh_access::{Grant, Right};
use logmesh_alerts::groups::{self, StoredGroup};
use logmesh_alerts::rule::Group;
use logmesh_api::fields::SavedField;
use logmesh_api::objects::Kind;
use logmesh_api::versions::Saved;
use logmesh_api::views::View;
use logmesh_protocol::policy::PolicyRow;
use logmesh_query::saved_fields::{SavedFields, is_within};
use logmesh_runtime::clock::{Clock, rfc3339};
use logmesh_runtime::policies::kinds::Kind as Policy;
use logmesh_runtime::policies::slots::{Layout, Writer};
use logmesh_runtime::policies::{PolicyError, PolicyTable};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::dashboards::Client;
use crate::versions::{History, Planned, Space, Undo, Version, VersionError, Versions, expect};
use crate::views::{Views, may_see};

/// A thing as its row has it. The content lacks its author and its time.
#[derive(Clone)]
struct Present {
    about: Saved,
    content: Value,
}

/// Returns the versions that a client may see, the latest first. Only those of a single thing have their content.
pub fn list(table: &PolicyTable, client: &Client, kind: Option<&str>, id: Option<&str>) -> Vec<Saved> {
    let is_wanted = |about: &Saved| kind.is_none_or(|it| it == about.kind.word()) && id.is_none_or(|it| it == about.id);
    let show = |version: &Version| {
        let (editable, content) = (client.grant.has(right_for(&version.about)), id.map(|_| version.value()));
        Saved { editable, content: content.filter(|it| !it.is_null()), ..version.about.clone() }
    };
    Versions::of(table, SPACE)
        .all
        .iter()
        .filter(|it| is_wanted(&it.about) && sees(client, &it.about))
        .map(show)
        .collect()
}

/// Plans an undo, and returns the version that is then the present one.
pub fn undo(
    table: &PolicyTable,
    client: &Client,
    (id, expected, undo): (&str, Option<&str>, &Undo),
    writer: Writer,
) -> Planned<Saved, VersionError> {
    let mut versions = Versions::of(table, SPACE);
    let latest = versions.history(id).0.first().map(|it| it.about.clone()).ok_or(VersionError::Unknown)?;
    let present = find(table, &latest).unwrap_or(Present { about: latest, content: Value::Null });
    if !sees(client, &present.about) {
        return Err(VersionError::Unknown);
    }
    if !client.grant.has(right_for(&present.about)) {
        return Err(VersionError::Forbidden(
            "groups of rules need the right alert, and views and fields the right save",
        ));
    }
    let listed = versions.history(id).0.into_iter().find(|version| sees(client, &version.about));
    expect(expected, listed.map(|version| &*version.about.version))?;
    let parent = version_for(&mut versions, &present, writer)?;
    let mut history = versions.history(id);
    history.0.retain(|version| sees(client, &version.about));
    let check = |content| checked(&present.about.kind, content);
    let Some(mut next) = history.undo(&parent, (client.author.as_ref(), undo), &check)? else {
        return Ok((parent.about, Vec::new()));
    };
    // The client may not see all versions that the new one follows.
    next.includes = versions.history(id).after(Some(&parent), Saved::default(), &Value::Null).includes;
    let rows = restore(table, &present, &mut next, writer)?;
    if present.about.kind == Kind::Group
        && next.about.selector != present.about.selector
        && !client.grant.has(Right::Admin)
    {
        return Err(VersionError::Forbidden("only an admin can give rules to a team"));
    }
    let saved = versions.add(next, writer)?.about.clone();
    Ok((saved, [rows, versions.into_rows()].concat()))
}

/// Returns the rows with the versions of the things that `rows` change. A thing for which there is no space gets none.
pub(super) fn record(
    table: &PolicyTable,
    rows: &[PolicyRow],
    author: Option<&String>,
    writer: Writer,
) -> Vec<PolicyRow> {
    let mut changes = BTreeMap::new();
    for row in rows {
        let [old, new] = [table.get(&row.key), row.value.as_deref()].map(|text| read(Policy::of(&row.key), text?));
        if let Some(Present { about, .. }) = new.clone().or_else(|| old.clone()) {
            changes.entry(about.id.clone()).or_insert((about, old, new));
        }
    }
    // An undo and a merge bring their own version.
    if changes.is_empty() || rows.iter().any(|row| Policy::of(&row.key) == Policy::Version) {
        return Vec::new();
    }
    let (mut versions, mut bytes) = (Versions::of(table, SPACE), 0);
    for (about, old, new) in changes.into_values() {
        let change = if old.is_none() {
            "created"
        } else if new.is_none() {
            "removed"
        } else {
            "changed"
        };
        let old = old.unwrap_or(Present { about: about.clone(), content: Value::Null });
        let new = new.map_or(Value::Null, |new| new.content);
        bytes += old.content.to_string().len() + new.to_string().len();
        if old.content == new || bytes > CHANGE_BYTES_MAX {
            continue;
        }
        let is_first = old.content.is_null() && versions.history(&about.id).0.is_empty();
        let parent = if is_first { None } else { version_for(&mut versions, &old, writer).ok() };
        let about = Saved { change: change.to_owned(), author: author.cloned(), ..about };
        let next = versions.history(&about.id).after(parent.as_ref(), about, &new);
        _ = versions.add(next, writer);
    }
    versions.into_rows()
}

/// Returns the rows that settle the first fork. The side that the present row has wins.
pub(super) fn settled(table: &PolicyTable, writer: Writer) -> Option<Vec<PolicyRow>> {
    let mut versions = Versions::of(table, SPACE);
    let settle = |history: History<'_>| {
        let latest = &history.0[0].about;
        let present = find(table, latest).unwrap_or(Present { about: latest.clone(), content: Value::Null });
        let winner = history.heads().find(|head| head.value() == present.content)?;
        let mut next = history.settle(winner, &|content| checked(&latest.kind, content))?;
        match restore(table, &present, &mut next, writer) {
            Ok(rows) => Some((next, rows)),
            Err(_) => Some((history.settle(winner, &|_| None)?, Vec::new())),
        }
    };
    let (next, rows) = versions.forked().find_map(settle)?;
    versions.add(next, writer).ok()?;
    Some([rows, versions.into_rows()].concat())
}

/// Returns the version that has the present content. Adds one if a restore or an earlier release has written that.
fn version_for(versions: &mut Versions<'_>, present: &Present, writer: Writer) -> Result<Version, PolicyError> {
    let history = versions.history(&present.about.id);
    if let Some(head) = history.heads().find(|head| head.value() == present.content) {
        return Ok(head.clone());
    }
    let about = Saved {
        change: if present.content.is_null() { "removed" } else { "saved" }.to_owned(),
        ..present.about.clone()
    };
    let mut next = Version { is_automatic: true, ..history.after(history.0.first().copied(), about, &present.content) };
    next.about.saved.clone_from(&present.about.saved);
    versions.add(next, writer).cloned()
}

/// Returns the rows that give a thing the content of `next`, and updates the description of that version.
fn restore(
    table: &PolicyTable,
    present: &Present,
    next: &mut Version,
    writer: Writer,
) -> Result<Vec<PolicyRow>, PolicyError> {
    fn typed<T: DeserializeOwned>(content: Value) -> Result<T, PolicyError> {
        serde_json::from_value(content)
            .map_err(|_| PolicyError::Refused("a later release has saved this version".into()))
    }
    let (content, Saved { kind, id, .. }) = (next.value(), &present.about);
    let (author, saved) = (next.about.author.clone(), rfc3339(Clock::timestamp()));
    let own_id = id.split_once('-').map_or("", |(_, id)| id);
    let rows = match (kind, content.is_null()) {
        _ if content == present.content => Vec::new(),
        (Kind::View, true) => Views::of(table).0.removals(|it| it == own_id),
        (Kind::View, false) => vec![Views::of(table).put(&View { author, saved, ..typed(content)? }, writer)?],
        (Kind::Field, true) => SavedFields::of(table).0.removals(|it| it == own_id),
        (Kind::Field, false) => {
            vec![SavedFields::of(table).put(&SavedField { author, saved, ..typed(content)? }, writer)?]
        }
        (_, true) => groups::removals(table, &[own_id.to_owned()].into()),
        (_, false) => typed::<StoredGroup>(content)?.rows(table, writer, false)?,
    };
    if let Some(new) = rows.first().and_then(|row| read(Policy::of(&row.key), row.value.as_deref()?)) {
        next.about.selector = new.about.selector;
    }
    Ok(rows)
}

/// Returns the present row of a thing.
fn find(table: &PolicyTable, Saved { kind, id, .. }: &Saved) -> Option<Present> {
    let policy = [(Kind::View, Policy::View), (Kind::Field, Policy::Field), (Kind::Group, Policy::RuleGroup)];
    let ((_, policy), (_, own_id)) = (policy.into_iter().find(|(it, _)| it == kind)?, id.split_once('-')?);
    let rows = table.with_prefix(policy.prefix()).filter(|(_, text)| text.contains(own_id));
    let found = rows.filter_map(|(key, text)| Some((key, read(policy, text).filter(|it| it.about.id == *id)?)));
    found.max_by_key(|(key, _)| (table.row(key).map(|row| row.version), *key)).map(|(_, present)| present)
}

fn read(policy: Policy, text: &str) -> Option<Present> {
    let (about, content) = if policy == Policy::View {
        let view: View = serde_json::from_str(text).ok()?;
        let View { id, tenant, selector, name, author, saved, .. } = view.clone();
        let content = json!(View { author: None, saved: String::new(), ..view });
        (Saved { kind: Kind::View, id, tenant, selector, name, author, saved, ..Saved::default() }, content)
    } else if policy == Policy::Field {
        let field: SavedField = serde_json::from_str(text).ok()?;
        let SavedField { id, tenant, selector: scope, team: selector, name, author, saved, .. } = field.clone();
        let content = json!(SavedField { author: None, saved: String::new(), ..field });
        (Saved { kind: Kind::Field, id, tenant, selector, scope, name, author, saved, ..Saved::default() }, content)
    } else {
        let group = groups::parse(text).filter(|_| policy == Policy::RuleGroup)?;
        let (id, content, StoredGroup { tenant, namespace: scope, selector, spec, .. }) =
            (group.id(), json!(group), group);
        (Saved { kind: Kind::Group, id, tenant, selector, scope, name: spec.name, ..Saved::default() }, content)
    };
    Some(Present { about: Saved { id: format!("{}-{}", about.kind.word(), about.id), ..about }, content })
}

/// Only a group has several parts, and so a content that no user has saved.
fn checked(kind: &Kind, content: Value) -> Option<Value> {
    if *kind != Kind::Group || content.is_null() {
        return Some(content);
    }
    let group: StoredGroup = serde_json::from_value(content).ok()?;
    Group::check(group.spec.clone()).is_ok().then(|| json!(group))
}

fn sees(Client { tenants, grant: Grant { selector, .. }, .. }: &Client, about: &Saved) -> bool {
    let is_allowed = match about.kind {
        Kind::Field => is_within(&about.scope, selector.as_deref()),
        _ => may_see(selector.as_deref(), about.selector.as_deref()),
    };
    is_allowed && tenants.contains(&about.tenant)
}

fn right_for(about: &Saved) -> Right {
    if about.kind == Kind::Group { Right::Alert } else { Right::Save }
}

/// A sixteenth of the rows that the policies can have, and a twentieth of their bytes.
const SPACE: Space = Space {
    layout: Layout { kind: Policy::Version, count: 2048, noun: "versions" },
    rows_max: 1536,
    bytes_max: 4 << 20,
    keeps_latest: false,
};
/// Maximum size of the versions of one change, which must fit into a message.
const CHANGE_BYTES_MAX: usize = 1 << 20;
