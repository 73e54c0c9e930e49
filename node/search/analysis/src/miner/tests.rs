//! Tests of the pattern miner.

use proptest::collection::vec;
use proptest::prelude::{prop_assert, prop_assert_eq, proptest};
use proptest::sample::select;

use super::*;

const HOUR: TimeRange = TimeRange { start: Timestamp::from_nanos(0), end: Timestamp::from_nanos(3_600_000_000_000) };

fn mine(lines: &[&str]) -> Vec<LevelPart> {
    let mut miner = Miner::new(HOUR, Duration::from_secs(60));
    for (at, line) in lines.iter().enumerate() {
        miner.add(line, Timestamp::from_nanos(at as i64 * 30_000_000_000));
    }
    miner.finish()
}

fn merged(parts: Vec<Vec<LevelPart>>) -> Vec<Pattern> {
    merge_patterns(parts.concat())
}

fn patterns(lines: &[&str]) -> Vec<(String, u64)> {
    let total = |pattern: Pattern| (pattern.pattern, pattern.samples.iter().map(|(_, count)| count).sum());
    merged(vec![mine(lines)]).into_iter().map(total).collect()
}

/// Lines, and the expected patterns with their counts.
type Case = (&'static [&'static str], &'static [(&'static str, u64)]);

#[test]
fn variable_words_are_masked() {
    let cases: &[Case] = &[
        (&["user 17 logged in", "user 4 logged in"], &[("user <_> logged in", 2)]),
        (&["user bob logged in", "user eve logged in"], &[("user <_> logged in", 2)]),
        (&["started", "stopped"], &[("started", 1), ("stopped", 1)]),
        (&["open file a failed", "close door b worked"], &[("close door b worked", 1), ("open file a failed", 1)]),
        (
            &["ts=2023-11-14T22:13:20.123Z level=info took=15ms", "ts=2023-11-15T00:00:00Z level=info took=1.5s"],
            &[("ts=<_> level=info took=<_>", 2)],
        ),
        (
            &["10.0.0.1:8080 - - [14/Nov/2023:22:13:20 +0000] \"GET /x HTTP/1.1\" 200"],
            &[("<_> - - [<_> <_>] \"GET /x HTTP/1.1\" 200", 1)],
        ),
        (
            &[
                "{\"id\":\"550e8400-e29b-41d4-a716-446655440000\",\"msg\":\"ok\"}",
                "{\"id\":\"deadbeef1\",\"msg\":\"ok\"}",
            ],
            &[("{\"id\":\"<_>\",\"msg\":\"ok\"}", 2)],
        ),
        (&["", "  ", "\t"], &[]),
        (&["ünï 5", "ünï 6"], &[("ünï <_>", 2)]),
    ];
    for (lines, expected) in cases {
        let expected: Vec<(String, u64)> = expected.iter().map(|(text, count)| ((*text).to_owned(), *count)).collect();
        assert_eq!(patterns(lines), expected, "{lines:?}");
    }
}

