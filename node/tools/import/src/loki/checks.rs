//! Finds out, before entries are pushed, whether the mesh would reject, change or soon delete them.

use std::collections::BTreeMap;
use std::time::Duration;

use logmesh_api::limits::{self, Limits};
use logmesh_api::retention::{CLASSES_PATH, Retention, RetentionClass};
use logmesh_api::rules::{self, ListedRule};
use logmesh_client::Failure;
use logmesh_client::client::Client;
use logmesh_client::output::{printable, warn};
use logmesh_client::time::{now, parse_time};
use logmesh_logql::{LogExpr, MatchOp, parse_selector};
use logmesh_settings::config::{parse_duration, parse_size, show_duration};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::page::Entry;
use super::reader::{DAY, Reader, SECOND, Span, show_time};
use super::state::Progress;

/// The target of an import, and what it does with the entries of the tenant.
pub(super) struct Mesh {
    client: Client,
    /// The header that names the tenant.
    header: Option<String>,
    tenant: String,
    /// The longest retention of the tenant, which readers can see.
    longest: Option<Duration>,
    /// The limits of the tenant by name. Only admins see all, and the following.
    limits: BTreeMap<String, String>,
    retention: Retention,
    rules: Vec<ListedRule>,
}

/// A reason why entries before a time are lost.
struct Age {
    oldest: i64,
    cause: String,
    remedy: String,
}

impl Mesh {
    /// Reads what the token may see.
    pub(super) fn ask(client: &Client, tenant: Option<&str>) -> Result<Self, Failure> {
        if client.get("/logmesh/v1/members", &[], &[])?.status == 404 {
            return Err(Failure::Usage(format!("{} is not a Logmesh node; name one with --node", client.base())));
        }
        let (header, headers) =
            (tenant.map(str::to_owned), Vec::from_iter(tenant.map(|tenant| ("x-scope-orgid", tenant))));
        // The final count needs the same right.
        let public: Value =
            client.get("/loki/api/v1/drilldown-limits", &[], &headers)?.accepted(client)?.json(client)?;
        let longest = public["limits"]["retention_period"].as_str().and_then(|text| parse_duration(text).ok());
        let tenant = tenant.unwrap_or("default").to_owned();
        let mut limits = BTreeMap::from([(LINE_BYTES.into(), public["limits"]["max_line_size"].to_string())]);
        let (Some(all), Some(retention), Some(rules)) = (
            as_admin::<Limits>(client, limits::PATH, &[("tenant", &tenant)])?,
            as_admin(client, CLASSES_PATH, &[])?,
            as_admin(client, rules::PATH, &[])?,
        ) else {
            warn("without the right admin, rules and limits cannot be checked in advance, and redactions go unnoticed");
            let (retention, rules) = Default::default();
            return Ok(Self { client: client.clone(), header, tenant, longest, limits, retention, rules });
        };
        limits.extend(all.limits.into_iter().map(|limit| (limit.name, limit.value)));
        Ok(Self { client: client.clone(), header, tenant, longest, limits, retention, rules })
    }

    pub(super) fn client(&self) -> &Client {
        &self.client
    }

    pub(super) fn headers(&self) -> Vec<(&str, &str)> {
        Vec::from_iter(self.header.as_deref().map(|tenant| ("x-scope-orgid", tenant)))
    }

