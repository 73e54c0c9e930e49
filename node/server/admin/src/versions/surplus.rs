//! Chooses the earlier versions that are forgotten. Each tenant and selector has a history of its own, and pays for its
//! changes with it. Only a small history takes space from another one, and then from the largest.

use std::collections::BTreeMap;

use super::{VERSIONS_MAX, Version, Versions};

/// A tenant and a selector.
type Owner<'a> = (&'a str, Option<&'a str>);
/// Returns how much of a limit a version takes.
type Cost = fn(&Version) -> usize;

/// Returns the keys of the versions that exceed the limits. The oldest of a history go first, so a removal outlasts the versions
/// that it hides.
pub(super) fn keys<'v>(versions: &'v Versions<'_>) -> Vec<&'v str> {
    let (mut kept, mut surplus, space) = (Vec::new(), Vec::new(), versions.space);
    let (mut histories, mut counts) = (BTreeMap::<Owner<'_>, Vec<&Version>>::new(), BTreeMap::new());
    // A side of a fork stays until a user has seen that it is lost.
    let is_awaited = |version: &Version| {
        let history = versions.history(&version.about.id);
        history.0[0].about.lost.contains(&version.about.version) || history.heads().any(|head| head.key == version.key)
    };
    for (at, version) in versions.all.iter().enumerate() {
        match *counts.entry(&version.about.id).and_modify(|count| *count += 1).or_insert(1) {
            _ if at < versions.added.len() => kept.push(version),
            1 if space.keeps_latest && !version.about.removed => kept.push(version),
            count if count <= VERSIONS_MAX || is_awaited(version) => {
                histories.entry(owner(version)).or_default().push(version)
            }
            _ => surplus.push(&*version.key),
        }
    }
    let limits: [(usize, Cost); 2] = [(space.bytes_max, Version::size_bytes), (space.rows_max, |_| 1)];
    for (most, cost) in limits {
        let sum = |some: &[&Version]| some.iter().map(|version| cost(version)).sum::<usize>();
        let mut total = sum(&kept) + histories.values().map(|history| sum(history)).sum::<usize>();
        while total > most {
            let payer = histories.iter_mut().max_by_key(|(of, history)| {
                let size = sum(history);
                (**of == owner(&versions.all[0]) && size > most / SMALL_HISTORIES, size)
            });
            let Some(oldest) = payer.and_then(|(_, history)| history.pop()) else { break };
            total -= cost(oldest);
            surplus.push(&oldest.key);
        }
    }
    surplus
}

fn owner(version: &Version) -> Owner<'_> {
    (&version.about.tenant, version.about.selector.as_deref())
}

/// A history is small if this number of its size fits into the limits of the mesh.
const SMALL_HISTORIES: usize = 64;
