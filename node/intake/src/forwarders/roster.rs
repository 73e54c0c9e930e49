//! The rows of all forwarders, their names and their limits. It does no I/O.

use std::collections::HashMap;
use std::time::Duration;

use logmesh_api::hosts::{HostState, includes, overlap};
use logmesh_api::wording::human_bytes;
use logmesh_protocol::time::Timestamp;
use logmesh_runtime::limits::{Bucket, Rate};
use tokio::time::Instant;

use super::key::{CLUSTER_KEY, Claims, Identity, Key, Keys, LIFETIME};
use super::row::{CLASH_MARK, Row, between};

/// All forwarders that a member knows.
#[derive(Default)]
pub struct Roster {
    entries: HashMap<String, Entry>,
    /// The number of hosts of each key, and their bytes today.
    usage: HashMap<String, (u64, u64)>,
    /// Counts the changes of rows.
    stamp: u64,
    /// Whether a forwarder has come, gone, stopped or started since the last save.
    pub must_save: bool,
}

struct Entry {
    row: Row,
    stamp: u64,
    rate: Bucket,
    /// Whether a request with batches is in progress on this member.
    is_busy: bool,
}

/// A limit that a forwarder has reached.
#[derive(Debug)]
#[expect(missing_docs, reason = "the names explain themselves")]
pub struct Limited {
    pub sentence: String,
    pub retry_after: Duration,
}

impl Roster {
    /// Returns all rows, in no order.
    pub fn rows(&self) -> impl Iterator<Item = &Row> {
        self.entries.values().map(|entry| &entry.row)
    }

    /// Tells whether a forwarder with this id is known.
    pub fn has(&self, id: &str) -> bool {
        self.entries.contains_key(id)
    }

    /// Returns the number of hosts of a key.
    pub fn hosts_of(&self, key: &str) -> u64 {
        self.usage.get(key).map_or(0, |(hosts, _)| *hosts)
    }

    /// Returns at most `rows_max` rows that have changed after `stamp`, and the stamp for the next call.
    pub fn changes(&self, stamp: u64, rows_max: usize) -> (Vec<Row>, u64) {
        let mut changed = Vec::from_iter(self.entries.values().filter(|entry| entry.stamp > stamp));
        changed.sort_unstable_by_key(|entry| entry.stamp);
        changed.truncate(rows_max);
        (changed.iter().map(|entry| entry.row.clone()).collect(), changed.last().map_or(stamp, |entry| entry.stamp))
    }

    /// Takes a row from another member or from the disk. Ignores new ones beyond [`FORWARDERS_MAX`].
    pub fn merge(&mut self, row: Row) {
        let is_full = self.entries.len() >= FORWARDERS_MAX;
        self.stamp += 1;
        match self.entries.get_mut(&row.id) {
            Some(known) => {
                let standing = known.row.standing();
                known.stamp = if known.row.merge(row) { self.stamp } else { known.stamp };
                self.must_save |= known.row.standing() != standing;
            }
            None if is_full => {}
            None => {
                self.usage.entry(row.key.clone()).or_default().0 += 1;
                self.entries
                    .insert(row.id.clone(), Entry { row, stamp: self.stamp, rate: Bucket::default(), is_busy: false });
                self.must_save = true;
            }
        }
    }

    /// Notes a contact with a forwarder, and changes its row. Adds the row if it is unknown.
    pub fn update(&mut self, claims: &Claims, now: Timestamp, change: impl FnOnce(&mut Row)) {
        let mut row = self.entries.get(&claims.id).map_or_else(|| Row::new(claims, now), |entry| entry.row.clone());
        let before = row.bytes_today(now);
        row.touch(now);
        change(&mut row);
        self.usage.entry(claims.key.clone()).or_default().1 += row.bytes_today(now).saturating_sub(before);
        self.merge(row);
    }

