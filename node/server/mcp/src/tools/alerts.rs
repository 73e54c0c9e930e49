//! `alerts`: the present alerts, their rules, and their changes in a time range.

use logmesh_api::alerts::states::{AlertStatus, Event, GroupStatus, RULES_PATH, RuleStatus};
use logmesh_api::matching::MatchState;
use schemars::JsonSchema;
use serde::Deserialize;

use super::Tool;
use crate::answer::{Failure, List, ROWS_MAX};
use crate::call::{Call, Period};
use crate::text::{name, pairs, sentence};

/// Returns the alerts that fire or are pending now, the alerting rules with their queries, and the changes of alerts in
/// the time range.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
pub(super) struct Alerts {
    /// The name of one rule. Default: all.
    rule: String,
    #[serde(flatten)]
    period: Period,
}

impl Tool for Alerts {
    async fn run(self, call: &mut Call) -> Result<(), Failure> {
        call.during(&self.period)?;
        call.link("/alerts", &[("start", ""), ("end", "")]);
        // The node adds the alerts about the mesh only for admins.
        let parameters = [("type", "alert"), ("rule_name", &self.rule), ("mesh", "true")];
        let groups: Vec<GroupStatus> = call.read(RULES_PATH, &parameters, "/data/groups").await?;
        let parameters = [("rule", &*self.rule), ("mesh", "true"), ("limit", &(ROWS_MAX + 1).to_string())];
        let events: Vec<Event> = call.read("/logmesh/v1/alerts/history", &parameters, "/events").await?;
        let mut rules = Vec::from_iter(groups.iter().flat_map(|group| &group.rules));
        rules.sort_by_key(|rule| (rule.health == "ok", alerts_of(rule).is_empty(), unmatched(rule).is_none()));
        if rules.iter().any(|rule| rule.health != "ok") {
            call.lacks("some rules have failed or were not evaluated yet, so their alerts are not known");
        }
        let mut alerts = Vec::from_iter(rules.iter().flat_map(|rule| alerts_of(rule)));
        alerts.sort_by_key(|alert| alert.state != "firing");
        let firing = alerts.iter().filter(|alert| alert.state == "firing").count();
        call.fact(
            "now",
            format!("{firing} firing and {} pending alerts of {} rules", alerts.len() - firing, rules.len()),
        );
        if rules.is_empty() {
            let reason = if self.rule.is_empty() { "" } else { " with this name" };
            call.fact("empty because", format!("the token sees no alerting rule{reason}"));
        }
        call.list(List::new("alerts", alerts.into_iter().map(show_alert)));
        call.list(List::new("rules", rules.into_iter().map(show_rule)));
        let total = (events.len() <= ROWS_MAX).then_some(events.len() as u64);
        call.list(List::new("changes in the range, newest first", events.iter().map(show_event)).of(total));
        Ok(())
    }
}

fn alerts_of(rule: &RuleStatus) -> &[AlertStatus] {
    rule.alerting.as_ref().map_or(&[], |alerting| &alerting.alerts)
}

/// Returns the part of a rule's query that has matched nothing lately.
fn unmatched(rule: &RuleStatus) -> Option<&str> {
    rule.matching.as_ref().filter(|it| it.state == MatchState::Unmatched).map(|it| it.message.as_str())
}

fn show_alert(AlertStatus { labels, annotations, state, active_at, value, silenced: _ }: &AlertStatus) -> String {
    let [state, since, value] = [state, active_at, value].map(|text| name(text));
    format!("{state} since {since}, value {value}, labels {}, annotations {}", pairs(labels), pairs(annotations))
}

fn show_rule(rule: &RuleStatus) -> String {
    let state = match rule.health.as_str() {
        "ok" => match unmatched(rule) {
            Some(why) => format!("{} alerts, but it matches nothing: {}", alerts_of(rule).len(), sentence(why)),
            None => format!("{} alerts", alerts_of(rule).len()),
        },
        "err" => format!("failed with {}", sentence(&rule.last_error)),
        _ => "not evaluated yet".to_owned(),
    };
    let is_told = rule.health == "ok" && unmatched(rule).is_some();
    let doubt = rule.matching.as_ref().filter(|matching| !is_told && !matching.message.is_empty());
    let doubt = doubt.map_or(String::new(), |matching| format!(", but {}", sentence(&matching.message)));
    format!("{}: {state}{doubt}, query {}", name(&rule.name), sentence(&rule.query))
}

fn show_event(event: &Event) -> String {
    let is_gap = matches!(event.state.as_str(), "omitted" | "skipped");
    let details = pairs(if is_gap { &event.annotations } else { &event.labels });
    format!("{} {} {} {details}", name(&event.time), name(&event.rule), name(&event.state))
}