    /// Returns the reasons why the rest of an import would not be exact, each with its remedy.
    pub(super) fn problems(
        &self,
        source: &mut Reader,
        progress: &Progress,
        query: Option<&LogExpr>,
    ) -> Result<Vec<String>, Failure> {
        let (rest, mut problems) = (Span { start: progress.done_before(), ..progress.range }, Vec::new());
        if rest.start >= rest.end {
            return Ok(problems);
        }
        for age in self.ages(query, rest.start) {
            let before = Span { end: rest.end.min(age.oldest + MARGIN), ..rest };
            if let Some(first) = first_entry(source, &progress.queries, before)? {
                let (Age { cause, remedy, .. }, later) = (&age, show_time((age.oldest + 2 * MARGIN) / SECOND * SECOND));
                problems.push(format!(
                    "Loki has an entry of {}, but {cause}, so the mesh would reject or soon delete it. {remedy}, or copy --from {later}",
                    show_time(first)
                ));
            }
        }
        let lookback = source.limits()["max_query_lookback"].as_str().and_then(|text| parse_duration(text).ok());
        if let Some(lookback) = lookback.filter(|lookback| !lookback.is_zero() && ago(*lookback) > rest.start) {
            let lookback = show_duration(lookback);
            problems.push(format!(
                "Loki hides entries older than {lookback}. Raise its max_query_lookback, or copy a shorter range"
            ));
        }
        problems.extend(self.rules.iter().filter_map(|rule| self.effect_of(rule, query)));
        if let Some(values) = self.limits.get("limits.label_values_max").filter(|values| *values != "none") {
            let remedy = self.raise("limits.label_values_max", "none");
            problems.push(format!("labels with more than {values} values would become metadata. {remedy}"));
        }
        Ok(problems.iter().map(|problem| printable(problem)).collect())
    }

    /// Fails if the node would cut an entry, or move its labels. Once stored, such an entry would stay next to the exact one.
    pub(super) fn check_fit(&self, entry: &Entry) -> Result<(), String> {
        let metadata_bytes = entry.sent_metadata().map(|(name, value)| name.len() + value.len()).sum();
        for (name, size) in [
            (LINE_BYTES, entry.line.len()),
            ("limits.label_names_max", entry.labels.len()),
            ("limits.label_name_bytes_max", entry.labels.keys().map(String::len).max().unwrap_or(0)),
            ("limits.label_value_bytes_max", entry.labels.values().map(String::len).max().unwrap_or(0)),
            ("limits.metadata_entries_max", entry.metadata.len()),
            ("limits.metadata_bytes_max", metadata_bytes),
        ] {
            if let Some(limit) =
                self.limits.get(name).filter(|limit| parse_size(limit).is_ok_and(|limit| size as u64 > limit))
            {
                let (time, remedy) = (show_time(entry.nanos), self.raise(name, &size.next_power_of_two().to_string()));
                return Err(format!("an entry of {time} needs {size}, but {name} is {limit}. {remedy}"));
            }
        }
        Ok(())
    }

    /// Returns the limits for the age of entries that apply to all streams of the query.
    fn ages(&self, query: Option<&LogExpr>, start: i64) -> Vec<Age> {
        let needed = format!("{}d", (now().as_nanos() - start) / DAY + 30);
        let past = self.limits.get("limits.past_max").and_then(|text| Some((text, parse_duration(text).ok()?)));
        let mut ages = Vec::from_iter(past.map(|(text, past)| {
            let (cause, remedy) = (format!("limits.past_max is {text}"), self.raise("limits.past_max", &needed));
            Age { oldest: ago(past), cause, remedy }
        }));
        let remedy = format!(
            "Keep the tenant's logs longer with `logmesh retention set imported --keep {needed}` and `logmesh retention assign \
             imported --tenant {}`",
            self.tenant
        );
        let assigned = || self.retention.assignments.iter().filter(|assignment| assignment.tenant == self.tenant);
        let class = |name: &str| self.retention.classes.iter().find(|class| class.name == name);
        let base = assigned()
            .find(|assignment| assignment.selector.is_none())
            .map_or("default", |assignment| &assignment.class);
        // A selector wins against the whole tenant, and a longer retention against a shorter one.
        let selected = assigned().filter_map(|one| Some((decide(one.selector.as_deref()?, query), class(&one.class)?)));
        let (certain, possible): (Vec<_>, Vec<_>) =
            selected.filter(|(decision, _)| *decision != Some(false)).partition(|(decision, _)| decision.is_some());
        let best = certain.iter().map(|(_, class)| *class).min_by_key(|class| age_of(class).0).or(class(base));
        let classes = Vec::from_iter(best.into_iter().chain(possible.iter().map(|(_, class)| *class)));
        for class in &classes {
            if let (Some(budget), None) = (&class.budget, &class.archive) {
                warn(&format!("the class {} deletes its oldest hours beyond {budget}, also imported ones", class.name));
            }
        }
        // If streams differ in their classes, the push of a rejected entry stops the import.
        let fallback =
            self.longest.map(|longest| (ago(longest), format!("the retention is {}", show_duration(longest))));
        let longest = classes.into_iter().map(age_of).min().or(fallback);
        ages.extend(longest.map(|(oldest, cause)| Age { oldest, cause, remedy }));
        ages
    }

