//! Comparisons for drift, on lines like those of a model server.

use super::*;

/// Returns a prediction with ids, times, and features of many scales. `edit` may replace the JSON of its features.
fn prediction(random: &mut Random, is_selected: bool, edit: impl Fn(&mut Random, &str) -> Option<String>) -> String {
    let (day, pod) = if is_selected { (27, "b") } else { (20, "a") };
    let country = ["de", "fr", "us", "us", "us", "us", "us", "us", "us", "us"][random.below(10) as usize];
    let usual = [
        ("age", (18 + random.below(60)).to_string()),
        ("tiny", format!("{}e-{}", 1 + random.below(999), 9 + random.below(20))),
        ("income", if random.below(20) == 0 { "NaN".to_owned() } else { format!("{}.5", random.skewed(9_000_000)) }),
        ("plan", format!("\"p{}\"", random.below(4))),
        ("extra", "null".to_owned()),
    ];
    let features =
        usual.map(|(name, json)| format!(r#""{name}":{}"#, edit(random, &format!("{name} {country}")).unwrap_or(json)));
    format!(
        r#"{{"requestId":{},"session":"{:032x}","trained":"2026-12-{day}T00:00:00Z","at":{},"k8s.pod.name":"{pod}","f":{{{}}},"country":"{country}"}}"#,
        day * 1_000_000 + random.below(100_000),
        day * 100 + random.below(30),
        1_790_000_000_000 + day * 86_400_000 + random.below(99_999),
        features.join(","),
    )
}

fn options(each: Option<&str>) -> DriftOptions {
    DriftOptions { threshold: THRESHOLD, choice: Choice::default(), each: each.map(str::to_owned) }
}

/// Compares predictions in whose selection `edit` changes the features that begin with `changed`.
fn drift(sizes: [i64; 2], each: Option<&str>, changed: &str, edit: fn(&mut Random) -> Option<String>) -> Drift {
    let line = |random: &mut Random, is_selected| {
        prediction(random, is_selected, |random, name| {
            (is_selected && name.starts_with(changed)).then(|| edit(random))?
        })
    };
    Drift::new(&merged(ALL, &[records(7, sizes, line)]), None, &options(each))
}

fn changes(findings: &[Finding]) -> String {
    let all = findings.iter().map(|finding| format!("{}:{:?}", finding.field, finding.change.unwrap()));
    Vec::from_iter(all.collect::<BTreeSet<_>>()).join(" ")
}

#[test]
fn each_kind_of_change_is_named_and_nothing_else() {
    let check = |changed, edit, expected: &str| {
        let drift = drift([900, 900], None, changed, edit);
        assert_eq!(changes(&drift.report.findings), expected);
        assert_eq!(drift.check, if expected.is_empty() { Check::Pass } else { Check::Fail });
        drift
    };
    let left_out = Vec::from_iter(check("age", |_| None, "").left_out);
    assert_eq!(left_out, ["app", "at", "k8s_pod_name", "requestId", "session", "trained"]);
    check("age", |random| Some((18 + random.skewed(60)).to_string()), "f_age:Shift");
    check("age", |random| Some((12 * (18 + random.below(60))).to_string()), "f_age:OutOfRange f_age:Shift");
    check("age", |random| Some(format!("\"{} years\"", random.below(3))), "f_age:ChangedType");
    check("age", |random| Some(format!("\"{}ms\"", random.below(30))), "f_age:ChangedType");
    check("age", |_| Some("null".to_owned()), "f_age:MissingField");
    check("tiny", |_| Some("1e-10".to_owned()), "f_tiny:Shift");
    check("income", |random| (random.below(3) == 0).then(|| "NaN".to_owned()), "f_income:MoreMissing");
    let rare = check("plan", |random| (random.below(55) == 0).then(|| "\"trial\"".to_owned()), "");
    assert_eq!((changes(&rare.minor), rare.minor.len()), ("f_plan:NewValue".to_owned(), 1));
    check("extra", |_| Some("1".to_owned()), "f_extra:NewField");
    check("plan", |random| (random.below(10) == 0).then(|| "\"trial\"".to_owned()), "f_plan:NewValue");
    check("plan", |random| Some(format!("\"p{}\"", random.below(3))), "f_plan:VanishedValue");
    check("plan", |random| (random.below(4) == 0).then(|| format!("\"x{}\"", random.below(9_999))), "f_plan:NewValue");
}

#[test]
fn a_field_is_either_compared_or_named() {
    let compare = |fields, line: fn(u64) -> String| {
        let line = |random: &mut Random, is_selected| line(random.below(800) + 800 * u64::from(is_selected));
        let options = DriftOptions { choice: Choice::new(fields, ""), ..options(None) };
        let drift = Drift::new(&merged(ALL, &[records(7, [400, 400], line)]), None, &options);
        (drift.check, drift.left_out.contains("x"))
    };
    assert_eq!(compare("", |number| format!("x={number}.5%")), (Check::Fail, false));
    assert_eq!(compare("", |number| format!("x=${number}.50")), (Check::Fail, false));
    assert_eq!(
        compare("", |number| format!("x=${},{:03}.50", 1 + number / 1_000, number % 1_000)),
        (Check::Fail, false)
    );
    assert_eq!(compare("", |number| format!("x=-${number}")), (Check::Fail, false));
    assert_eq!(compare("", |number| format!("x={number},50€")), (Check::Fail, false));
    assert_eq!(compare("time", |number| format!("time={number}")), (Check::Fail, false));
    assert_eq!(compare("", |number| format!("time={} y=1", 1_790_000_000 + number)), (Check::Pass, false));
    assert_eq!(compare("", |number| format!("x=sku{number} y=1")), (Check::Pass, true));
    assert_eq!(compare("x,y", |number| format!("x=sku{number} y=1")), (Check::NotEnoughData, true));
}

#[test]
fn a_change_in_a_small_group_is_found_only_by_groups() {
    let older = |random: &mut Random| Some((48 + random.below(30)).to_string());
    assert_eq!(drift([1_000, 1_000], None, "age de", older).check, Check::Pass);
    let drift = drift([1_000, 1_000], Some("country"), "age de", older);
    assert_eq!((drift.check, &*drift.reason), (Check::Fail, r#"differences in f_age for country="de""#));
    let groups: Vec<_> = drift.groups.iter().map(|group| (&*group.value, group.check)).collect();
    assert_eq!(groups, [("de", Check::Fail), ("us", Check::Pass), ("fr", Check::NotEnoughData)]);
}

#[test]
fn too_few_lines_and_empty_comparisons_do_not_pass() {
    for sizes in [[0, 0], [9, 900], [100, 900], [900, 100]] {
        assert_eq!(drift(sizes, None, "age", |_| None).check, Check::NotEnoughData, "{sizes:?}");
    }
    assert_eq!(drift([30, 900], None, "age", |_| Some("0".to_owned())).check, Check::Fail);
    assert_eq!(drift([400, 400], Some("misspelt"), "age", |_| None).check, Check::NotEnoughData);
    let samples = merged(ALL, &[records(0, [400, 400], |random, _| request(random))]);
    let misspelt = DriftOptions { choice: Choice::new("tok", ""), ..options(None) };
    assert_eq!(Drift::new(&samples, None, &misspelt).check, Check::NotEnoughData);
}

#[test]
fn equal_populations_rarely_fail_however_many_groups_they_have() {
    let mut alarms = 0;
    for sizes in [[12, 12], [15, 400], [400, 15], [250, 250]] {
        let samples = |seed| merged(ALL, &[records(seed, sizes, |random, _| request(random))]);
        alarms += (0..50)
            .filter(|seed| Drift::new(&samples(*seed), None, &options(Some("route"))).check == Check::Fail)
            .count();
    }
    println!("{alarms} false alarms in 200 comparisons");
    assert!(alarms <= 2, "{alarms}");
}

#[test]
fn a_saved_file_matches_logs_in_other_notations_also_when_concealed() {
    let row = |at| {
        format!(
            r#"{{"user_id":{at},"rate":"0.{}","paid":"True","stars":"{}.0","plan":"plan{}"}}"#,
            at % 3,
            at % 5,
            at % 2
        )
    };
    let file = Vec::from_iter((0..600).map(row)).join("\n");
    let (mut profile, _) = Profile::of_file(file.as_bytes(), "", Choice::default(), Some("plan".into())).unwrap();
    let compare = |profile: &Profile, plans| {
        let line = |random: &mut Random, _| {
            let rate = f64::from(random.below(3) as f32 / 10.0);
            format!("msg=hi rate={rate} paid=true stars={} plan=plan{}", random.below(5), random.below(plans))
        };
        let saved = serde_json::from_str(&serde_json::to_string(profile).unwrap()).unwrap();
        let drift = Drift::new(&merged(ALL, &[records(0, [600, 0], line)]), Some(saved), &options(Some("plan")));
        (drift.check, serde_json::to_string(&drift.report.findings).unwrap().contains("plan1"))
    };
    assert_eq!([compare(&profile, 2), compare(&profile, 1)], [(Check::Pass, false), (Check::Fail, true)]);
    profile.conceal();
    assert!(!serde_json::to_string(&profile).unwrap().contains("plan1"));
    assert_eq!([compare(&profile, 2), compare(&profile, 1)], [(Check::Pass, false), (Check::Fail, false)]);
}

#[test]
fn serial_dates_of_a_file_are_left_out_or_named_and_amounts_are_compared() {
    type Values = fn(u64) -> String;
    let compare = |name: &str, saved: Values, logged: Values| {
        let file =
            Vec::from_iter((0..600).map(|at| format!(r#"{{"n":{},"{name}":"{}"}}"#, at % 3, saved(at * 7 % 300))));
        let (profile, _) = Profile::of_file(file.join("\n").as_bytes(), "", Choice::default(), None).unwrap();
        let line = |random: &mut Random, _| format!("n={} {name}={}", random.below(3), logged(random.below(300)));
        let drift = Drift::new(&merged(ALL, &[records(0, [600, 0], line)]), Some(profile), &options(None));
        (drift.check, drift.left_out.contains(name), drift.reason.contains("serial dates"))
    };
    let (left_out, named, differs) =
        ((Check::Pass, true, false), (Check::Fail, false, true), (Check::Fail, false, false));
    let (days, dates): (Values, Values) = (|at| (46_000 + at).to_string(), |at| format!("2026-12-{:02}", 1 + at % 28));
    for saved in [days, |at| format!("{}.5", 46_000 + at), |at| (46_327 + at % 3).to_string()] {
        assert_eq!(compare("Stichtag", saved, dates), left_out);
        assert_eq!(compare("Stichtag", saved, |at| (1_790_000_000 + at).to_string()), left_out);
        assert_eq!(compare("Stichtag", saved, |at| (46_400 + at).to_string()), named);
        assert_eq!(compare("Stichtag", saved, |_| String::new()), named);
        assert_eq!(compare("signup_day", saved, |_| String::new()), left_out);
    }
    assert_eq!(compare("born", |at| (18_000 + 60 * at).to_string(), dates), named);
    assert_eq!(compare("left", |at| (at % 2 * (46_000 + at)).to_string(), dates), named);
    assert_eq!(compare("age", |at| at.to_string(), dates), differs);
    assert_eq!(compare("price", days, days), (Check::Pass, false, false));
    for name in ["salary", "steps_per_day", "rowsUpdated", "sales_to_date"] {
        assert_eq!(
            compare(name, |at| (30_000 + 90 * at).to_string(), |at| (50_000 + at).to_string()),
            differs,
            "{name}"
        );
    }
}
