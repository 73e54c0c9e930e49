//! Applies the rules and the limits of a tenant to decoded records. Without rules and limits, it reads no record.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use logmesh_api::rules::Drops;
use logmesh_ingest::{Accepted, Limits, Rejected, moved};
use logmesh_protocol::record::{Labels, metadata_pairs, put_metadata};
use logmesh_protocol::time::Timestamp;
use logmesh_runtime::limits::{Limit, Moved, Tenant};
use logmesh_runtime::metrics::Metrics;
use logmesh_runtime::policies::PolicyTable;
use parking_lot::Mutex;
use tokio::sync::watch;
use tracing::error;

use super::IntakeError;
use super::drops::RecentDrops;
use super::rewrite::{Edit, arrivals, rewrite};
use crate::rules::seams::Ends;
use crate::rules::{Applied, COPY_SUFFIX, Content, Definition, Filter, PREFIX, Rule, StreamRules};

/// The compiled rules of all tenants.
pub(super) struct Rules(Mutex<Compiled>, Ends);

struct Compiled {
    policies: Vec<watch::Receiver<Arc<PolicyTable>>>,
    rules: Arc<[Arc<Rule>]>,
    /// The effect of the present rules that drop.
    drops: RecentDrops,
}

/// The changes to a delivery. They are counted only after it is stored, because senders repeat refused deliveries.
#[derive(Default)]
pub(super) struct Effects {
    /// Whether the tenant has rules that redact.
    redacts: bool,
    rules: Vec<Applied>,
    /// Number of records that the rules have not dropped.
    passed: u64,
    /// The cause and the number of records for each label that became metadata.
    moved: BTreeMap<String, (Limit, u64)>,
    /// The ends of the lines that may continue in the next delivery.
    ends: Vec<(u64, String)>,
}

/// Applies the rules first, so that dropped records count for no limit and no message contains redacted labels. Cuts the
/// records that the decoder has kept whole for the rules.
pub(super) fn enforce(
    rules: &Rules,
    tenant: &Tenant,
    limits: &Limits,
    accepted: &mut Accepted,
) -> Result<Effects, IntakeError> {
    let mut effects = Effects::default();
    if let Some(mut filter) = Filter::new(&rules.current(), &tenant.name, limits) {
        if filter.redacts() {
            let seams;
            (seams, effects.ends) = rules.1.seams(&tenant.name, accepted);
            filter.set_seams(seams);
        }
        rewrite(accepted, limits, &mut filter)?;
        effects.redacts = filter.redacts();
        effects.rules = filter.finish();
        effects.passed = accepted.record_count;
    }
    if limits.keeps_whole {
        accepted.fit(limits);
    }
    let mut moves = Moves(HashMap::new());
    for (arrival, moved) in tenant.accept_streams(|| arrivals(accepted))? {
        for (name, _) in &moved.metadata {
            effects.moved.entry(name.clone()).or_insert((moved.limit, 0)).1 += arrival.records;
        }
        moves.0.insert(arrival.labels, moved);
    }
    if !moves.0.is_empty() {
        rewrite(accepted, limits, &mut moves)?;
    }
    tenant.charge_push(chunks_bytes(accepted) as u64, accepted.record_count);
    Ok(effects)
}

/// Counts the part of a body that has not become records against the rates, because it took time to decode. `decoded` is
/// `None` if the body is invalid.
pub(super) fn charge_waste(tenant: &Tenant, body_bytes: usize, decoded: Option<&Accepted>) {
    let (bytes, rejected) = decoded.map_or((0, 0), |accepted| (chunks_bytes(accepted), accepted.rejected.count));
    let used_bytes = if rejected == 0 { bytes.saturating_mul(OVERHEAD_MAX) } else { bytes };
    tenant.charge_push(body_bytes.saturating_sub(used_bytes) as u64, rejected);
}

fn chunks_bytes(accepted: &Accepted) -> usize {
    accepted.groups.iter().flat_map(|group| &group.chunks).map(|chunk| chunk.len()).sum()
}

