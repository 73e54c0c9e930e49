//! Counts which share of the recent records of each tenant the rules drop.

use std::collections::BTreeMap;
use std::time::Duration;

use logmesh_api::rules::Drops;
use tokio::time::Instant;

/// The counts of the present period and of the one before. A tenant has counts only while it has a rule that drops.
pub(super) struct RecentDrops {
    periods: [BTreeMap<String, Drops>; 2],
    began: Instant,
}

impl RecentDrops {
    /// Returns no counts.
    pub(super) fn new() -> Self {
        Self { periods: Default::default(), began: Instant::now() }
    }

    /// Counts a delivery in which each of `rules` has dropped some records, and `passed` records remained. Samples have
    /// left out `sampled_out` of the dropped ones.
    pub(super) fn add<'a>(
        &mut self,
        tenant: &str,
        passed: u64,
        sampled_out: u64,
        rules: impl Iterator<Item = (&'a str, u64)>,
    ) {
        self.advance();
        let present = &mut self.periods[0];
        if present.len() < TENANTS_MAX || present.contains_key(tenant) {
            add_to(present, tenant, passed, sampled_out, rules);
        }
    }

    /// Returns the counts in the order of the tenants.
    pub(super) fn tenants(&mut self) -> Vec<Drops> {
        self.advance();
        let mut all = BTreeMap::new();
        for drops in self.periods.iter().flat_map(BTreeMap::values) {
            let rules = drops.rules.iter().map(|(rule, records)| (rule.as_str(), *records));
            add_to(&mut all, &drops.tenant, drops.passed, drops.sampled_out, rules);
        }
        all.into_values().collect()
    }

    /// Begins a new period if the present one is over. Without new records, the last counts stay for two periods.
    fn advance(&mut self) {
        let age = self.began.elapsed();
        if age >= PERIOD {
            let ended = std::mem::take(&mut self.periods[0]);
            self.periods[1] = if age < 2 * PERIOD { ended } else { BTreeMap::new() };
            self.began = Instant::now();
        }
    }
}

fn add_to<'a>(
    all: &mut BTreeMap<String, Drops>,
    tenant: &str,
    passed: u64,
    sampled_out: u64,
    rules: impl Iterator<Item = (&'a str, u64)>,
) {
    let drops = all.entry(tenant.to_owned()).or_insert_with(|| Drops { tenant: tenant.to_owned(), ..Drops::default() });
    drops.passed += passed;
    drops.sampled_out += sampled_out;
    for (rule, records) in rules.filter(|(_, records)| *records > 0) {
        *drops.rules.entry(rule.to_owned()).or_default() += records;
    }
}

/// The length of a period. Long enough that a pause in the ordinary logs of a quiet host is no problem. A guess.
const PERIOD: Duration = Duration::from_mins(30);
/// Maximum tenants with counts in a period. Further ones are not counted.
const TENANTS_MAX: usize = 1000;

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn old_records_do_not_hide_that_nearly_all_new_ones_are_dropped() {
        let mut recent = RecentDrops::new();
        recent.add("a", 1000, 0, [("r", 1), ("unused", 0)].into_iter());
        for (counted, is_nearly_all) in [((101, 1001), false), ((200, 2), true)] {
            tokio::time::advance(PERIOD).await;
            recent.add("a", 1, 0, [("r", 100)].into_iter());
            let drops = recent.tenants().remove(0);
            assert_eq!(((drops.dropped(), drops.passed), drops.is_nearly_all()), (counted, is_nearly_all));
            assert_eq!(drops.rules.len(), 1);
        }
        tokio::time::advance(2 * PERIOD).await;
        assert!(recent.tenants().is_empty());
    }
}
