//! Drives the outboxes without a network: a test takes the deliveries, and says how they end.

use logmesh_api::alerts::receivers::{Kind, NewReceiver};
use logmesh_api::alerts::silences::{NewSilence, Silence};
use logmesh_protocol::deletion::{Deletion, DeletionTable};
use logmesh_protocol::id::NodeId;
use logmesh_protocol::policy::PolicyRow;
use logmesh_query::{Quoted, Texts};
use logmesh_runtime::policies::slots::Writer;

use super::*;
use crate::alert::{Alert, Pairs};
use crate::message::incident_of;
use crate::receivers::client::Verdict;
use crate::rule::Group;
use crate::silences;

#[tokio::test(start_paused = true)]
async fn a_rule_gets_one_message_for_news_and_one_for_each_repeat() {
    let node = Node::new([receiver("hook", Kind::Webhook)]);
    for (minute, alerts, expected) in [
        (1, "a b", "hook: a b"),
        (2, "a b", ""),
        (3, "a b c", "hook: c a b"),
        (4, "a -b4 c", "hook: -b a c"),
        (5, "a -b4 c", ""),
        (243, "a c", ""),
        (244, "a c", "hook: a c"),
        (245, "-a245 -c245", "hook: -a -c"),
        (600, "-a245 -c245", ""),
    ] {
        assert_eq!(node.notify("default", minute, alerts, Verdict::Delivered), expected, "minute {minute}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_deferred_recipient_delays_no_other_and_catches_up_after_a_takeover() {
    let to = vec!["a@a.invalid".to_owned(), "b@a.invalid".to_owned()];
    let [first, second] = [(); 2].map(|()| Node::new([NewReceiver { to: to.clone(), ..receiver("m", Kind::Email) }]));
    assert_eq!(first.notify("default", 1, "a", Verdict::Deferred(0b10)), "m: a");
    assert_eq!(first.notify("default", 2, "a b", Verdict::Delivered), "m: b a");
    second.take_over(&first).await;
    assert_eq!(second.notify("default", 3, "a b", Verdict::Deferred(0b10)), "m: a b");
    tokio::time::advance(SECOND).await;
    assert_eq!(second.deliver(Verdict::Delivered), "m: a b");
    assert_eq!(second.notify("default", 4, "a b", Verdict::Delivered), "");
}

#[tokio::test(start_paused = true)]
async fn alertmanager_gets_all_alerts_each_minute_despite_silences() {
    let node = Node::new([receiver("manager", Kind::Alertmanager)]);
    node.silence("host=a", Silence { tenant: "default".into(), ..Silence::default() });
    for (minute, alerts, expected) in [
        (1, "a", "manager: a"),
        (1, "a", ""),
        (2, "a", "manager: a"),
        (3, "-a3", "manager: -a"),
        (4, "-a3", "manager: -a"),
    ] {
        assert_eq!(node.notify("default", minute, alerts, Verdict::Delivered), expected, "minute {minute}");
    }
}

#[tokio::test(start_paused = true)]
async fn receivers_get_only_their_tenants_and_labels() {
    let node = Node::new([
        receiver("all", Kind::Webhook),
        NewReceiver { matchers: Some("host=b".into()), ..receiver("b", Kind::Webhook) },
        NewReceiver { tenants: vec!["shop".into()], ..receiver("shop", Kind::Ntfy) },
        receiver("samples", Kind::RemoteWrite),
    ]);
    for (tenant, alerts, expected) in
        [("shop", "a", "all: a, shop: a"), ("bank", "a b", "all: a b, b: b"), ("", "a", "all: a")]
    {
        assert_eq!(node.notify(tenant, 1, alerts, Verdict::Delivered), expected, "{tenant}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_silence_covers_only_the_alerts_of_its_owner_until_it_ends() {
    let node = Node::new([receiver("hook", Kind::Webhook)]);
    let owner = |tenant: &str| Silence { tenant: tenant.into(), ..Silence::default() };
    let key = node.silence("host=~a|c", owner("default"));
    node.silence("host=a", Silence { selector: Some("{team=\"x\"}".into()), ..owner("shop") });
    node.silence("host=b", Silence { covers_mesh: true, ..owner("other") });
    assert_eq!(node.notify("shop", 1, "a b", Verdict::Delivered), "hook: a b");
    assert_eq!(node.notify("", 1, "a b", Verdict::Delivered), "hook: a");
    assert_eq!(node.notify("default", 1, "a b c", Verdict::Delivered), "hook: b");
    assert_eq!(node.notify("default", 2, "a b -c2", Verdict::Delivered), "");
    node.change(|table| table.remove(&key));
    assert_eq!(node.notify("default", 3, "a b -c2", Verdict::Delivered), "hook: a b");
}

#[tokio::test(start_paused = true)]
async fn a_receiver_that_returns_gets_the_present_state_and_what_has_resolved() {
    let node = Node::new([receiver("hook", Kind::Webhook)]);
    assert_eq!(node.notify("default", 1, "a b", Verdict::Failed(40 * SECOND)), "hook: a b");
    tokio::time::advance(39 * SECOND).await;
    assert_eq!(node.notify("default", 2, "-a2 b", Verdict::Delivered), "", "Retry-After holds");
    assert_eq!(node.notify("default", 20, "b", Verdict::Delivered), "");
    assert!(node.notifier.fact().is_some());
    assert_eq!(node.notifier.lock().begin_deliveries().1, Some(Instant::now() + SECOND));
    tokio::time::advance(SECOND).await;
    assert_eq!(node.deliver(Verdict::Delivered), "hook: b -a");
    assert_eq!((node.notifier.fact(), node.notifier.lock().begin_deliveries().1), (None, None));
}

#[tokio::test(start_paused = true)]
async fn retries_slow_down_and_end() {
    let node = Node::new([receiver("hook", Kind::Webhook)]);
    node.notify("default", 1, "a", FAILED);
    let mut seconds = Vec::new();
    for second in 1..600 {
        tokio::time::advance(SECOND).await;
        seconds.extend((!node.deliver(FAILED).is_empty()).then_some(second));
    }
    assert_eq!((&seconds[..6], seconds.last()), (&[1, 3, 7, 15, 30, 45][..], Some(&195)));
    assert_eq!(node.notifier.lock().outboxes["hook"].counters.dropped.get(), 1);
    assert_eq!(node.notify("default", 11, "a", Verdict::Delivered), "hook: a", "the next evaluation tries again");
}

#[tokio::test(start_paused = true)]
async fn a_refused_rule_holds_up_no_other_and_the_queue_is_bounded() {
    let node = Node::new([receiver("hook", Kind::Webhook)]);
    assert_eq!(node.notify("one", 1, "a", Verdict::Refused(400)), "hook: a");
    assert_eq!(node.notify("one", 2, "a", Verdict::Delivered), "");
    assert_eq!(node.notify("two", 2, "b", Verdict::Delivered), "hook: b");
    tokio::time::advance(60 * SECOND).await;
    assert_eq!(node.deliver(Verdict::Delivered), "hook: a");
    (0..100).for_each(|tenant| node.notifier.notify(notice(&tenant.to_string(), 3, "a")));
    let delivered = node.deliver(Verdict::Delivered).split(", ").count() as u64;
    let dropped = node.notifier.lock().outboxes["hook"].counters.dropped.get();
    assert!(dropped > 0 && delivered + dropped == 100, "{delivered} and {dropped}");
}

#[tokio::test(start_paused = true)]
async fn a_takeover_repeats_only_what_was_not_delivered() {
    let nodes = [(); 3].map(|()| Node::new([receiver("hook", Kind::Webhook)]));
    nodes[0].notify("default", 1, "a b", Verdict::Delivered);
    nodes[0].notify("default", 2, "a -b2", Verdict::Delivered);
    nodes[1].take_over(&nodes[0]).await;
    assert_eq!(nodes[1].notify("default", 3, "a -b2", Verdict::Delivered), "");
    nodes[1].notify("default", 4, "-a4 -b2", FAILED);
    nodes[2].take_over(&nodes[1]).await;
    nodes[2].take_over(&nodes[0]).await;
    assert_eq!(nodes[2].notify("default", 5, "-a4 -b2", Verdict::Delivered), "hook: -a");
}

#[tokio::test(start_paused = true)]
async fn a_takeover_continues_at_the_cursor_and_ends_the_series_of_the_old_node() {
    let [old, new] = [(); 2].map(|()| Node::new([receiver("p", Kind::RemoteWrite)]));
    assert_eq!(old.record(1, Verdict::Delivered), "p: 1 s1");
    assert_eq!(old.record(2, FAILED), "p: 2 s2 -s1");
    new.take_over(&old).await;
    assert_eq!(new.record(3, Verdict::Refused(400)), "p: 2 s2 -s1, p: 3 s3 -s2");
    assert_eq!(new.notifier.lock().outboxes["p"].counters.failed.get(), 1, "only the older time may be a repeat");
    new.notifier.end_series(&group("default"));
    assert_eq!(new.deliver(Verdict::Delivered), "p: 4 -s3");
    assert_eq!(new.record(9, Verdict::Delivered), "p: 9 s9", "a group that returns does not fill its gap");
}

#[tokio::test(start_paused = true)]
async fn a_full_queue_loses_no_sample_and_delays_no_other_receiver() {
    let node = Node::new([receiver("down", Kind::RemoteWrite), receiver("up", Kind::RemoteWrite)]);
    node.notifier.lock().outboxes.get_mut("down").unwrap().health.pause(SECOND);
    for minute in 1..=10 {
        assert!(node.record(minute, Verdict::Delivered).starts_with(&format!("up: {minute} s{minute}")));
    }
    tokio::time::advance(SECOND).await;
    let first = node.deliver(Verdict::Delivered);
    assert_eq!(node.notifier.times_to_record(&group("default"), time(11), 60 * SECOND)[..2], [time(11), time(5)]);
    let all =
        first + ", " + &Vec::from_iter((11..=16).map(|minute| node.record(minute, Verdict::Delivered))).join(", ");
    let minutes = all.split(", ").filter_map(|batch| batch.strip_prefix("down: ")?.split(' ').next()?.parse().ok());
    assert_eq!(minutes.collect::<Vec<i64>>(), Vec::from_iter(1..=16), "{all}");
}

#[tokio::test(start_paused = true)]
async fn an_erasure_reaches_the_alerts_and_samples_that_wait() {
    let node = Node::new([receiver("hook", Kind::Webhook), receiver("p", Kind::RemoteWrite)]);
    let mut waiting = notice("default", 2, "quoting hunter2 other");
    let (tenant, streams) = ("default".to_owned(), vec![Vec::new()]);
    waiting.alerts[0].quoted = Some(Quoted { tenant, streams, first: time(0), last: time(2), deletions: None });
    assert_eq!(node.record(1, Verdict::Delivered), "p: 1 s1");
    node.notifier.notify(waiting);
    assert_eq!(node.record(2, FAILED), "hook: quoting hunter2 other, p: 2 s2 -s1");

    let mut table = DeletionTable::new();
    table.merge([r#"{app="a"}"#.to_owned(), Texts::conceal("hunter2", true).unwrap()].map(|query| {
        let (tenant, node, end) = ("default".to_owned(), NodeId::from_bytes([1; 32]), time(2));
        Deletion { tenant, query, start: time(0), end, created: end, node, is_cancelled: false }.erasure()
    }));
    node.deleted.send_replace(Deleted { masks: Arc::new(Masks::new(&table)) });
    tokio::time::advance(5 * SECOND).await;
    assert_eq!(node.deliver(Verdict::Delivered), "hook: ****** other");
    assert_eq!(node.record(3, Verdict::Delivered), "p: 2 s2 -s1, p: 3 s3 -s2", "the samples are evaluated again");
}

#[tokio::test(start_paused = true)]
async fn pagerduty_gets_one_event_for_each_change_and_every_incident_is_closed() {
    let node = Node::new([receiver("p", Kind::PagerDuty)]);
    for (minute, alerts, expected) in [
        (1, "a b", "a b"),
        (2, "a b", ""),
        (3, "a -b3 c", "c -b"),
        (4, "a -b3 c", ""),
        (241, "a c", "a c"),
        (242, "a -b242 c", "-b"),
        (243, "a", "-c"),
        (244, "", "-a"),
        (245, "", ""),
    ] {
        node.notifier.notify(notice("default", minute, alerts));
        assert_eq!(node.events().await, expected, "minute {minute}");
    }
}

#[tokio::test(start_paused = true)]
async fn pagerduty_misses_no_event_after_a_failure_a_takeover_or_a_silence() {
    let nodes = [(); 2].map(|()| Node::new([receiver("p", Kind::PagerDuty)]));
    assert_eq!(nodes[0].notify("default", 1, "a b", Verdict::Delivered), "p: a", "the next event waits");
    tokio::time::advance(SECOND).await;
    assert_eq!(nodes[0].deliver(FAILED), "p: b");
    nodes[1].take_over(&nodes[0]).await;
    assert_eq!(nodes[0].events().await, "b");
    nodes[1].notifier.notify(notice("default", 2, "a b"));
    assert_eq!(nodes[1].events().await, "b");
    nodes[1].silence("host=~a|c", Silence { tenant: "default".into(), ..Silence::default() });
    nodes[1].notifier.notify(notice("default", 3, "-a3 b c"));
    assert_eq!(nodes[1].events().await, "-a");
}

#[test]
fn the_recipients_of_a_rule_are_known_before_it_fires() {
    let taking = |name, matchers: &str| NewReceiver { matchers: Some(matchers.into()), ..receiver(name, Kind::Ntfy) };
    let node = Node::new([
        NewReceiver { tenants: vec!["bank".into()], ..receiver("bank", Kind::Email) },
        taking("hosts", "host=a,logmesh_tenant=shop"),
        taking("pager", "severity=critical"),
        taking("rest", "severity!=critical"),
        receiver("samples", Kind::RemoteWrite),
    ]);
    for (tenant, rule, expected) in [
        ("shop", "expr: 'sum(R)'", "pager / "),
        ("bank", "expr: 'sum by (host) (R)'", "bank pager / "),
        ("shop", "expr: 'topk(1, sum by (host) (R)) > 1', labels: {severity: info}", "rest / hosts"),
        ("shop", "expr: 'R', labels: {severity: '', host: b}", "rest / "),
        ("shop", "expr: 'sum without (host) (R)', labels: {severity: '{{ $value }}'}", " / pager rest"),
    ] {
        let rule = rule.replace('R', "rate({a=`b`}[1m])");
        let text = format!("{{name: g, labels: {{severity: critical}}, rules: [{{alert: A, {rule}}}]}}");
        let found = node.notifier.recipients(tenant, &Group::parse(text.as_bytes()).unwrap()).remove(0);
        assert_eq!(format!("{} / {}", found.certain.join(" "), found.possible.join(" ")), expected, "{rule}");
    }
}

struct Node {
    notifier: Notifier,
    table: watch::Sender<Arc<PolicyTable>>,
    deleted: watch::Sender<Deleted>,
}

impl Node {
    fn new<const N: usize>(definitions: [NewReceiver; N]) -> Self {
        let table = watch::Sender::default();
        let deleted = watch::Sender::default();
        let notifier = Notifier::new(table.subscribe(), deleted.subscribe(), Arc::new(Metrics::new()), String::new());
        let node = Self { notifier, table, deleted };
        for definition in definitions {
            node.change(|table| receivers::put(table, definition, false, time(0)).unwrap());
        }
        node
    }

    fn change(&self, make: impl FnOnce(&PolicyTable) -> Option<PolicyRow>) {
        let mut table = PolicyTable::clone(&self.table.borrow());
        table.merge(make(&table));
        self.table.send_replace(Arc::new(table));
    }

    /// Adds a silence, and returns its key.
    fn silence(&self, matchers: &str, owner: Silence) -> String {
        let new = NewSilence { matchers: matchers.into(), ..NewSilence::default() };
        let silence = silences::define(&new, owner, Clock::timestamp()).unwrap();
        self.change(|table| {
            silences::put(table, &silence, Writer { position: 0, members: 1, now: Clock::timestamp() }).ok()
        });
        silences::slots(&self.table.borrow()).find(&silence.id).unwrap().0.to_owned()
    }

    fn notify(&self, tenant: &str, minute: i64, alerts: &str, verdict: Verdict) -> String {
        self.notifier.notify(notice(tenant, minute, alerts));
        self.deliver(verdict)
    }

    /// Records a group that has another series in each minute.
    fn record(&self, minute: i64, verdict: Verdict) -> String {
        for at in self.notifier.times_to_record(&group("default"), time(minute), 60 * SECOND) {
            let series = vec![(host(&format!("s{}", at.as_nanos() / MINUTE_NANOS)), 1.0)];
            self.notifier.write(Samples { group: group("default"), at, series });
        }
        self.deliver(verdict)
    }

    /// Ends all deliveries that can begin, and describes them.
    fn deliver(&self, verdict: Verdict) -> String {
        let (outcome, mut all) = (Outcome { verdict, ..Outcome::failed(String::new()) }, Vec::new());
        loop {
            let (deliveries, _) = self.notifier.lock().begin_deliveries();
            if deliveries.is_empty() {
                return all.join(", ");
            }
            for Delivery { receiver, content, ticket } in deliveries {
                all.push(format!("{}: {}", receiver.name, describe(&content).join(" ")));
                self.notifier.update(&receiver, |outbox| outbox.finish(ticket, &outcome));
            }
        }
    }

    /// Delivers the events that the receiver `p` gets in the next seconds.
    async fn events(&self) -> String {
        let mut events = Vec::new();
        for _ in 0..5 {
            tokio::time::advance(SECOND).await;
            events.extend(self.deliver(Verdict::Delivered).strip_prefix("p: ").map(str::to_owned));
        }
        events.join(" ")
    }

    async fn take_over(&self, other: &Self) {
        let text = serde_json::to_string(&other.notifier.sent(&group("default")).await).unwrap();
        self.notifier.restore(&group("default"), serde_json::from_str(&text).unwrap());
    }
}

fn describe(content: &Content) -> Vec<String> {
    let name = |labels: &Pairs, has_ended| {
        format!("{}{}", if has_ended { "-" } else { "" }, labels.get("host").map_or("", String::as_str))
    };
    match content {
        Content::Alerts(message) => {
            let alerts = message.shown.iter().map(|&at| &message.notice.alerts[at]);
            let known = notice("", 0, "a b c").alerts.into_iter().filter(|it| message.ended.contains(&incident_of(it)));
            let ended = known.map(|alert| name(&alert.labels, true));
            alerts.map(|alert| name(&alert.labels, alert.resolved_at.is_some())).chain(ended).collect()
        }
        Content::Samples(batch) => {
            let ended = batch.before.keys().filter(|labels| !batch.series.contains_key(*labels));
            let all =
                batch.series.keys().map(|labels| name(labels, false)).chain(ended.map(|labels| name(labels, true)));
            std::iter::once((batch.at.as_nanos() / MINUTE_NANOS).to_string()).chain(all).collect()
        }
    }
}

/// Returns a receiver that no test sends to.
pub(crate) fn receiver(name: &str, kind: Kind) -> NewReceiver {
    let is_email = kind == Kind::Email;
    NewReceiver {
        name: name.into(),
        url: if is_email { "smtp://me@a.invalid:pw@127.0.0.1" } else { "http://127.0.0.1/path" }.into(),
        to: Vec::from_iter(is_email.then(|| "you@a.invalid".into())),
        routing_key: (kind == Kind::PagerDuty).then(|| "k".repeat(32)),
        kind,
        ..NewReceiver::default()
    }
}

/// Returns a notice. In `alerts`, `a` fires on the host a, and `-a4` was resolved in minute 4.
pub(crate) fn notice(tenant: &str, minute: i64, alerts: &str) -> Notice {
    let alert = |word: &str| {
        let (name, end) = word.strip_prefix('-').map_or((word, None), |rest| (&rest[..1], rest[1..].parse().ok()));
        Alert {
            labels: host(name),
            annotations: Pairs::new(),
            value: 1.0,
            active_at: time(0),
            fired_at: Some(time(1)),
            resolved_at: end.map(time),
            quoted: None,
            lines: Vec::new(),
            link: None,
        }
    };
    let (group, rule, alerts) = (group(tenant), "Rule".into(), alerts.split_whitespace().map(alert).collect());
    Notice { group, selector: None, rule, namesake: 0, interval: 60 * SECOND, at: time(minute), alerts }
}

fn group(tenant: &str) -> GroupKey {
    GroupKey { tenant: tenant.into(), namespace: "n".into(), name: "g".into() }
}

fn host(name: &str) -> Pairs {
    [("host".into(), name.into())].into()
}

fn time(minute: i64) -> Timestamp {
    Timestamp::from_nanos(minute * MINUTE_NANOS)
}

const FAILED: Verdict = Verdict::Failed(Duration::ZERO);
const SECOND: Duration = Duration::from_secs(1);
const MINUTE_NANOS: i64 = 60_000_000_000;
