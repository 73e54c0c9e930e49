//! Merges two changes of one content. The parts of a dashboard or a group of rules are its settings, and the items of its lists.
//! A panel has two: what it shows, and its place. Any other content is a single part.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

/// Returns `base` with the changes of both sides, and whether they have changed the same part. `first` decides about such a part.
pub(crate) fn merge(base: &Value, first: &Value, second: &Value) -> (Value, bool) {
    let (mut merger, all) = (Merger { has_conflict: false }, [base, first, second]);
    let has_parts = all.iter().all(|it| it.get("panels").or(it.get("spec")).is_some());
    // A part that was written for some readers must not reach others.
    let has_same_readers = READERS.iter().all(|name| all.iter().all(|it| it.get(name) == base.get(name)));
    let merged = if has_parts && has_same_readers { merger.members(all) } else { merger.whole(all) };
    (merged, merger.has_conflict)
}

/// The base, the first side and the second side.
type Sides<'v> = [&'v Value; 3];

struct Merger {
    has_conflict: bool,
}

impl Merger {
    fn whole(&mut self, [base, first, second]: Sides<'_>) -> Value {
        self.has_conflict |= first != base && second != base && first != second;
        if first == base { second } else { first }.clone()
    }

    fn members(&mut self, all: Sides<'_>) -> Value {
        let names = BTreeSet::from_iter(all.iter().filter_map(|it| it.as_object()).flat_map(Map::keys));
        let merged = names.into_iter().map(|name| {
            let values = all.map(|it| &it[name]);
            let value = match name.as_str() {
                "spec" => self.members(values),
                "panels" | "variables" | "rules" => self.list(values),
                _ => self.whole(values),
            };
            (name.clone(), value)
        });
        Value::Object(merged.filter(|(_, value)| !value.is_null()).collect())
    }

    fn list(&mut self, all: Sides<'_>) -> Value {
        let [base, first, second] = all.map(|it| it.as_array().map_or(&[][..], Vec::as_slice));
        let (in_first, in_second) = (successors(base, first), successors(base, second));
        let mut merged = Vec::from_iter(first.iter().cloned().map(Some));
        for (old, (one, other)) in base.iter().zip(in_first.iter().zip(&in_second)) {
            match (*one, *other) {
                (Some(one), Some(other)) => merged[one] = Some(self.item([old, &first[one], &second[other]])),
                (Some(one), None) if shown(old) == shown(&first[one]) => merged[one] = None,
                (Some(_), None) => self.has_conflict = true,
                (None, Some(other)) => self.has_conflict |= shown(old) != shown(&second[other]),
                (None, None) => {}
            }
        }
        // The order is that of the first side.
        let kept = || in_first.iter().zip(&in_second).filter_map(|(one, other)| one.zip(*other));
        let mut pairs = Vec::from_iter(kept());
        pairs.sort_unstable();
        self.has_conflict |=
            !kept().is_sorted_by_key(|(_, other)| other) && !pairs.is_sorted_by_key(|(_, other)| *other);
        let mut merged = Vec::from_iter(merged.into_iter().flatten());
        let mut added =
            Vec::from_iter((0..first.len()).filter(|at| !in_first.contains(&Some(*at))).map(|at| shown(&first[at])));
        for (at, item) in second.iter().enumerate().filter(|(at, _)| !in_second.contains(&Some(*at))) {
            match added.iter().position(|known| *known == shown(item)) {
                Some(twin) => drop(added.swap_remove(twin)),
                None => merged.insert(at.min(merged.len()), item.clone()),
            }
        }
        merged.into()
    }

    fn item(&mut self, all: Sides<'_>) -> Value {
        let mut merged = self.whole(all.map(shown).each_ref());
        let place = self.whole(all.map(|it| only(it, &["x", "w", "h"])).each_ref());
        // Panels rise and fall whenever one above them changes.
        let row = Self { has_conflict: false }.whole(all.map(|it| only(it, &["y"])).each_ref());
        for (name, value) in [place, row].iter().filter_map(Value::as_object).flatten() {
            merged[name] = value.clone();
        }
        merged
    }
}

/// Returns the index in `side` of each item of `base`. Items have no ids, so the closest likeness decides.
fn successors(base: &[Value], side: &[Value]) -> Vec<Option<usize>> {
    let likenesses: [fn(&Value) -> Value; 5] =
        [Value::clone, shown, |it| only(it, NAMES), |it| without(&shown(it), NAMES), |it| only(it, PLACE)];
    let mut found = vec![None; base.len()];
    for likeness in likenesses {
        let mut free = Vec::from_iter(
            (0..side.len()).filter(|at| !found.contains(&Some(*at))).map(|at| (at, likeness(&side[at]))),
        );
        for (item, found) in base.iter().zip(&mut found).filter(|(_, found)| found.is_none()) {
            let wanted = Some(likeness(item)).filter(|it| it.as_object().is_some_and(|it| !it.is_empty()));
            *found = free.iter().position(|(_, it)| Some(it) == wanted.as_ref()).map(|at| free.remove(at).0);
        }
    }
    found
}

/// Returns an item without its place.
fn shown(item: &Value) -> Value {
    without(item, PLACE)
}

fn only(item: &Value, names: &[&str]) -> Value {
    filtered(item, |name| names.contains(&name))
}

fn without(item: &Value, names: &[&str]) -> Value {
    filtered(item, |name| !names.contains(&name))
}

fn filtered(item: &Value, is_kept: impl Fn(&str) -> bool) -> Value {
    let members = item.as_object().into_iter().flatten().filter(|(name, _)| is_kept(name));
    Value::Object(members.map(|(name, value)| (name.clone(), value.clone())).collect())
}

const PLACE: &[&str] = &["x", "y", "w", "h"];
const NAMES: &[&str] = &["title", "name", "alert", "record"];
/// The members that say who sees a content.
const READERS: [&str; 2] = ["shared", "selector"];