impl Effects {
    /// Removes the messages about rejected records if rules redact. The messages quote labels as they were sent, but
    /// shortened and escaped, so the rules could miss secrets in them.
    pub(super) fn withhold_quotes(&self, rejected: &mut Rejected) {
        if self.redacts && !rejected.is_empty() {
            rejected.first = rejected.limits.iter().map(|limit| format!("beyond {limit}")).collect();
            rejected.first.push("details are left out, because rules redact the records of this tenant".to_owned());
        }
    }

    /// Returns the rules that drop or sample, and have matched.
    pub(super) fn matched(&self) -> impl Iterator<Item = &Rule> {
        self.rules.iter().filter(|applied| applied.has_matched).map(|applied| &*applied.rule)
    }

    /// Returns the rules that have dropped or changed records.
    pub(super) fn applied(&self) -> impl Iterator<Item = &Applied> {
        self.rules.iter().filter(|applied| applied.records > 0)
    }

    /// Adds the effect of each rule to its metric.
    pub(super) fn count_rules(&self, metrics: &Metrics) {
        for Applied { rule, records, .. } in &self.rules {
            metrics.limits.on_rule(&rule.name, rule.definition.action.name(), *records);
        }
    }

    /// Counts the changes, and returns the warnings for the sender.
    pub(super) fn report(self, tenant: &Tenant, metrics: &Metrics) -> Vec<String> {
        self.count_rules(metrics);
        let warn = |(label, (limit, records)): (String, _)| tenant.on_moved(limit, &label, records);
        let mut warnings: Vec<String> = self.moved.into_iter().map(warn).collect();
        warnings.truncate(WARNINGS_MAX);
        warnings
    }
}

impl Rules {
    /// Follows the rules in some tables of policies.
    pub(super) fn new(mut policies: Vec<watch::Receiver<Arc<PolicyTable>>>) -> Self {
        policies.iter_mut().for_each(watch::Receiver::mark_changed);
        Self(Mutex::new(Compiled { policies, rules: Arc::default(), drops: RecentDrops::new() }), Ends::default())
    }

    /// Returns the effects that a forwarder has reported. The records that have passed are counted when they arrive.
    pub(super) fn reported(&self, tenant: Option<&str>, records: &BTreeMap<String, u64>) -> Effects {
        let applied = |rule: &Arc<Rule>| {
            let is_foreign = rule.definition.tenant.as_deref().is_some_and(|own| Some(own) != tenant);
            let records = records.get(&rule.id).filter(|_| !is_foreign)?;
            Some(Applied {
                rule: rule.clone(),
                records: REPORTED_MAX.min(*records),
                has_matched: true,
                oldest: Timestamp::MAX,
            })
        };
        Effects { rules: self.current().iter().filter_map(applied).collect(), ..Effects::default() }
    }

    /// Returns whether any rule applies to a tenant.
    pub(super) fn exist_for(&self, tenant: &str) -> bool {
        self.current().iter().any(|rule| rule.definition.tenant.as_ref().is_none_or(|own| own == tenant))
    }

    /// Remembers the ends of the lines of a stored delivery.
    pub(super) fn keep_ends(&self, effects: &mut Effects) {
        self.1.keep(std::mem::take(&mut effects.ends));
    }

    /// Counts the records that rules have dropped from a stored delivery, and returns their number.
    pub(super) fn count_drops(&self, tenant: &str, effects: &Effects) -> u64 {
        let counts = || effects.rules.iter().map(|it| (&it.rule, it.records)).filter(|(rule, _)| is_dropping(rule));
        if counts().next().is_some() {
            let compiled = &mut *self.0.lock();
            // A rule can be removed while a delivery is stored.
            let current = counts().filter(|(rule, _)| compiled.rules.iter().any(|known| Arc::ptr_eq(known, rule)));
            let samples = current.clone().filter(|(rule, _)| rule.definition.one_in.is_some());
            let sampled_out = samples.map(|(_, records)| records).sum();
            compiled.drops.add(
                tenant,
                effects.passed,
                sampled_out,
                current.map(|(rule, records)| (rule.name.as_str(), records)),
            );
        }
        counts().map(|(_, records)| records).sum()
    }

    /// Returns the rules that drop records, and their recent effect on each tenant.
    pub(super) fn drops(&self) -> (Vec<Arc<Rule>>, Vec<Drops>) {
        let rules = self.dropping();
        (rules, self.0.lock().drops.tenants())
    }

