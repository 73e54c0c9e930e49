//! Adds the names and the limits of forwarders to their rows. It does no I/O.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use logmesh_api::hosts::{includes, overlap};
use logmesh_api::wording::human_bytes;
pub use logmesh_protocol::forwarding::FORWARDERS_MAX;
use logmesh_protocol::forwarding::{self, CLASH_MARK, Row, State};
use logmesh_protocol::time::Timestamp;
use logmesh_runtime::limits::{Bucket, Rate};
use tokio::time::Instant;

use super::key::{CLUSTER_KEY, Claims, Identity, Key, Keys, LIFETIME};

/// All forwarders that a member knows.
#[derive(Default)]
pub struct Roster {
    /// The rows that members exchange.
    pub table: forwarding::Roster,
    /// The number of hosts of each key, and their bytes today.
    usage: BTreeMap<String, (u64, u64)>,
    /// The forwarders that have sent batches to this member.
    turns: HashMap<String, Turn>,
}

#[derive(Default)]
struct Turn {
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
    /// Returns the rows of the forwarders that are neither forgotten nor replaced.
    pub fn rows(&self) -> impl Iterator<Item = &Row> {
        self.table.rows().filter(|row| !row.is_replaced)
    }

    /// Returns a line for each forwarder that may send further records, for a backup.
    pub fn expected(&self, keys: &Keys) -> Vec<String> {
        let goes_on = |row: &&Row| {
            keys.of_credential(&row.key, &row.id).is_some_and(|key| !(row.has_stopped && key.is_short_lived()))
        };
        self.rows().filter(goes_on).map(|Row { id, key, host, .. }| format!("{id} {key} {host}")).collect()
    }

    /// Adds the unknown forwarders among such lines. They are silent until they report.
    pub fn expect(&mut self, keys: &Keys, lines: &str, now: Timestamp, patience: Duration) {
        for line in lines.lines() {
            let [id, key, host] = Vec::from_iter(line.splitn(3, ' '))[..] else { continue };
            if self.table.row(id).is_none() && keys.of_credential(key, id).is_some() {
                let mut row = Row::new(id, key, host, now.saturating_sub(patience));
                row.since = now;
                self.table.merge(row);
            }
        }
    }

    /// Returns the number of hosts of a key.
    pub fn hosts_of(&self, key: &str) -> u64 {
        self.usage.get(key).map_or(0, |(hosts, _)| *hosts)
    }

    /// Notes a contact with a forwarder, and changes its row. Adds the row if it is unknown.
    pub fn update(&mut self, claims: &Claims, now: Timestamp, change: impl FnOnce(&mut Row)) {
        let mut row = self.table.row(&claims.id).cloned().unwrap_or_else(|| self.new_row(claims, now));
        let before = row.bytes_today(now);
        row.touch(now);
        change(&mut row);
        self.usage.entry(claims.key.clone()).or_default().1 += row.bytes_today(now).saturating_sub(before);
        self.table.merge(row);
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
        let is_predecessor =
            |row: &&Row| row.key == CLUSTER_KEY && row.id != claims.id && row.wanted_name() == claims.host;
        let rows = self.rows().take_while(|_| claims.key == CLUSTER_KEY);
        let predecessors = Vec::from_iter(rows.filter(is_predecessor).cloned());
        let replaces = predecessors.first().cloned();
        for mut row in predecessors {
            // Its last contact may have been with another member, whose row must lose against this one.
            row.touch(claims.issued);
            self.table.retire(row);
        }
        if let Some(known) = self.table.row(&claims.id) {
            return Ok(known.host.clone());
        }
        if self.hosts_of(&claims.key) >= key.terms.hosts_max {
            return Err(format!("this enrolment key has reached its limit of hosts ({})", key.terms.hosts_max));
        }
        if self.table.is_full() {
            return Err(format!("the mesh has reached its limit of {FORWARDERS_MAX} forwarders"));
        }
        let (now, own) = (claims.issued, &key.terms.tenants);
        let named = self.rows().filter(|row| row.host.eq_ignore_ascii_case(&claims.host));
        let others = named.filter_map(|row| Some((row.clone(), &keys.of_credential(&row.key, &row.id)?.terms.tenants)));
        let others = Vec::from_iter(others.filter(|(_, tenants)| overlap(tenants, own)));
        let is_vacant = |(row, tenants): &(Row, &Vec<String>)| {
            let is_gone = matches!(row.state(&keys.watch(key, now, patience)), State::Silent | State::Stopped);
            key.terms.takes_over && is_gone && tenants.iter().all(|tenant| includes(own, tenant))
        };
        let mut row = self.new_row(claims, now);
        row.resent = keys.resend.filter(|order| order.is_agreed).map(|order| order.at);
        replaces.inspect(|other| row.succeed(other, keys.resend));
        if is_member || !others.iter().all(is_vacant) {
            row.host = format!("{}{CLASH_MARK}{}", claims.host, claims.id);
        } else {
            for (other, _) in others {
                row.succeed(&other, keys.resend);
                self.table.retire(other);
            }
        }
        let name = row.host.clone();
        self.table.merge(row);
        Ok(name)
    }

    fn new_row(&mut self, Claims { id, key, host, .. }: &Claims, now: Timestamp) -> Row {
        self.usage.entry(key.clone()).or_default().0 += 1;
        Row::new(id, key, host, now)
    }