    /// Adds a forwarder, and returns its name. A name in use gets the suffix `~ID`, which no host can choose. `is_member`
    /// says whether a member has the wanted name.
    pub fn enrol(
        &mut self,
        (keys, key): (&Keys, &Key),
        claims: &Claims,
        is_member: bool,
        patience: Duration,
    ) -> Result<String, String> {
        // Kubernetes has proved the name, and a host has only one such forwarder.
        let is_predecessor = |row: &&Row| {
            let is_proved = claims.key == CLUSTER_KEY && row.key == CLUSTER_KEY;
            is_proved && !row.is_replaced && row.id != claims.id && row.wanted_name() == claims.host
        };
        let predecessors = Vec::from_iter(self.rows().filter(is_predecessor).cloned());
        let replaces = predecessors.first().map(|row| row.id.clone());
        for mut row in predecessors {
            // Its last contact may have been with another member, whose row must lose against this one.
            row.touch(claims.issued);
            self.retire(row);
        }
        if let Some(known) = self.entries.get(&claims.id) {
            return Ok(known.row.host.clone());
        }
        if self.hosts_of(&claims.key) >= key.terms.hosts_max {
            return Err(format!("this enrolment key has reached its limit of hosts ({})", key.terms.hosts_max));
        }
        if self.entries.len() >= FORWARDERS_MAX {
            return Err(format!("the mesh has reached its limit of {FORWARDERS_MAX} forwarders"));
        }
        let (now, own) = (claims.issued, &key.terms.tenants);
        let named = self.rows().filter(|row| !row.is_replaced && row.host.eq_ignore_ascii_case(&claims.host));
        let others = named.filter_map(|row| Some((row.clone(), &keys.of_credential(&row.key, &row.id)?.terms.tenants)));
        let others = Vec::from_iter(others.filter(|(_, tenants)| overlap(tenants, own)));
        let is_vacant = |(row, tenants): &(Row, &Vec<String>)| {
            let is_gone = matches!(row.state(now, patience), HostState::Silent | HostState::Stopped);
            key.terms.takes_over && is_gone && tenants.iter().all(|tenant| includes(own, tenant))
        };
        let mut row = Row::new(claims, now);
        row.replaces = replaces;
        if is_member || !others.iter().all(is_vacant) {
            row.host = format!("{}{CLASH_MARK}{}", claims.host, claims.id);
        } else {
            for (other, _) in others {
                row.replaces = Some(other.id.clone());
                self.retire(other);
            }
        }
        let name = row.host.clone();
        self.merge(row);
        Ok(name)
    }

    /// Stops missing a forwarder, unless it has made contact since `row` was read.
    pub fn retire(&mut self, mut row: Row) {
        row.touch(row.contact);
        row.is_replaced = true;
        self.merge(row);
    }

    /// Begins a request with batches, unless the forwarder or its key has reached a limit. The row must exist.
    pub fn begin(&mut self, identity: &Identity, now: Timestamp) -> Result<(), Limited> {
        let limited = |sentence: String, retry_after| Err(Limited { sentence, retry_after });
        if let Some(sentence) = self.exhausted(&identity.key, &identity.claims.id, now) {
            return limited(sentence, DAILY_RETRY);
        }
        let Some(entry) = self.entries.get_mut(&identity.claims.id) else {
            return limited(format!("the mesh has reached its limit of {FORWARDERS_MAX} forwarders"), DAILY_RETRY);
        };
        if let Some(wait) = entry.rate.wait(rate_of(&identity.key), Instant::now()) {
            let rate = human_bytes(identity.key.terms.host_rate_bytes);
            return limited(format!("this host sends faster than its enrolment key allows ({rate} per second)"), wait);
        }
        if std::mem::replace(&mut entry.is_busy, true) {
            return limited("another request of this host is still in progress".to_owned(), Duration::from_secs(1));
        }
        Ok(())
    }

    /// Ends such a request, and counts its uncompressed size against the rate.
    pub fn end(&mut self, identity: &Identity, bytes: u64) {
        if let Some(entry) = self.entries.get_mut(&identity.claims.id) {
            entry.is_busy = false;
            entry.rate.add(rate_of(&identity.key), Instant::now(), bytes);
        }
    }

