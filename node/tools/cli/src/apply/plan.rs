//! Decides what a run changes, in which order, and what needs consent. It changes nothing.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use logmesh_api::objects::{Comparison, Deviation, Key, Kind, Object};
use logmesh_protocol::retention::{self, DEFAULT_NAME};
use logmesh_runtime::limits::Limit;
use logmesh_runtime::policies::retention::deleting_budget;
use logmesh_settings::config::{parse_duration, parse_size};

use super::export::show;
use super::files::Wanted;
use super::remote::{Remote, Step};
use super::{reason, refuse, secrets};
use crate::Failure;
use crate::client::ClientError;
use crate::consent::{self, say};
use crate::output::{counted, printable, warn};

/// The flags that decide which objects a run may touch.
pub(super) struct Terms<'a> {
    pub(super) owner: &'a str,
    pub(super) prunes: bool,
    pub(super) takes_over: bool,
}

/// The changes of a run.
#[derive(Default)]
pub(super) struct Plan {
    /// The objects that get the owner.
    pub(super) claims: Vec<Key>,
    pub(super) writes: Vec<Step>,
    pub(super) removals: Vec<Step>,
    warnings: Vec<String>,
}

/// The terms of the classes after a run, by name.
type Classes<'a> = BTreeMap<&'a str, retention::Terms>;

impl Terms<'_> {
    pub(super) fn owns(&self, object: &Object) -> bool {
        object.owner.as_deref() == Some(self.owner)
    }

    /// Returns the objects that pruning would remove. A class stays, because records may have it.
    pub(super) fn leftovers<'a>(&self, wanted: &[Wanted], mesh: &'a Comparison) -> Vec<&'a Object> {
        self.unwanted(wanted, mesh).into_iter().filter(|object| object.key.kind != Kind::Class).collect()
    }

    fn unwanted<'a>(&self, wanted: &[Wanted], mesh: &'a Comparison) -> Vec<&'a Object> {
        let keys = BTreeSet::from_iter(wanted.iter().map(|wanted| wanted.object.key.text()));
        mesh.objects.iter().filter(|object| self.owns(object) && !keys.contains(&object.key.text())).collect()
    }
}

impl Plan {
    /// Returns the plan, or prints all mistakes.
    pub(super) fn new(
        remote: &Remote,
        terms: &Terms<'_>,
        wanted: &[Wanted],
        mesh: &Comparison,
    ) -> Result<Self, Failure> {
        let present = BTreeMap::from_iter(mesh.objects.iter().map(|object| (object.key.text(), object)));
        let deviations = BTreeMap::from_iter(mesh.deviations.iter().map(|deviation| (deviation.index, deviation)));
        let classes =
            Classes::from_iter(mesh.objects.iter().chain(wanted.iter().map(|it| &it.object)).filter_map(class));
        let (mut plan, mut mistakes, mut foreign) = (Self::default(), Vec::new(), BTreeMap::<_, usize>::new());
        for (index, one) in wanted.iter().enumerate() {
            let (key, before) = (&one.object.key, present.get(&one.object.key.text()).copied());
            let other = before.and_then(|it| it.owner.as_deref()).filter(|it| *it != terms.owner && !terms.takes_over);
            plan.claims.extend((other.is_none() && !before.is_some_and(|it| terms.owns(it))).then(|| key.clone()));
            let Some(deviation) = deviations.get(&index) else {
                other.into_iter().for_each(|other| *foreign.entry(other).or_default() += 1);
                plan.warnings.extend(one.missing.iter().map(|why| format!("{key}: {why}, so it was not compared")));
                continue;
            };
            match write(one, before, deviation, other).map(|step| examine(remote, step, &classes, mesh)) {
                Ok(Ok(step)) => plan.writes.push(step),
                Ok(Err(ClientError::Refused { status: 400 | 409, why, .. })) => {
                    mistakes.push(one.about(reason(key, &why)))
                }
                Ok(Err(error)) => return Err(error.into()),
                Err(why) => mistakes.push(one.about(&why)),
            }
        }
        refuse(&mistakes)?;
        for (other, count) in foreign {
            plan.warnings
                .push(format!("the owner {other} keeps {} of the files; see --take-over", counted(count, "object")));
        }
        for object in terms.unwanted(wanted, mesh) {
            if terms.prunes && object.key.kind != Kind::Class {
                let step =
                    Step { object: object.clone(), before: Some(object.clone()), removes: true, ..Step::default() };
                plan.removals.push(examine(remote, step, &classes, mesh)?);
            } else {
                let rest =
                    if object.key.kind == Kind::Class { "it stays, for its records" } else { "--prune removes it" };
                plan.warnings.push(format!("no file has the {}; {rest}", object.key));
            }
        }
        plan.writes.sort_by_cached_key(|step| rank(&step.object, &classes));
        plan.removals.sort_by_cached_key(|step| Reverse(rank(&step.object, &classes)));
        Ok(plan)
    }

    pub(super) fn is_harmful(&self) -> bool {
        self.steps().any(|step| step.harm.is_some())
    }

    pub(super) fn print(&self) {
        self.steps().for_each(print);
        let created = self.writes.iter().filter(|step| step.before.is_none()).count();
        if self.claims.len() > created {
            say(&format!("adopt {}\n", counted(self.claims.len() - created, "existing object")));
        }
        let harms = self.steps().filter_map(|step| Some(format!("{}: {}", step.object.key, step.harm?)));
        self.warnings.iter().cloned().chain(harms).for_each(|warning| warn(&printable(&warning)));
    }

