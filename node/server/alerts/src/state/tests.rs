//! Tests the steps of alerts. A timeline has one letter for each minute.

use logmesh_protocol::id::NodeId;
use logmesh_protocol::query::{MissingFrom, Reason};

use super::*;
use crate::alert::Observed;
use crate::rule::Group;

const COUNT: &str = "sum(count_over_time({a=`b`}[1m]))";

fn rule(expr: &str, fields: &str) -> Rule {
    Group::parse(format!("{{name: g, rules: [{{alert: A, expr: '{expr}', {fields}}}]}}").as_bytes())
        .unwrap()
        .rules
        .remove(0)
}

fn series(labels: &[(&str, &str)], value: f64) -> Observed {
    let labels = labels.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect();
    Observed { labels, value, annotations: Pairs::new() }
}

fn minute(at: usize) -> Timestamp {
    Timestamp::from_nanos(at as i64 * 60_000_000_000)
}

/// Takes a step with a limit of two alerts, in which gaps delay for three minutes.
fn step(
    state: &mut RuleState,
    rule: &Rule,
    at: usize,
    series: Vec<Observed>,
    is_complete: bool,
) -> Result<(), StepError> {
    let (node, mut completeness) = (NodeId::from_bytes([0; 32]), Completeness::default());
    if !is_complete {
        completeness.note(MissingFrom { node, reason: Reason::Silent, included_until: None, at_least_batches: 0 });
    }
    completeness.names = [(node, "web-3".to_owned())].into();
    let (answers, usage) = (&Answers::default(), &Usage::default());
    let context =
        Context { at: minute(at), limit: 2, gap_max: Duration::from_mins(3), external_url: "", answers, usage };
    state.step(rule, &rule.observation_of(series, completeness), &context).map(drop)
}

/// `X` is a series and `_` none. `x` and `.` are the same in incomplete answers. Returns the first letters of the
/// phases, as capitals if the alert has the annotation.
fn run(state: &mut RuleState, rule: &Rule, from: usize, answers: &str) -> String {
    let phase = |(at, answer): (usize, char)| {
        let series = Vec::from_iter("Xx".contains(answer).then(|| series(&[], f64::NAN)));
        step(state, rule, from + at, series, "X_".contains(answer)).unwrap();
        *state = serde_json::from_str(&serde_json::to_string(state).unwrap()).unwrap();
        let Some(alert) = state.alerts().next() else { return '_' };
        let letter = alert.fired_at.map_or('p', |_| alert.resolved_at.map_or('f', |_| 'r'));
        let is_named = alert.annotations.get(INCOMPLETE).is_some_and(|text| text.contains("node web-3 ("));
        if is_named { letter.to_ascii_uppercase() } else { letter }
    };
    answers.chars().enumerate().map(phase).collect()
}

#[test]
fn incomplete_answers_delay_only_what_missing_records_could_explain() {
    let (many, few, none) = (&format!("{COUNT} > 5"), &format!("{COUNT} < 5"), "absent_over_time({a=`b`}[1m])");
    for (expr, fields, answers, expected) in [
        (&**many, "for: 2m", "XX_XXX_X", "pp_ppfrp"),
        (many, "keep_firing_for: 2m", "X__X___", "ffffffr"),
        (many, "", "X_________________", "frrrrrrrrrrrrrrrr_"),
        (many, "", "xX", "Ff"),
        (many, "", "X....", "fFFFR"),
        (many, "", "X..x....", "fFFFFFFR"),
        (many, "", "X._", "fFr"),
        (many, "keep_firing_for: 1m", "X.....", "fFFFFR"),
        (many, "for: 2m", "X..X", "pPPf"),
        (many, "for: 2m", "...x.xxx", "___P_PPF"),
        (few, "", "xxxxx.", "PPPFFF"),
        (few, "", "xX", "Pf"),
        (few, "for: 5m", "xxxxxx", "PPPPPF"),
        (none, "", "xx.xxxx.", "PP_PPPFR"),
    ] {
        assert_eq!(
            run(&mut RuleState::default(), &rule(expr, fields), 0, answers),
            expected,
            "{expr} {fields} {answers}"
        );
    }
}

#[test]
fn equal_labels_keep_the_alerts_and_the_limit_clears_them() {
    let (rule, state) = (&rule(COUNT, "labels: {host: ''}"), &mut RuleState::default());
    step(state, rule, 0, vec![series(&[("host", "a")], 1.0)], true).unwrap();
    let twins = step(state, rule, 1, vec![series(&[("host", "a")], 1.0), series(&[("host", "b")], 1.0)], true);
    assert_eq!((twins, state.to_send().len()), (Err(StepError::Duplicate(r#"{alertname="A"}"#.to_owned())), 1));
    let three = step(state, rule, 2, ["a", "b", "c"].map(|app| series(&[("app", app)], 1.0)).into(), true);
    assert_eq!((three, state.alerts().count()), (Err(StepError::Limit { limit: 2, count: 3 }), 0));
}

#[test]
fn the_value_of_a_label_is_never_a_template() {
    let rule =
        rule(COUNT, "labels: {copy: '{{ $labels.user }}'}, annotations: {text: '{{ .Labels.user }}{{ $labels.no }}'}");
    let (state, text) = (&mut RuleState::default(), "{{ $value }} {{");
    step(state, &rule, 0, vec![series(&[("user", text)], 1.0)], true).unwrap();
    let alert = &state.to_send()[0];
    assert_eq!([&alert.labels["user"], &alert.labels["copy"], &alert.annotations["text"]], [text; 3]);
}

#[test]
fn the_two_sides_of_a_partition_merge() {
    let rule = &rule(COUNT, "for: 2m");
    for (own, rival, is_recent, then, expected) in [
        ("___", "XXX", true, "X_", "fr"),
        ("___", "XXX", false, "_", "r"),
        ("___", "_XX", true, "X", "f"),
        ("___", "_XX", false, "X", "p"),
        ("__X", "_XX", true, "X", "f"),
        ("XXX", "___", true, "X", "f"),
    ] {
        let [mut state, mut other] = [(); 2].map(|()| RuleState::default());
        run(&mut state, rule, 0, own);
        run(&mut other, rule, 0, rival);
        state.absorb(other, is_recent);
        assert_eq!(run(&mut state, rule, 3, then), expected, "{own} {rival} {is_recent}");
    }
    let mut ahead = RuleState::default();
    run(&mut ahead, rule, 1000, "X");
    ahead.clamp(minute(0));
    assert_eq!(run(&mut ahead, rule, 0, "XXX"), "ppf", "a clock that was ahead does not delay an alert");
}