    /// Begins a request with batches, unless the forwarder or its key has reached a limit. The row must exist.
    pub fn begin(&mut self, identity: &Identity, now: Timestamp) -> Result<(), Limited> {
        let limited = |sentence: String, retry_after| Err(Limited { sentence, retry_after });
        if let Some(sentence) = self.exhausted(&identity.key, &identity.claims.id, now) {
            return limited(sentence, DAILY_RETRY);
        }
        if !self.table.has(&identity.claims.id) {
            return limited(format!("the mesh has reached its limit of {FORWARDERS_MAX} forwarders"), DAILY_RETRY);
        }
        let entry = self.turns.entry(identity.claims.id.clone()).or_default();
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
        if let Some(entry) = self.turns.get_mut(&identity.claims.id) {
            entry.is_busy = false;
            entry.rate.add(rate_of(&identity.key), Instant::now(), bytes);
        }
    }

    /// Returns a sentence if a forwarder or its key has used up its volume for today.
    pub fn exhausted(&self, key: &Key, id: &str, now: Timestamp) -> Option<String> {
        let own = self.table.row(id).map_or(0, |row| row.bytes_today(now));
        let all = self.usage.get(&key.terms.id).map_or(0, |(_, bytes)| *bytes);
        let volumes = [(own, key.terms.host_daily_bytes, "each host"), (all, key.terms.daily_bytes, "all its hosts")];
        let (_, max, who) = volumes.into_iter().find(|(used, max, _)| used >= max)?;
        Some(format!(
            "the enrolment key allows {} a day for {who}; the rest waits until midnight UTC",
            human_bytes(max)
        ))
    }

    /// Forgets the forwarders that are revoked or long gone, and counts the usage of each key again.
    /// `certain` is a time that has certainly passed.
    pub fn tidy(&mut self, keys: &Keys, now: Timestamp, certain: Timestamp) {
        self.table.tidy(now, certain.saturating_sub(LIFETIME), |row| keys.term(row));
        if self.turns.len() > self.table.all().count() {
            self.turns.retain(|id, _| self.table.row(id).is_some());
        }
        self.usage = keys.by_id.keys().map(|key| (key.clone(), (0, 0))).collect();
        for row in self.table.rows() {
            if let Some((hosts, bytes)) = self.usage.get_mut(&row.key) {
                (*hosts, *bytes) = (*hosts + 1, bytes.saturating_add(row.bytes_today(now)));
            }
        }
    }
}

fn rate_of(key: &Key) -> Rate {
    Rate { per_second: key.terms.host_rate_bytes as f64, burst_seconds: BURST_SECONDS }
}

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
            assert_eq!(roster.table.all().any(|row| row.is_replaced), takes_over && expected == "WEB");
        }
    }

    #[test]
    fn a_successor_lacks_the_refused_records_up_to_its_own_start() {
        let (key, mut roster) = (key("a", |terms| terms.takes_over = true), Roster::default());
        let (keys, report) = (keys(&[&key]), Report { is_held_up: true, ..Report::default() });
        roster.update(&claims(&key, "1", "web", 0), at(5), |row| row.apply(&report, at(5)));
        roster.enrol((&keys, &key), &claims(&key, "2", "web", 900_000), false, PATIENCE).unwrap();
        let mut lacks = roster.table.row("2").unwrap().lacks(&keys.watch(&key, at(900_000), PATIENCE));
        assert!(lacks.any(|lack| lack.end >= at(900_000)));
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
            other.table.changes(0, 9).0.into_iter().for_each(|row| one.table.merge(row));
            assert_eq!(one.table.row("1").unwrap().is_replaced, is_replaced, "{contact}");
        }
    }

    #[test]
    fn the_daily_volume_follows_a_host_to_another_member_and_ends_at_midnight() {
        let key = key("a", |_| ());
        let (mut one, mut other, keys) = (Roster::default(), Roster::default(), keys(&[&key]));
        one.update(&claims(&key, "1", "x", 0), at(5), |row| row.count(1, 10, at(5)));
        other.update(&claims(&key, "1", "x", 0), at(6), |_| ());
        one.table.changes(0, 9).0.into_iter().for_each(|row| other.table.merge(row));
        other.tidy(&keys, at(7), at(7));
        assert!(
            other.exhausted(&key, "1", at(7)).unwrap().contains("each host")
                && other.exhausted(&key, "2", at(7)).is_none()
        );
        other.update(&claims(&key, "2", "y", 0), at(8), |row| row.count(1, 5, at(8)));
        assert!(other.exhausted(&key, "3", at(8)).unwrap().contains("all its hosts"));
        other.tidy(&keys, at(86_400), at(86_400));
        assert_eq!(other.exhausted(&key, "1", at(86_400)), None);
    }

    #[test]
    fn a_forwarder_is_late_silent_stopped_or_forgotten() {
        let key = key("a", |terms| terms.forget_after_seconds = Some(600));
        let (mut roster, claims) = (Roster::default(), claims(&key, "1", "x", 0));
        for (contact, caught_up, has_stopped, now, expected) in [
            (0, None, false, 50, State::Live),
            (60, None, false, 60, State::Late),
            (70, Some(9_999), false, 120, State::Live),
            (71, None, false, 122, State::Silent),
            (130, None, false, 130, State::Late),
            (140, Some(140), true, 700, State::Stopped),
        ] {
            let report = Report { clock: at(contact), caught_up: caught_up.map(at), has_stopped, ..Report::default() };
            roster.update(&claims, at(contact), |row| row.apply(&report, at(contact)));
            roster.tidy(&keys(&[&key]), at(now), at(now));
            assert_eq!(
                roster.rows().next().unwrap().state(&keys(&[]).watch(&key, at(now), PATIENCE)),
                expected,
                "{contact}"
            );
        }
        roster.tidy(&keys(&[&key]), at(741), at(741));
        assert_eq!((roster.rows().count(), roster.table.row("1").is_some()), (0, true));
        roster.tidy(&keys(&[&key]), Timestamp::MAX, Timestamp::MAX);
        assert!(roster.table.row("1").is_none());
    }
}