#[test]
fn access_logs_have_one_pattern_for_each_status_and_none_for_a_browser() {
    for format in [
        r#"192.0.2.4 - - [25/Dec/2026:10:00:00 +0000] "GET /a HTTP/1.1" STATUS SIZE "REFERER" "AGENT""#,
        r#"{"log":"192.0.2.4 - - [25/Dec/2026] \"GET /a HTTP/1.1\" STATUS SIZE \"REFERER\" \"AGENT\"\n"}"#,
        r#"192.0.2.4 - - [25/Dec/2026] "\x16" STATUS SIZE "-" "-""#,
        r#"[2026-12-25] "POST /a HTTP/2" STATUS UF 0 SIZE 2 - "192.0.2.4" "AGENT" "7f1c" "shop" "10.0.0.1:80""#,
        r#"192.0.2.4:5 [25/Dec/2026] web shop/a 0/0/-1/1/1 STATUS SIZE - - ---- 1/1/0/0/0 0/0 "GET /""#,
        r#"https 2026-12-25 app/shop/5 192.0.2.4:5 10.0.0.1:80 0.0 0.1 0.0 STATUS - 34 SIZE "GET / HTTP/2" "AGENT""#,
        r#"[GIN] 2026/12/25 - 10:00:00 | STATUS | 1.2ms | 192.0.2.4 | GET "/a""#,
        "2026-12-25 10:00:00 10.0.0.1 GET /a - SIZE - 192.0.2.4 Mozilla/5.0+(X11) - STATUS 0 0 15",
        "GET /a STATUS SIZE",
        r#"{"size":SIZE,"statusCode": STATUS,"headers":{"User-Agent":["AGENT"],"Referer":["REFERER"]}}"#,
        r#"method=GET http.status_code=STATUS agent="AGENT" referer=REFERER size=SIZE"#,
    ] {
        let clients = [("Mozilla/5.0 (X11; Linux) é", "https://a/?b=c", "404"), ("curl/8", "-", "301")];
        let parts = clients.map(|(agent, referer, size)| {
            let line = format.replace("AGENT", agent).replace("REFERER", referer).replace("SIZE", size);
            mine(&[&line.replace("STATUS", "200"), &line.replace("STATUS", "503")])
        });
        let found = Vec::from_iter(merged(parts.into()).into_iter().map(|found| found.pattern));
        assert!(found.len() == 2 && found[0].replace("200", "503") == found[1], "{found:#?}");
    }
    for line in [r#"GET /a 500 "no disk""#, r#"agent="planner" referer= a"#, r#""GET /" 200 - "" "kube-probe/1.34""#] {
        assert_eq!(patterns(&[line])[0].0, line);
    }
    assert_eq!(patterns(&["user_agent=curl a", "user_agent=\"b c\" a", "user_agent=GoogleHC/1.0 a"]).len(), 2);
}

#[test]
fn lines_are_counted_per_step() {
    let found = merged(vec![mine(&["a 1", "a 2", "a 3", "b 1", "a 4"])]);
    let samples = vec![(0, 2), (60, 1), (120, 1)];
    let levels = vec![("unknown".to_owned(), samples.clone())];
    assert_eq!(found[0], Pattern { pattern: "a <_>".into(), samples, levels });
    // If a step would result in too many samples, a longer one is used. Steps are also rounded up to whole seconds.
    let day = TimeRange { start: HOUR.start, end: Timestamp::from_nanos(86_400_000_000_000) };
    assert_eq!(sample_step(day, Duration::from_secs(1)), 87_000_000_000);
    assert_eq!(sample_step(HOUR, Duration::ZERO), 4_000_000_000);
    assert!(sample_step(TimeRange { start: Timestamp::MIN, end: Timestamp::MAX }, Duration::MAX) > 0);
}

#[test]
fn patterns_of_different_nodes_are_merged() {
    let parts = vec![mine(&["login of bob ok"]), mine(&["login of eve ok", "login of joe ok"]), mine(&["other 5"])];
    let found = merged(parts.clone());
    assert_eq!(found.iter().map(|found| found.pattern.as_str()).collect::<Vec<_>>(), ["login of <_> ok", "other <_>"]);
    assert_eq!(found[0].samples, [(0, 3)]);
    let reversed: Vec<_> = parts.into_iter().rev().collect();
    assert_eq!(merged(reversed), found);
}

#[test]
fn a_pattern_has_the_samples_of_each_level() {
    let mut miner = Miner::new(HOUR, Duration::from_secs(60));
    for (line, level) in [("call 1", "info"), ("call 2", "error"), ("call 3", "error"), ("call 4", &"x".repeat(65))] {
        miner.add_with_level(line, HOUR.start, level);
    }
    assert_eq!(merged(vec![miner.clone().finish()])[0].samples, [(0, 4)]);
    let found = merged(vec![miner.finish(), mine(&["call 5"])]);
    let levels = [("error", 2), ("unknown", 2), ("info", 1)].map(|(level, count)| (level.into(), vec![(0, count)]));
    assert_eq!(found, [Pattern { pattern: "call <_>".into(), samples: vec![(0, 5)], levels: levels.into() }]);
}