    fn steps(&self) -> impl Iterator<Item = &Step> {
        self.writes.iter().chain(&self.removals)
    }
}

/// Returns the step that saves an object, or the mistake. `other` is an owner that keeps it.
fn write(wanted: &Wanted, before: Option<&Object>, deviation: &Deviation, other: Option<&str>) -> Result<Step, String> {
    let (mut object, Deviation { fields, mistake, filter, .. }) = (wanted.object.clone(), deviation.clone());
    if let Some(other) = other {
        return Err(format!("it differs, and belongs to the owner {other}; use --owner {other} or --take-over"));
    }
    if !wanted.missing.is_empty() {
        return Err(format!("saving it needs its secrets ({})", wanted.missing.join("; ")));
    }
    if let Some(why) = mistake {
        return Err(reason(&object.key, &why).to_owned());
    }
    // The preview does not know the saved fields that this run adds.
    object.content.extend(filter.map(|filter| ("filter".to_owned(), filter.into())));
    Ok(Step { object, before: before.cloned(), fields, ..Step::default() })
}

/// Adds the effects and the harm of a step.
fn examine(remote: &Remote, step: Step, classes: &Classes<'_>, mesh: &Comparison) -> Result<Step, ClientError> {
    let Key { kind, tenant, name, .. } = &step.object.key;
    let is_new = |name: &&str| mesh.objects.iter().filter_map(class).all(|(known, _)| known != *name);
    // A node cannot preview the assignment of a class that it does not have yet.
    if let Some(new) = step.object.text("class").filter(is_new).and_then(|name| classes.get(name)) {
        let assigned = mesh.objects.iter().filter(|it| it.key.tenant == *tenant).filter_map(|it| it.text("class"));
        let mut former = assigned.chain([DEFAULT_NAME]).filter_map(|name| classes.get(name));
        let keeps_less = deleting_budget(*new).is_some() || former.any(|former| new.life() < former.life());
        return Ok(Step { harm: keeps_less.then_some("its new class keeps less"), ..step });
    }
    let effects = remote.preview(&step)?;
    // These previews have only checked the steps on the way.
    if step.interim_archive().is_some() {
        return Ok(Step {
            harm: Some("after the notice period, the records beyond the archive's term are deleted"),
            ..step
        });
    }
    let limits_queries = *kind == Kind::Limit && Limit::named(name).is_ok_and(|limit| !limit.is_for_pushes());
    let harm = match step.before.as_ref().and_then(|before| before.text("action")) {
        Some(action) if !["drop", "sample"].contains(&action) => Some("its present redaction ends"),
        _ if limits_queries || effects.iter().all(|effect| !effect.harmful) => None,
        _ => Some("the change can lose logs, or parts of them"),
    };
    Ok(Step { effects, harm, ..step })
}

/// Orders the writes so that an interruption is safe: a longer class and the limit of one tenant come first.
fn rank(object: &Object, classes: &Classes<'_>) -> (Option<usize>, Reverse<Option<Duration>>, bool) {
    let life = object.text("class").and_then(|name| classes.get(name)).map(|terms| terms.life());
    (Kind::WORDS.iter().position(|word| *word == object.key.kind.word()), Reverse(life), object.key.tenant.is_empty())
}

fn class(object: &Object) -> Option<(&str, retention::Terms)> {
    let duration = |field| parse_duration(object.text(field)?).ok();
    let budget_bytes = object.text("budget").and_then(|size| parse_size(size).ok());
    Some((
        &object.key.name,
        retention::Terms { retention: duration("keep")?, budget_bytes, archive: duration("archive") },
    ))
}

fn print(Step { object, before, removes, fields, effects, .. }: &Step) {
    let verb = if *removes { "remove" } else { before.as_ref().map_or("create", |_| "change") };
    let fields = if fields.is_empty() { String::new() } else { format!(" ({})", fields.join(", ")) };
    let mut lines = vec![format!("{verb} {}{fields}", object.key)];
    if let Some(before) = before.as_ref().filter(|_| effects.is_empty()) {
        let [old, new] = [before, object].map(|object| show(object, |_| "(secret)".to_owned()).unwrap_or_default());
        lines.extend(only_in(&old, &new).map(|line| format!("  - {line}")));
        lines.extend(only_in(&new, &old).map(|line| format!("  + {line}")));
    }
    // The preview of a secret rule quotes it, and the lines that it matches.
    for effect in effects.iter().filter(|_| secrets(&object.key).is_empty()) {
        lines.extend(consent::show(effect).iter().chain(&effect.warnings).map(|line| format!("  {line}")));
    }
    say(&String::from_iter(lines.iter().map(|line| printable(line) + "\n")));
}

/// Returns the lines that `text` has more often than `other`.
fn only_in<'a>(text: &'a str, other: &'a str) -> impl Iterator<Item = &'a str> {
    let mut counts = BTreeMap::<&str, isize>::new();
    other.lines().for_each(|line| *counts.entry(line).or_default() += 1);
    text.lines().filter(move |line| *counts.entry(line).and_modify(|count| *count -= 1).or_insert(-1) < 0)
}