    /// Returns a sentence if a forwarder or its key has used up its volume for today.
    pub fn exhausted(&self, key: &Key, id: &str, now: Timestamp) -> Option<String> {
        let own = self.entries.get(id).map_or(0, |entry| entry.row.bytes_today(now));
        let all = self.usage.get(&key.terms.id).map_or(0, |(_, bytes)| *bytes);
        let volumes = [(own, key.terms.host_daily_bytes, "each host"), (all, key.terms.daily_bytes, "all its hosts")];
        let (_, max, who) = volumes.into_iter().find(|(used, max, _)| used >= max)?;
        Some(format!(
            "the enrolment key allows {} a day for {who}; the rest waits until midnight UTC",
            human_bytes(max)
        ))
    }

    /// Forgets the forwarders that are revoked or long gone, and counts the usage of each key again.
    pub fn tidy(&mut self, keys: &Keys, now: Timestamp) {
        let count = self.entries.len();
        self.entries.retain(|_, entry| is_kept(keys, &entry.row, now));
        self.must_save |= self.entries.len() < count;
        self.usage.retain(|key, _| keys.by_id.contains_key(key));
        self.usage.values_mut().for_each(|usage| *usage = (0, 0));
        for Entry { row, .. } in self.entries.values() {
            if let Some((hosts, bytes)) = self.usage.get_mut(&row.key) {
                (*hosts, *bytes) = (*hosts + 1, bytes.saturating_add(row.bytes_today(now)));
            }
        }
    }
}

/// Tells whether a member keeps a row. It keeps those of a key that it has not heard of yet.
pub fn is_kept(keys: &Keys, row: &Row, now: Timestamp) -> bool {
    let term = match keys.of_credential(&row.key, &row.id) {
        Some(key) => key.terms.forget_after_seconds.map_or(LIFETIME, Duration::from_secs),
        None if keys.table.row(&format!("{}{}", super::key::KEY_ROWS, row.key)).is_none() => LIFETIME,
        None => return false,
    };
    between(row.contact, now) <= if row.is_replaced { term.min(REPLACED_KEPT_FOR) } else { term }
}

fn rate_of(key: &Key) -> Rate {
    Rate { per_second: key.terms.host_rate_bytes as f64, burst_seconds: BURST_SECONDS }
}