#[test]
fn the_number_of_levels_is_bounded() {
    let mut miner = Miner::new(HOUR, Duration::from_secs(60));
    (0..100).for_each(|level| miner.add_with_level("a line", HOUR.start, &level.to_string()));
    let found = merge_patterns(miner.finish());
    assert_eq!((found[0].levels.len(), &found[0].samples[..]), (LEVELS_MAX, &[(0, 100)][..]));
}

#[test]
fn the_number_of_clusters_is_bounded_and_frequent_ones_are_kept() {
    let mut miner = Miner::new(HOUR, Duration::from_secs(60));
    for at in 0..20 * CLUSTERS_MAX {
        miner.add("a frequent line", Timestamp::from_nanos(0));
        let word: String = at.to_string().bytes().map(|digit| char::from(digit - b'0' + b'a')).collect();
        miner.add(&format!("{word} {word}x {word}y {word}z"), Timestamp::from_nanos(0));
        assert!(miner.clusters.len() <= CLUSTERS_MAX);
        assert!(miner.places.len() <= CLUSTERS_MAX);
    }
    let found = merged(vec![miner.finish()]);
    assert_eq!((found[0].pattern.as_str(), found[0].samples[0].1), ("a frequent line", 20 * CLUSTERS_MAX as u64));
}

#[test]
fn the_end_of_long_lines_is_masked() {
    let line = "word ".repeat(5_000);
    let found = patterns(&[&line]);
    assert!(found[0].0.ends_with("word<_>") && found[0].0.len() < 2 * tokens::BYTES_MAX, "{}", found[0].0.len());
}

proptest! {
    #[test]
    fn every_line_is_counted(lines in vec(r#"(\PC|GET / 200|referer|Mozilla/|[ =:"\\]){0,30}"#, 0..40)) {
        let lines: Vec<&str> = lines.iter().map(String::as_str).collect();
        let seen = lines.iter().filter(|line| !line.trim().is_empty()).count() as u64;
        prop_assert_eq!(patterns(&lines).iter().map(|(_, count)| count).sum::<u64>(), seen);
    }

    #[test]
    fn merging_is_commutative_and_keeps_the_count(
        lines in vec(select(vec!["user bob in", "user eve in", "x 1", "x 2", "get /a ok", "get /b no", "y"]), 1..30),
        cut in 0usize..30,
    ) {
        let (left, right) = lines.split_at(cut.min(lines.len()));
        let parts = vec![mine(left), mine(right)];
        let all = merged(parts.clone());
        prop_assert_eq!(merged(parts.into_iter().rev().collect()), all.clone());
        let count: u64 = all.iter().flat_map(|pattern| &pattern.samples).map(|(_, count)| count).sum();
        prop_assert_eq!(count, lines.len() as u64);
        prop_assert!(all.len() <= lines.len());
    }
}

#[test]
fn the_size_of_patterns_is_bounded() {
    let mut miner = Miner::new(HOUR, Duration::from_secs(1));
    let (long_word, long_gap) = ("x".repeat(250_000), " ".repeat(250_000));
    for number in 0..2 * CLUSTERS_MAX as i64 {
        let words: Vec<String> = (0..200).map(|word| format!("w{}a", "bcdefghij".repeat(word % 40))).collect();
        let place = char::from_u32(0x4e00 + number as u32).unwrap();
        for line in
            [format!("{place} {long_word}"), format!("{place}{long_gap}z"), format!("{place}{}", words.join(" "))]
        {
            miner.add(&line, Timestamp::from_nanos(number * 1_000_000_000));
        }
    }
    let found = miner.finish();
    let bytes = logmesh_base::codec::encode(1, &found).len();
    assert!(bytes < 8 << 20, "{bytes} bytes");
}
