//! Chooses the earlier versions that are forgotten. Each tenant and selector has a history of its own, and pays for its
//! changes with it. Only a small history takes space from another one, and then from the largest.

use std::collections::BTreeMap;

use super::{BYTES_MAX, ROWS_MAX, VERSIONS_MAX, Version};

/// A tenant and a selector.
type Owner<'a> = (&'a str, Option<&'a str>);
/// Returns how much of a limit a version takes.
type Cost = fn(&Version<'_>) -> usize;

/// Returns the keys of the `versions`, the latest first, that exceed the limits once `next` is added. The oldest of a
/// history go first, so a removal outlasts the versions that it hides.
pub(super) fn keys<'a>(versions: &[Version<'a>], next: &Version<'_>) -> Vec<&'a str> {
    let (mut present, mut surplus) = (Vec::new(), Vec::new());
    let mut histories = BTreeMap::<Owner<'_>, Vec<&Version<'a>>>::new();
    let mut counts = BTreeMap::from([(&next.about.id, 1)]);
    for version in versions {
        let count = counts.entry(&version.about.id).or_default();
        *count += 1;
        match *count {
            1 if !version.about.removed => present.push(version),
            ..=VERSIONS_MAX => histories.entry(owner(version)).or_default().push(version),
            _ => surplus.push(version.key),
        }
    }
    let limits: [(usize, Cost); 2] = [(BYTES_MAX, |version| version.size_bytes()), (ROWS_MAX, |_| 1)];
    for (most, cost) in limits {
        let sum = |some: &[&Version<'_>]| some.iter().map(|version| cost(version)).sum::<usize>();
        let mut total = cost(next) + sum(&present) + histories.values().map(|history| sum(history)).sum::<usize>();
        while total > most {
            let payer = histories.iter_mut().max_by_key(|(of, history)| {
                let size = sum(history);
                (**of == owner(next) && size > most / SMALL_HISTORIES, size)
            });
            let Some(oldest) = payer.and_then(|(_, history)| history.pop()) else { break };
            total -= cost(oldest);
            surplus.push(oldest.key);
        }
    }
    surplus
}

fn owner<'a>(version: &'a Version<'_>) -> Owner<'a> {
    (&version.about.tenant, version.about.selector.as_deref())
}

/// A history is small if this number of its size fits into the limits of the mesh.
const SMALL_HISTORIES: usize = 64;