/// Maximum forwarders of a mesh. Further ones cannot enrol. A row takes about 500 bytes on each member.
pub const FORWARDERS_MAX: usize = 50_000;
/// How long the row of a replaced forwarder stays, so that members which were away learn of it.
const REPLACED_KEPT_FOR: Duration = Duration::from_hours(7 * 24);
/// For how long a forwarder can save up its rate.
const BURST_SECONDS: f64 = 10.0;
/// Suggested delay after the volume of a day is used up.
const DAILY_RETRY: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use logmesh_api::forwarding::Report;
    use logmesh_api::hosts::KeyTerms;

    use super::*;

    const PATIENCE: Duration = Duration::from_secs(50);

    fn at(seconds: u64) -> Timestamp {
        Timestamp::default().saturating_add(Duration::from_secs(seconds))
    }

    fn key(tenants: &str, change: fn(&mut KeyTerms)) -> Key {
        let tenants = tenants.split(' ').map(str::to_owned).collect();
        let mut terms = KeyTerms {
            tenants,
            hosts_max: 9,
            host_rate_bytes: 99,
            host_daily_bytes: 10,
            daily_bytes: 15,
            ..KeyTerms::default()
        };
        change(&mut terms);
        Key::generate(terms, Timestamp::MAX).0
    }

    fn keys(keys: &[&Key]) -> Keys {
        let rows = Vec::from_iter(keys.iter().map(|key| key.to_policy()));
        Keys::read(Arc::new(rows.iter().map(|(name, row)| (name.clone(), row.as_str())).collect()))
    }

    fn claims(key: &Key, id: &str, host: &str, seconds: u64) -> Claims {
        Claims { id: id.to_owned(), key: key.terms.id.clone(), host: host.to_owned(), issued: at(seconds) }
    }

    #[test]
    fn only_a_key_that_allows_it_takes_over_a_silent_name() {
        let first = key("a b", |_| ());
        for (tenants, takes_over, seconds, expected) in [
            ("a b", false, 99, "WEB~2"),
            ("a b", true, 10, "WEB~2"),
            ("a", true, 99, "WEB~2"),
            ("a b", true, 99, "WEB"),
            ("c", false, 10, "WEB"),
        ] {
            let second = key(tenants, if takes_over { |terms| terms.takes_over = true } else { |_| () });
            let (mut roster, keys) = (Roster::default(), keys(&[&first, &second]));
            roster.enrol((&keys, &first), &claims(&first, "1", "web", 0), false, PATIENCE).unwrap();
            for _ in 0..2 {
                let name = roster.enrol((&keys, &second), &claims(&second, "2", "WEB", seconds), false, PATIENCE);
                assert_eq!(name.as_deref(), Ok(expected), "{tenants} {takes_over} {seconds}");
            }
            assert_eq!(roster.rows().any(|row| row.is_replaced), takes_over && expected == "WEB");
        }
    }

    #[test]
    fn a_replaced_pod_returns_only_with_a_later_contact() {
        let key = key("a", |_| ());
        let pod = |id, seconds| Claims { key: CLUSTER_KEY.to_owned(), ..claims(&key, id, "web", seconds) };
        for (contact, is_replaced) in [(5, true), (7, false)] {
            let (mut one, mut other) = (Roster::default(), Roster::default());
            for claims in [pod("1", 0), pod("2", 6)] {
                one.enrol((&keys(&[&key]), &key), &claims, false, PATIENCE).unwrap();
            }
            other.update(&pod("1", 0), at(contact), Row::resume);
            other.changes(0, 9).0.into_iter().for_each(|row| one.merge(row));
            assert_eq!(one.entries["1"].row.is_replaced, is_replaced, "{contact}");
        }
    }

    #[test]
    fn the_daily_volume_follows_a_host_to_another_member_and_ends_at_midnight() {
        let key = key("a", |_| ());
        let (mut one, mut other, keys) = (Roster::default(), Roster::default(), keys(&[&key]));
        one.update(&claims(&key, "1", "x", 0), at(5), |row| row.count(1, 10, at(5)));
        other.update(&claims(&key, "1", "x", 0), at(6), |_| ());
        one.changes(0, 9).0.into_iter().for_each(|row| other.merge(row));
        other.tidy(&keys, at(7));
        assert!(
            other.exhausted(&key, "1", at(7)).unwrap().contains("each host")
                && other.exhausted(&key, "2", at(7)).is_none()
        );
        other.update(&claims(&key, "2", "y", 0), at(8), |row| row.count(1, 5, at(8)));
        assert!(other.exhausted(&key, "3", at(8)).unwrap().contains("all its hosts"));
        other.tidy(&keys, at(86_400));
        assert_eq!(other.exhausted(&key, "1", at(86_400)), None);
    }

    #[test]
    fn a_forwarder_is_late_silent_stopped_or_forgotten() {
        let key = key("a", |terms| terms.forget_after_seconds = Some(600));
        let (mut roster, claims) = (Roster::default(), claims(&key, "1", "x", 0));
        for (contact, caught_up, has_stopped, now, expected) in [
            (0, None, false, 50, HostState::Live),
            (60, None, false, 60, HostState::Late),
            (70, Some(9_999), false, 120, HostState::Live),
            (71, None, false, 122, HostState::Silent),
            (130, None, false, 130, HostState::Late),
            (140, Some(140), true, 700, HostState::Stopped),
        ] {
            let report = Report { caught_up: caught_up.map(at), has_stopped, ..Report::default() };
            roster.update(&claims, at(contact), |row| row.apply(&report, at(contact)));
            roster.tidy(&keys(&[&key]), at(now));
            assert_eq!(roster.rows().next().unwrap().state(at(now), PATIENCE), expected, "{contact}");
        }
        roster.tidy(&keys(&[&key]), at(741));
        assert_eq!(roster.rows().count(), 0);
    }
}
