//! Names that users type, and the fields of files.

use super::*;

fn line(random: &mut Random) -> String {
    let (age, city) = (18 + random.below(60), ["Köln", "Bonn"][random.below(2) as usize]);
    format!(r#"{{"f":{{"age":{age},"city":"{city}","1st":1,"void":NaN}},"took":{},"pod":"a"}}"#, random.below(99))
}

fn logs() -> Samples {
    merged(ALL, &[records(0, [600, 600], |random, _| line(random))])
}

fn options(fields: &str, ignored: &str, each: &str) -> DriftOptions {
    let each = Some(each.to_owned()).filter(|each| !each.is_empty());
    DriftOptions { threshold: THRESHOLD, choice: Choice::new(fields, ignored), each }
}

fn save(file: &str, prefix: &str, options: DriftOptions) -> Result<(Profile, Vec<Outline>), String> {
    Profile::of_file(file.as_bytes(), prefix, options.choice, options.each)
}

/// Returns the rows of a file from macOS, with decomposed letters.
fn training() -> String {
    let city = |at: usize| ["Ko\u{308}ln", "Bonn"][at / 60 % 2];
    let row = |at| format!(r#"{{"age":{},"city":"{}","1st":1,"clicked":0,"notes":null}}"#, 18 + at * 7 % 60, city(at));
    Vec::from_iter((0..600).map(row)).join("\n")
}

#[test]
fn a_name_that_selects_nothing_is_reported_and_does_not_pass() {
    let logs = logs();
    for (options, reason) in [
        (options("f.age, took,f.c*", "pod,time", "f_city"), "no field differs"),
        (options("took,f_aeg", "", ""), "--fields: no line has a value for the field f_aeg; did you mean f_age?"),
        (options("took,age", "", ""), "did you mean f_age?"),
        (options("took,F_*", "", ""), "did you mean f_1st?"),
        (options("took,unrelated", "", ""), "unrelated; check its name"),
        (options("", "tok", ""), "--ignore: no line has a value for the field tok; did you mean took?"),
        (options("", "", "f_cty"), "--each: no line has a value for the field f_cty; did you mean f_city?"),
        (options("took,f_void", "", ""), "its value is always missing"),
        (options("took,f_age", "f_*", ""), "f_age is not compared, because it is ignored"),
        (options("took,time", "", ""), "time counts as the time of a line"),
    ] {
        let drift = Drift::new(&logs, None, &options);
        assert!(drift.reason.contains(reason), "{}", drift.reason);
        assert_eq!(drift.check == Check::Pass, reason == "no field differs");
    }
    let report = Report::new(&logs, THRESHOLD, &Choice::new("", "f.age,tok"));
    assert_eq!(Vec::from_iter(report.unmatched.iter().map(|it| it.nearest.as_deref())), [Some("took")]);
}

#[test]
fn lines_with_fields_that_are_not_read_do_not_pass() {
    let wide = Vec::from_iter((0..4_200).map(|at| format!("c{at}=1"))).join(" ");
    let samples = merged(ALL, &[records(0, [20, 20], |_, _| wide.clone())]);
    assert!(Drift::new(&samples, None, &options("c*", "", "")).reason.contains("only the first 4096"));
    assert!(Drift::new(&samples, None, &options("c1", "", "")).report.unmatched.is_empty());
}

#[test]
fn lines_with_keys_that_share_a_name_do_not_pass() {
    let (both, apart) = (r#"{"城市":"a","状态":"b","n":1}"#, r#"{"城市":"a","版本号":"b"}"#);
    for (line, stages, ignored, reason) in [
        (both, "", "", "several keys have the name __"),
        (both, "| json", "", "several keys have the name __"),
        (both, "", "__", "no field differs"),
        (both, r#"| json state=`["状态"]`"#, "", "no field differs"),
        (apart, "", "", "no field differs"),
        (r#"{"user.tier":"a","user_tier":"b"}"#, "", "", "several keys have the name user_tier"),
        (r#"{"user.tier":"a","user":{"tier":"b"}}"#, "| json", "", "several keys have the name user_tier"),
        ("user-tier=a user_tier=b", "", "", "several keys have the name user_tier"),
        (r#"{"log":"a.b=1 a_b=2"}"#, "| json | line_format `{{.log}}` | logfmt", "", "several keys have the name a_b"),
        (r#"{"user.tier":"a","user_tier":"a","n":1,"n":2}"#, "", "", "no field differs"),
    ] {
        let samples = merged(&format!("{ALL} {stages}"), &[records(0, [400, 400], |_, _| line.to_owned())]);
        let drift = Drift::new(&samples, None, &options("", ignored, ""));
        assert!(drift.reason.contains(reason), "{line} {stages}: {}", drift.reason);
        assert_eq!(drift.check == Check::Pass, reason == "no field differs");
    }
}

#[test]
fn a_saved_baseline_keeps_the_names_of_its_keys() {
    let logs = |choice: &Choice| {
        let query = choice.extracting(LineSet {
            query: ALL.to_owned(),
            range: TimeRange { start: Timestamp::MIN, end: Timestamp::MAX },
        });
        merged(&query.query, &[records(0, [400, 400], |_, _| r#"{"状态":"a","n":1}"#.to_owned())])
    };
    for (saved_with, compared_with, name) in
        [("", "状态", "__"), ("状态", "", "u72b6_u6001"), ("状态", "状态", "u72b6_u6001")]
    {
        let choice = Choice::new(saved_with, "");
        let (profile, _) = Profile::of_selection(&logs(&choice), choice, None).unwrap();
        let profile: Profile = serde_json::from_value(serde_json::to_value(profile).unwrap()).unwrap();
        let options = options(compared_with, "", "").for_saved(&profile).unwrap();
        assert!(profile.names().contains(name), "{name}");
        assert_eq!(Drift::new(&logs(&options.choice), Some(profile), &options).reason, "no field differs");
    }
    let (file, _) = save(&"{\"状态\":\"a\",\"n\":1}\n".repeat(400), "", options("状态", "", "")).unwrap();
    assert_eq!(Vec::from_iter(file.names()), ["__"]);
}

#[test]
fn an_empty_set_is_explained() {
    let explain = |query, by, value| {
        let samples = merged(query, &[records(0, [50, 0], |random, _| line(random))]);
        Unmatched::of_split(&samples, by, value).map(|it| it.to_string()).unwrap_or_default()
    };
    let parsed = r#"{app="shop"} | json"#;
    assert!(explain(parsed, "f_ctiy", "Bonn").ends_with("did you mean f_city?"));
    assert!(explain(ALL, "f_city", "Bonn").ends_with("add | fields to the query"));
    assert_eq!(explain(parsed, "pod", "b"), r#"--of: no line has pod="b"; the most frequent values are "a""#);
    assert_eq!(explain(parsed, "pod", "a"), "");
}

#[test]
fn the_columns_of_a_file_can_be_named_without_its_prefix() {
    let (profile, outlines) = save(&training(), "f", options("", "clicked", "city")).unwrap();
    assert_eq!(profile, save(&training(), "f", options("", "f.clicked", "f_city")).unwrap().0);
    assert_eq!(Vec::from_iter(outlines.iter().map(|it| &*it.field)), ["f_1st", "f_age", "f_city", "f_notes"]);
    assert_eq!(outlines[1].reading, Reading::Numbers { min: 18.0, max: 77.0, unit: Unit::None });
    assert_eq!(outlines[3].reading, Reading::Empty);
    let logs = logs();
    let compare = |profile: &Profile, options: DriftOptions| {
        Drift::new(&logs, Some(profile.clone()), &options.for_saved(profile).unwrap())
    };
    assert_eq!(compare(&profile, options("age,1st,city", "clicked", "city")).reason, "no field differs");
    assert!(compare(&profile, options("age,took", "", "")).reason.ends_with("the baseline was saved without it"));
    assert!(save(&training(), "f", options("", "notes,cliked", "")).unwrap_err().ends_with("did you mean f_clicked?"));

    let forgotten = compare(&save(&training(), "", options("age", "", "")).unwrap().0, options("", "", ""));
    assert!(forgotten.report.unmatched[0].summary.starts_with("the file had age, and the lines have f_age"));
}

#[test]
fn marks_of_missing_values_are_no_values_unless_among_codes() {
    let row = |at: usize| {
        let (mark, region) = (["NA", "N/A", "#N/A", "null", "NaN", "?"][at % 6], ["NA", "EU"][at % 2]);
        format!(
            r#"{{"n":"{}","region":"{region}"}}"#,
            if at < 60 { mark.to_owned() } else { (at * 7 % 20).to_string() }
        )
    };
    let (_, outlines) = save(&Vec::from_iter((0..80).map(row)).join("\n"), "", options("", "", "")).unwrap();
    assert!(matches!(outlines[0], Outline { missing: 0.75, reading: Reading::Numbers { .. }, .. }), "{outlines:?}");
    assert_eq!(outlines[1].reading, Reading::Categories { values: vec!["EU".into(), "NA".into()], has_more: false });
}

#[test]
fn no_column_of_a_file_is_lost_silently() {
    let row = |width: usize| Vec::from_iter((0..width).map(|at| format!(r#""c{at}":1"#))).join(",");
    let [fitting, wide] = [4_096, 4_097].map(|width| format!("{{{}}}\n", row(width)).repeat(10));
    assert_eq!(save(&fitting, "", options("", "", "")).unwrap().0.fields(), 4_096);
    assert!(save(&wide, "", options("", "", "")).unwrap_err().starts_with("the file has 4097 columns"));
    assert_eq!(save(&wide, "", options("c4096", "", "")).unwrap().0.fields(), 1);
    let refusal = |row: &str| save(&row.repeat(10), "", options("", "", "")).unwrap_err();
    assert!(refusal("{\"年龄\":1,\"性别\":2}\n").contains("both have the name __"));
    assert_eq!(refusal("{}\n{\"a\":}\n"), "line 2 is not a JSON object");
}

#[test]
fn fields_are_those_that_a_search_reads() {
    for line in ["done, status=503, n=1", r#"api[1]: {"status":503}"#, r#"h - - [t] "GET /" 503 1"#] {
        let samples = merged(ALL, &[records(0, [400, 400], |_, _| line.to_owned())]);
        assert_eq!(Drift::new(&samples, None, &options("status", "", "")).reason, "no field differs", "{line}");
    }
}
