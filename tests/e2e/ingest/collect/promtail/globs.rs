//! Globs match the files that they match with doublestar.

use super::{collect, job};
use crate::harness::Weight;

#[test]
fn globs_read_the_files_that_promtail_reads() {
    let _turn = Weight::Light.turn();
    let (mut config, mut files) = ("scrape_configs:\n".to_owned(), Vec::new());
    for (at, (glob, read, others)) in CASES.iter().enumerate() {
        config += &job(&at.to_string(), &format!("{at}/{glob}"), "");
        files.extend(read.split(' ').chain(others.split(' ')).map(|name| (format!("{at}/{name}"), name)));
    }
    let outcome = collect(&config, &files);
    assert_eq!(outcome.warnings, [""; 0]);
    for (at, (glob, read, _)) in CASES.iter().enumerate() {
        let mut found: Vec<_> = outcome.of_job(&at.to_string()).map(|record| record.text[1..].to_owned()).collect();
        found.sort();
        assert_eq!(found.join(" "), *read, "{glob}");
    }
}

#[test]
fn exclusions_are_globs_too_and_a_narrower_job_gets_its_file() {
    let _turn = Weight::Light.turn();
    let config = "
scrape_configs:
  - static_configs:
      - labels: { job: all, __path__: 'ROOT/**/*.log', __path_exclude__: 'ROOT/{old/**,[^a-z]**.log}' }
      - labels: { job: auth, __path__: ROOT/auth.log }
      - labels: { job: one, __path__: ROOT/1.log }
";
    let outcome = collect(config, &["a.log", "auth.log", "1.log", "22.log", "old/x/b.log"].map(|name| (name, name)));
    assert_eq!(["all", "auth", "one"].map(|job| outcome.texts(job)), [["|a.log"], ["|auth.log"], ["|1.log"]]);
    assert!(matches!(&outcome.warnings[..], [one] if one.contains("ROOT/auth.log")), "{:?}", outcome.warnings);
}

/// Each glob with the sorted files that it matches, and with others.
const CASES: &[(&str, &str, &str)] = &[
    ("[^0-9]*.log", "app.log", "1.log"),
    ("[!0-9]*.log", "^.log app.log", "1.log"),
    ("**.log", "a.log", "sub/b.log"),
    ("app**", "app app.log", "b"),
    ("a**/x.log", "ab/x.log", "ab/c/x.log"),
    ("***/x.log", "a/x.log", "x.log"),
    ("**/**.log", "a.log sub/deep/b.log", "a.txt"),
    ("**/**/x.log", "a/b/x.log x.log", "y.log"),
    ("**", ".hidden a sub/b", "../outside"),
    ("*log", "a.log syslog", "a.txt"),
    ("?.log", "a.log ü.log", "ab.log"),
    ("{syslog,messages,*.log}", "a.log messages syslog", "secure"),
    ("{a,b/{c,d}}/*.log", "a/x.log b/c/x.log b/d/x.log", "b/x.log"),
    ("app{,-err}.log", "app-err.log app.log", "app-out.log"),
    ("{a,b}{1,2}.log", "a1.log b2.log", "a3.log"),
    ("{**/,}x.{log,txt}", "a/b/x.txt x.log", "x.csv"),
    ("{[,x],y}.log", ",.log y.log", "z.log"),
    ("{a}{1..2}.log", "a1..2.log", "a1.log"),
    (r"{a\},{b}}.log", "a}.log b.log", "a.log"),
    ("a,b.log", "a,b.log", "b.log"),
    (r"\[prod\]*.log", "[prod]a.log", "p.log"),
    (r"\[a\]/x.log", "[a]/x.log", "a/x.log"),
    (r"\*\?.log", "*?.log", "ab.log"),
    (r"\{a,b\}.log", "{a,b}.log", "a.log"),
    (r"{a\,b,c}\.log", "a,b.log c.log", "a.log"),
    (r"[a\-z].log", "-.log a.log", "b.log"),
    (r"[a\]].log", "].log a.log", "b.log"),
    (r"[\!a].log", "!.log a.log", "b.log"),
    (r"[\^a].log", "^.log a.log", "b.log"),
    ("[{a].log", "a.log {.log", "b.log"),
    ("[a-c_-].log", "-.log _.log b.log", "d.log"),
];
