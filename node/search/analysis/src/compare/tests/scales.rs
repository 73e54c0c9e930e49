//! Comparisons of features that mostly have one value, and of booleans in several spellings.

use super::*;

fn options() -> DriftOptions {
    DriftOptions { threshold: THRESHOLD, choice: Choice::default(), each: None }
}

/// Returns lines in which `x` is `usual`, except in 2.5 %, which have one of `values` numbers. The selection scales these.
fn feature(seed: u64, (usual, values): (&str, u64), scale: f64) -> Samples {
    let line = |random: &mut Random, is_selected| match random.below(40) {
        0 => format!("x={}", (2 + random.skewed(values)) as f64 * if is_selected { scale } else { 1.0 }),
        _ => format!("x={usual}"),
    };
    merged(ALL, &[records(seed, [1_000; 2], line)])
}

#[test]
fn rare_numbers_that_change_their_scale_are_found() {
    for kind in [("0", 900), ("0.0", 3), ("0", 1), ("-1", 900), ("null", 900), ("", 3)] {
        let swapped = Samples([1, 0].map(|set| feature(3, kind, 1.0).0[set].clone()));
        let stored = serde_json::to_value(Profile::of_selection(&swapped, Choice::default(), None).unwrap().0).unwrap();
        for (scale, expected) in [(1.0, Check::Pass), (1_000.0, Check::Fail), (0.001, Check::Fail)] {
            let samples = feature(3, kind, scale);
            for saved in [None, Some(serde_json::from_value(stored.clone()).unwrap())] {
                assert_eq!(Drift::new(&samples, saved, &options()).check, expected, "{kind:?} {scale}");
            }
            let findings = Report::new(&samples, LARGE, &Choice::default()).findings;
            assert_eq!(findings.is_empty(), expected == Check::Pass, "{kind:?} {scale}");
        }
    }
    let findings = Drift::new(&feature(3, ("0", 900), 0.001), None, &options()).report.findings;
    assert_eq!(Vec::from_iter(findings.iter().map(|finding| &finding.besides[..])), [[0.0]]);
}

#[test]
fn rare_numbers_that_stay_rarely_fail() {
    let fails = |seed: &u64| Drift::new(&feature(*seed, ("0", 900), 1.0), None, &options()).check == Check::Fail;
    assert!((0..100).filter(fails).count() <= 1);
}

#[test]
fn booleans_equal_one_and_zero() {
    let spellings = [["false", "true"], ["0", "1"], ["False", "True"], ["0.0", "1.0"]];
    for (saved, logged) in spellings.iter().flat_map(|saved| spellings.iter().map(move |logged| (saved, logged))) {
        let file = Vec::from_iter((0..600).map(|at| format!(r#"{{"x":"{}"}}"#, saved[usize::from(at % 4 == 0)])));
        let (profile, _) = Profile::of_file(file.join("\n").as_bytes(), "", Choice::default(), None).unwrap();
        for (among, expected) in [(4, Check::Pass), (2, Check::Fail)] {
            let line = |random: &mut Random, _| format!("x={}", logged[usize::from(random.below(among) == 0)]);
            let drift = Drift::new(&merged(ALL, &[records(0, [600, 0], line)]), Some(profile.clone()), &options());
            assert_eq!(drift.check, expected, "{saved:?} {logged:?}");
        }
    }
}