    /// Describes a rule that may apply to the entries.
    fn effect_of(&self, ListedRule { name, rule, .. }: &ListedRule, query: Option<&LogExpr>) -> Option<String> {
        let applies = rule["tenant"].as_str().is_none_or(|tenant| tenant == self.tenant)
            && rule["selector"].as_str().is_none_or(|selector| decide(selector, query) != Some(false));
        let verb = if rule["action"] == "redact" { "changes" } else { "drops" };
        applies.then(|| format!("the rule {name} {verb} the entries that it matches. If that is not wanted, `logmesh rules remove {name}`"))
    }

    fn raise(&self, limit: &str, value: &str) -> String {
        format!("Raise that with `logmesh limits set {limit} {value} --tenant {}`", self.tenant)
    }
}

/// Reads a route for admins. Returns `None` if the token lacks the right.
fn as_admin<T: DeserializeOwned>(
    client: &Client,
    path: &str,
    parameters: &[(&str, &str)],
) -> Result<Option<T>, Failure> {
    let answer = client.get(path, parameters, &[])?;
    if answer.status == 403 { Ok(None) } else { Ok(Some(answer.accepted(client)?.json(client)?)) }
}

/// Returns the earliest time that a class keeps on the nodes or in the archive, and why. A shorter term counts
/// before it applies.
fn age_of(class: &RetentionClass) -> (i64, String) {
    let (keep, archive) = class.pending.as_ref().map_or((&class.keep, &class.archive), |new| (&new.keep, &new.archive));
    let keep = archive.iter().chain([keep]).min_by_key(|term| parse_duration(term).map_or(0, ago)).unwrap_or(keep);
    let kept =
        (parse_duration(keep).map_or(0, ago), format!("the retention class {} keeps logs for {keep}", class.name));
    let evicted = class.evicted_before.as_deref().and_then(|time| parse_time(time).ok());
    kept.max((evicted.unwrap_or(-1), format!("the class {} has used up its disk budget", class.name)))
}

/// Returns whether a selector matches all streams of the query, or none. Returns `None` if that depends on the stream.
fn decide(selector: &str, query: Option<&LogExpr>) -> Option<bool> {
    let equal =
        || query.into_iter().flat_map(|query| &query.selector.matchers).filter(|matcher| matcher.op == MatchOp::Equal);
    parse_selector(selector)
        .ok()?
        .decide(|name| equal().find(|matcher| matcher.name == name).map(|matcher| matcher.value.as_str()))
}

/// Returns the time of an early entry in a range.
fn first_entry(source: &mut Reader, queries: &[String], range: Span) -> Result<Option<i64>, Failure> {
    for query in queries {
        let mut rest = range;
        while rest.start < rest.end {
            let (page, span) = source.page(query, rest)?;
            if let Some(first) = page.entries.iter().map(|entry| entry.nanos).min() {
                return Ok(Some(first));
            }
            rest.start = span.end;
        }
    }
    Ok(None)
}

/// Returns the time that lies this long before now, but not before 1970.
fn ago(duration: Duration) -> i64 {
    now().as_nanos().saturating_sub(i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX)).max(0)
}

const LINE_BYTES: &str = "limits.line_bytes_max";
/// Entries that expire within this time count as lost, because the import takes time, too.
const MARGIN: i64 = 1800 * SECOND;