    /// Returns the rules that drop or sample records.
    pub(super) fn dropping(&self) -> Vec<Arc<Rule>> {
        self.current().iter().filter(|rule| is_dropping(rule)).cloned().collect()
    }

    /// Returns the rules of each table in the order of their names. Compiles new ones first, so no delivery passes a known
    /// rule.
    fn current(&self) -> Arc<[Arc<Rule>]> {
        let Compiled { policies, rules, drops } = &mut *self.0.lock();
        if policies.iter().any(|table| table.borrow().has_changed()) {
            let tables = Vec::from_iter(policies.iter_mut().map(|table| table.borrow_and_update().clone()));
            let compiled = tables.iter().flat_map(|table| in_order(table)).filter_map(|(key, text)| {
                let rule = &key[PREFIX.len()..];
                compile(rules, rule, text).inspect_err(|why| error!(rule, why, "rule ignored; upgrade this node")).ok()
            });
            let compiled: Arc<[Arc<Rule>]> = compiled.collect();
            let dropping = |rules: &[Arc<Rule>]| -> Vec<*const Rule> {
                rules.iter().filter(|rule| is_dropping(rule)).map(Arc::as_ptr).collect()
            };
            if dropping(&compiled) != dropping(rules) {
                *drops = RecentDrops::new();
            }
            *rules = compiled;
        }
        rules.clone()
    }
}

/// Returns the keys and the texts of the rules. The copy for the default tenant of a forwarder has the place of its original.
fn in_order(table: &PolicyTable) -> Vec<(&str, &str)> {
    let mut rules = Vec::from_iter(table.with_prefix(PREFIX));
    rules.sort_by_key(|(key, _)| key.strip_suffix(COPY_SUFFIX).filter(|it| table.get(it).is_some()).unwrap_or(key));
    rules
}

fn is_dropping(rule: &Rule) -> bool {
    rule.definition.action.drops()
}

fn compile(known: &[Arc<Rule>], name: &str, text: &str) -> Result<Arc<Rule>, String> {
    let definition = serde_json::from_str(text).map(Definition::expanded).map_err(|error| error.to_string())?;
    match known.iter().find(|rule| rule.name == name && rule.definition == definition) {
        Some(rule) => Ok(rule.clone()),
        None => Rule::new(name, definition).map(Arc::new),
    }
}

impl Edit for Filter<'_> {
    type Stream = StreamRules;

    fn stream(&self, labels: Labels) -> (Labels, StreamRules) {
        Filter::stream(self, &labels)
    }

    fn stream_as_sent(&self, labels: Labels, sent: &Labels) -> (Labels, StreamRules) {
        Filter::stream_as_sent(self, &labels, sent)
    }

    fn record<'r>(&mut self, stream: &StreamRules, content: Content<'r>) -> Option<Content<'r>> {
        Filter::record(self, stream, content)
    }
}

/// Turns labels into metadata. The keys are the labels as sent.
struct Moves(HashMap<Labels, Moved>);

impl Edit for Moves {
    type Stream = Vec<(String, String)>;

    fn stream(&self, labels: Labels) -> (Labels, Self::Stream) {
        let Some(Moved { labels, metadata, .. }) = self.0.get(&labels) else { return (labels, Vec::new()) };
        (moved::mark(labels, metadata.iter().map(|(name, _)| name.as_str())), metadata.clone())
    }

    fn record<'r>(&mut self, moved: &Self::Stream, mut content: Content<'r>) -> Option<Content<'r>> {
        for (name, value) in moved {
            let name = match metadata_pairs(&content.metadata).iter().find(|(other, _)| other == name) {
                None => name,
                Some((_, other)) if other == value => continue,
                Some(_) => &format!("{}{name}", moved::PREFIX),
            };
            put_metadata(content.metadata.to_mut(), name, value);
        }
        Some(content)
    }
}

/// Maximum ratio of a valid body to its records. Further bytes are padding, and count against the rate. A guess.
const OVERHEAD_MAX: usize = 32;
/// Maximum records of a rule in one deposit of a forwarder, so that no counter overflows.
const REPORTED_MAX: u64 = 1 << 32;
/// Maximum warnings in a response. Proxies limit the size of headers.
const WARNINGS_MAX: usize = 3;
