//! Questions on real nodes: the recipes of the manual, the output of the command, and large tables.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use crate::harness::{Client, Mesh, SHORT_TIMEOUT, Weight, eventually, now_nanos};

#[test]
fn each_recipe_of_the_guide_gives_its_table() {
    let _turn = Weight::Light.turn();
    let (mesh, start) = (Mesh::start(3, &[]), yesterday());
    mesh.wait_risen();
    push_sample(&mesh, start);
    for (name, csv) in
        [("owners", "service,team\nshop,sales\nnginx,edge\n"), ("blocklist", "net\n192.0.2.0/24\n10.0.0.9\n")]
    {
        let path = mesh.directory().join(name);
        fs::write(&path, csv).unwrap();
        mesh.client(0).run(&["table", "save", name, path.to_str().unwrap()]);
    }
    let guide =
        fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/manual/guides/questions.md")).unwrap();
    let recipes = Vec::from_iter(guide.lines().filter_map(|row| row.strip_suffix("` |")?.split_once(" | `")));
    assert_eq!(recipes.len(), TABLES.len());
    let mut differences = Vec::new();
    for (at, ((about, question), expected)) in recipes.into_iter().zip(TABLES).enumerate() {
        let (client, question) = (mesh.client(at % 3), question.replace("\\|", "|"));
        let table = eventually(SHORT_TIMEOUT, &question, || ask(&client, &question, &[]).ok());
        let found =
            cells(&table).replace(&jiff::Timestamp::from_nanosecond(start.into()).unwrap().to_string()[..11], "");
        differences.extend((found != expected).then(|| format!("{about}\n  {found}\n  {expected}")));
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

/// The header and the rows for each recipe. Times lack their date.
const TABLES: [&str; 25] = [
    "service,count; jobs,1; shop,2",
    "path,n; /health,2; /users/1,1; /users/2,1",
    "route,n,slow,errors; /users/:id,3,1.92,0.333; /health,2,0,0",
    "time,status,count; 10:00:00Z,200,2; 10:00:00Z,500,1; 11:00:00Z,200,2",
    "hour,clients; 10:00:00Z,2; 11:00:00Z,2",
    "user,failed,accepted; ann,10,1",
    "peak; 2",
    "tags,n; sale,2; new,1; ,1",
    "kind,n; order <_> was declined,2; job <_> crashed,1",
    "median(rt),max(rt); 0.1,2.1",
    "client,sent; 10.0.0.1,3120; 192.0.2.7,50; 10.0.0.2,",
    "rt,count; 0,4; 2,1",
    "speed,count; fast,4; slow,1",
    "host,first,last; a,10:00:00Z,10:05:00Z; b,10:00:01Z,11:01:00Z; c,10:00:00Z,10:00:30Z",
    "job_id,began,ended,took; j1,10:00:00Z,10:05:00Z,300; j2,10:00:10Z,10:00:20Z,10",
    "job_id,state; j2,failed",
    "time,path,rt; 11:01:00Z,/users/3?x=1,2.1; 10:01:00Z,/users/2,0.3; 10:00:00Z,/users/1,0.1; 10:00:30Z,/health,0; 11:00:00Z,/health,0",
    "time,client,path; 10:01:00Z,10.0.0.2,/users/2",
    r#"time,line; 10:00:02Z,{"level":"error","msg":"order 8 was declined","request_id":"r2","tags":["sale"]}"#,
    "request_id,path; r4,/users/3?x=1; r3,/health",
    "statement,total; SELECT * FROM t WHERE id IN (<_>),30.5; UPDATE t SET name = <_>,7",
    "address,count; 10.1.1.1,10; 10.2.2.2,10",
    "address,count; 10.1.1.1,10; 10.2.2.2,10",
    "team,n; sales,2; ,1",
    "time,line; 11:01:00Z,client=192.0.2.7 path=\"/users/3?x=1\" status=200 rt=2.1s bytes=50 request_id=r4",
];

#[test]
fn the_command_prints_tables_and_says_what_they_leave_out() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let (client, now) = (mesh.client(0), now_nanos());
    let lines = [
        r#"{"名前":"=1+1","took":"120ms","size":"3kB","delta":-13.44,"version":"1.10"}"#,
        r#"{"名前":"a,\"b\"","took":0,"size":"-","delta":2,"version":"1.2"}"#,
        r#"{"took":"1m10.3s","size":512,"duration_ms":5000}"#,
        r#"{"took":7,"duration_ms":"10ms"}"#,
    ];
    client.push(
        &json!({ "app": "web" }),
        Vec::from_iter((1..).zip(lines).map(|(at, line)| ((now - at).to_string(), line))),
    );
    let check = |question: &str, more: &[&str], output: &str, note: &str| {
        let (code, printed, told) = client.run_with_streams(&[&["query", question], more].concat()[..]);
        assert_eq!((code, printed.as_str()), (Some(0), output), "{question}: {told}");
        assert!(told.contains(note) && told.is_empty() == note.is_empty(), "{question}: {told}");
    };
    let (csv, cut) = (["--output", "csv"], "there are more rows; head keeps the first 2");
    check(
        "* | head 2 | table 名前, delta, version",
        &csv,
        "名前,delta,version\n'=1+1,-13.44,1.10\n\"a,\"\"b\"\"\",2,1.2\n",
        cut,
    );
    check("* | stats sum(took) as t", &csv, "t\n70.42\n", "t leaves out 1 of 4 lines without a readable value of took");
    check("duration_ms:* | stats sum(duration_ms) as t", &["--output", "jsonl"], "{\"t\":5010}\n", "");
    check(
        "* | stats sum(size) as s, min(took) as t, share(delta:<0) as p",
        &[],
        "s        t   p\n3.4 KiB  0s  25%\n",
        "s leaves out 2",
    );
    check("* | stats count() by _time", &csv, "_time,count\n,4\n", "the time of a record is named time");
    check("nothing | stats count(), avg(took)", &csv, "count,avg(took)\n0,\n", "nothing");
    check("* | table app", &["--limit", "1", "--output", "raw"], "web\n", "the limit keeps the first 1");
    let line = r#"{"user":{"id":3},"user_id":2,"tags":["a"],"line":42}"#;
    client.push(&json!({ "app": "odd" }), [((now - 9).to_string(), line)]);
    check("app:odd | table user.id, user_id, tags, line_extracted", &["--output", "raw"], "3\t2\t[\"a\"]\t42\n", "");
    check("app:web size:* | table size", &csv, "size\n3000\n\"\"\n512\n", "");
    let refused = client.run_expecting(1, &["query", "error | stats dc(user) by host"]);
    assert!(
        refused.contains("write: stats count_distinct(user) by host") && refused.contains("\n                ^"),
        "{refused}"
    );
    let refused = ask(&client, "* | stats count() as n by app | sort -m", &[]).unwrap_err();
    assert!(refused.contains("col 39: there is no column m here; write n"), "{refused}");
}

#[test]
fn long_integers_keep_all_their_digits() {
    let _turn = Weight::Light.turn();
    let ids = ["9999999999999999999", "1234567890123456789", "10000000000000000000", "1234567890123456790"];
    let lines = ids.map(|id| {
        format!(r#"{{"id":{id},"minus":-{id},"end_ns":1800000000000000123,"start_ns":1800000000000000001}}"#)
    });
    let [c, a, d, b] = ids;
    check_csv(
        &lines,
        &[
            ("* | sort id | table id", &format!("{a} {b} {c} {d}"), ""),
            ("* | sort -minus | head 2 | table minus", &format!("-{a} -{b}"), "head"),
            ("* | stats min(id), max(id), max(minus)", &format!("{a},{d},-{a}"), ""),
            (&format!("* | where id > {a} | stats count()"), "3", ""),
            (&format!("* | where id:<={c} minus:<-{a} | stats count()"), "2", ""),
            (&format!("id:[{b} TO {c}] | stats count()"), "2", ""),
            (&format!("id:* -id:>{a} | table id"), a, ""),
            ("* | head 1 | table end_ns - start_ns, id % 10, id + 1, abs(minus)", &format!("122,9,{d},{c}"), "head"),
            (
                &format!("* | head 1 | table {a}, round(id), 1800000000001 * 1000001"),
                &format!("{a},{c},1800001800001000001"),
                "head",
            ),
            ("* | stats count() by bin(id, 1) | stats count()", "4", ""),
            ("id:in(* | stats min(id) as id) | table id", a, ""),
        ],
    );
}

#[test]
fn the_name_of_a_field_decides_about_its_unit() {
    let _turn = Weight::Light.turn();
    let lines = [
        "cpu=500m age=2d limit=500m took=120ms wait_ms=5000 x=2s",
        "cpu=2 age=5m limit=2 took=7 wait_ms=10ms x=none",
        "cpu=250m age=1h limit=1 took=300 wait_ms=0 x=1s",
    ];
    check_csv(
        &lines,
        &[
            ("* | stats sum(cpu), sum(age)", "2.75,176700", ""),
            ("* | stats sum(limit)", "3", "leaves out 1 of 3"),
            ("* | eval cpu = limit | stats sum(cpu)", "3.5", ""),
            ("* | sort -cpu | table cpu, cpu * 2", "2,4 0.5,1 0.25,0.5", ""),
            ("* | stats count() by bin(cpu, 500m)", "0,1 0.5,1 2,1", ""),
            ("cpu:>300m | stats count()", "2", ""),
            ("cpu:<1 | stats count()", "2", ""),
            ("* | where cpu:<1 | stats max(cpu) as most | where most:>300m", "0.5", ""),
            ("* | where age:>1m | stats count()", "3", ""),
            ("* | head 1 | table took, wait_ms, x", "0.12,5000,2s", "head"),
            ("* | table took, wait_ms, x", "0.12,5000,2s 7,10,none 300,0,1s", "took has the type duration"),
            ("took:>100 | table took", "300", "a plain limit skips"),
        ],
    );
}

#[test]
fn spreads_lists_and_texts_have_their_usual_names() {
    let _turn = Weight::Light.turn();
    let lines = Vec::from_iter((0..150).map(|at| format!("n={} odd={} id={at:03}", at % 3, at % 2)));
    check_csv(
        &lines,
        &[
            ("id:<3 | stats stdev(n), var(n), round(varp(n), 3), round(stddev(n), 3)", "1,1,0.667,0.816", ""),
            ("id:<4 | stats values(n) by odd", r#"0,"[""0"",""2""]" 1,"[""0"",""1""]""#, ""),
            ("* | stats values(id) as v | unroll v | stats count(), max(v)", "100,99", "lists at most 100 values"),
            ("id:<4 | stats values(time) as v | unroll v | stats count()", "4", ""),
            ("id:<2 | table len(tostring(n * 10))", "1 2", ""),
        ],
    );
}

#[test]
fn words_in_measures_count_like_words_in_a_search() {
    let _turn = Weight::Light.turn();
    let line = |at: usize| format!("{} Job={} took={at}", ["Retry failed", "retry ok", "retried ok"][at % 3], at % 2);
    check_csv(
        &Vec::from_iter((0..1_200).map(line)),
        &[
            (
                "* | stats count_if(retry), count_if(retr* -ok), count_if(failed OR retried), count()",
                "800,400,800,1200",
                "",
            ),
            ("ok | stats share(retry), count_if(failed), max(took) by Job", "0,0.5,0,1198 1,0.5,0,1199", ""),
            ("* | stats count_if(-retry), count_distinct(Job)", "400,2", ""),
            ("* | stats count_if(ok) as n by if(retry, \"a\", \"b\") as k", "a,400 b,400", ""),
            // The likely reading finds nothing.
            ("job:1 | stats count_if(failed)", "200", ""),
        ],
    );
}

/// Checks questions with their rows and a part of their notes, before and after the lines are sealed. The first line is the newest.
fn check_csv(lines: &[impl AsRef<str>], cases: &[(&str, &str, &str)]) {
    let mesh = Mesh::start(1, &[("LOGMESH_STORE_SEAL_AFTER_QUIET", "2s"), ("LOGMESH_QUERY_CACHE_MAX", "0")]);
    let (client, now) = (mesh.client(0), now_nanos());
    let entries = (1..).zip(lines).map(|(at, line)| ((now - at).to_string(), line.as_ref()));
    client.push(&json!({ "app": "web" }), Vec::from_iter(entries));
    let difference = |(question, rows, note): &(&str, &str, &str)| {
        let (_, printed, told) = client.run_with_streams(&["query", "--output", "csv", question][..]);
        let found = Vec::from_iter(printed.lines().skip(1)).join(" ");
        let is_right = found == *rows && told.contains(note) && told.is_empty() == note.is_empty();
        (!is_right).then(|| format!("{question}\n  {found}\n  {rows}\n  {told}"))
    };
    let mut differences = Vec::from_iter(cases.iter().filter_map(difference));
    eventually(SHORT_TIMEOUT, "the lines are sealed", || {
        let segments = mesh.client(0).json("/logmesh/v1/status")["segments"].clone();
        (segments["batches"] == segments["sealed_batches"] && segments["batches"].as_u64() > Some(0)).then_some(())
    });
    differences.extend(cases.iter().filter_map(difference));
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
fn a_label_hides_no_field_except_from_rules() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let (client, now) = (mesh.client(0), now_nanos());
    for (host, line) in [("proxy", "host=shop.example"), ("shop.example", "ready"), ("proxy", r#"{"host":"other"}"#)] {
        client.push(&json!({ "host": host }), [((now - 1).to_string(), line)]);
    }
    let count = |words: &str| client.output_of(&["query", words, "--output", "raw"][..]).map(|it| it.lines().count());
    let table = |question| ask(&client, question, &[]).unwrap();
    assert_eq!(cells(&table("host:shop.example | stats count() by host")), "host,count; proxy,1; shop.example,1");
    assert_eq!(cells(&table("-host:shop.example | stats count() by host_extracted")), "host_extracted,count; other,1");
    assert!(table("* | stats count() by host")["notes"][0].as_str().unwrap().ends_with("which is host_extracted"));
    assert_eq!(count("host:shop.example"), Ok(2));
    client.push(&json!({ "app": "pod" }), [((now - 1).to_string(), "service=shop")]);
    let services = table("service:in(shop, web) | stats count() by service, service_extracted");
    assert_eq!(cells(&services), "service,service_extracted,count; pod,shop,1");
    let lasting = client.get_with("/logmesh/v1/words", &[("words", "host:shop.example"), ("lasting", "true")]).unwrap();
    assert!(lasting.status == 200 && !lasting.text().contains("extracted"), "{}", lasting.text());
}

#[test]
fn a_row_leads_to_its_lines() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(3, &[]);
    mesh.wait_risen();
    push_sample(&mesh, yesterday());
    let questions = [
        "* | stats count() by service, level, status",
        "service:nginx | stats count() by route(path), bin(1h)",
        r#"{service_name="shop"} | unroll tags | stats count() by tags"#,
        "service:nginx | where rt:>0 | stats count() by bin(rt, 1s) as band | sort -count",
    ];
    for question in questions {
        let table = ask(&mesh.client(1), question, &[("links", "true"), ("zone", "Asia/Kolkata")]).unwrap();
        let (rows, links) = (table["rows"].as_array().unwrap(), table["links"].as_array().unwrap());
        assert!(rows.len() > 1 && rows.len() == links.len(), "{table}");
        for (row, link) in rows.iter().zip(links) {
            let range = Vec::from_iter(["start", "end"].into_iter().filter_map(|end| Some((end, link[end].as_str()?))));
            let lines = ask(&mesh.client(2), link["search"].as_str().unwrap(), &range).unwrap();
            assert_eq!(
                json!(lines["rows"].as_array().unwrap().len()),
                *row.as_array().unwrap().last().unwrap(),
                "{link}"
            );
        }
    }
}

#[test]
fn groups_beyond_the_memory_are_exact_and_larger_tables_are_refused() {
    let _turn = Weight::Heavy.turn();
    let mesh = Mesh::start(2, &[("LOGMESH_QUERY_MEMORY_MAX", "16MiB")]);
    mesh.wait_risen();
    let (now, count) = (now_nanos(), 60_000);
    // The first 5,000 lines reach both nodes.
    for (at, first) in (0..count).step_by(5_000).chain([0]).enumerate() {
        let line = |n: u64| ((now - n).to_string(), format!("id={:0>90} n={n}", n / 2));
        mesh.client(usize::from(at % 2 == 1 || at == 12))
            .push(&json!({ "app": "web" }), Vec::from_iter((first..first + 5_000).map(line)));
    }
    let table = |question| ask(&mesh.client(0), question, &[]).map(|table| cells(&table));
    let question =
        "* | stats sum(n) as s, count_distinct(n) as d, p50(n) by id | stats count(), sum(s), sum(d), max(p50(n))";
    assert_eq!(table(question).unwrap(), "count,sum(s),sum(d),max(p50(n)); 30000,1799970000,60000,59998.5");
    let wide = "* | eval a = concat(line, line, line, line) | eval a = concat(a, a, a, a, a, a, a, a) | head 100000 | stats max(len(a))";
    assert!(table(wide).unwrap_err().contains("the rows of the question need more than"));
}

/// Returns a complete table, or the refusal. The range is the last three days, unless `more` has one.
fn ask(client: &Client, question: &str, more: &[(&str, &str)]) -> Result<Value, String> {
    let since = [("since", "3d")].into_iter().filter(|_| more.iter().all(|(name, _)| *name != "start"));
    let params = Vec::from_iter(since.chain([("question", question)]).chain(more.iter().copied()));
    let reply = client.get_with("/logmesh/v1/question", &params).unwrap();
    if reply.status == 200 && reply.is_complete() { Ok(reply.json()) } else { Err(reply.text()) }
}

fn cells(table: &Value) -> String {
    let cell = |cell: &Value| match cell.as_f64() {
        Some(number) => ((number * 1e3).round() / 1e3).to_string(),
        None => cell.as_str().unwrap_or_default().to_owned(),
    };
    let names = Vec::from_iter(table["columns"].as_array().unwrap().iter().map(|column| column["name"].clone()));
    let rows = [&names].into_iter().chain(table["rows"].as_array().unwrap().iter().map(|row| row.as_array().unwrap()));
    Vec::from_iter(rows.map(|row| Vec::from_iter(row.iter().map(cell)).join(","))).join("; ")
}

/// Returns 10:00 of the previous day in UTC.
fn yesterday() -> u64 {
    (now_nanos() / (86_400 * SECOND) - 1) * 86_400 * SECOND + 36_000 * SECOND
}

/// Each host has its own node. One line reaches two.
fn push_sample(mesh: &Mesh, start: u64) {
    let lines = [
        ("nginx", "a", 0, "client=10.0.0.1 path=/users/1 status=200 rt=0.1 bytes=100 request_id=r1"),
        ("nginx", "a", 30, "client=10.0.0.1 path=/health status=200 rt=0 bytes=20 request_id=r1"),
        ("nginx", "a", 60, "client=10.0.0.2 path=/users/2 status=500 rt=300ms bytes=- request_id=r2"),
        ("nginx", "b", 3600, "client=10.0.0.1 path=/health status=200 rt=0 bytes=3kB request_id=r3"),
        ("nginx", "b", 3660, "client=192.0.2.7 path=\"/users/3?x=1\" status=200 rt=2.1s bytes=50 request_id=r4"),
        ("shop", "b", 1, r#"{"level":"error","msg":"order 7 was declined","request_id":"r1","tags":["new","sale"]}"#),
        ("shop", "b", 2, r#"{"level":"error","msg":"order 8 was declined","request_id":"r2","tags":["sale"]}"#),
        ("shop", "b", 3, r#"{"level":"info","msg":"ready","tags":[]}"#),
        ("jobs", "a", 0, "level=info job_id=j1 state=running"),
        ("jobs", "a", 300, "level=info job_id=j1 state=done"),
        ("jobs", "c", 10, "level=info job_id=j2 state=running"),
        ("jobs", "c", 20, "level=error job_id=j2 state=failed msg=\"job 2 crashed\""),
        ("postgres", "c", 1, "LOG:  duration: 10.5 ms  statement: SELECT * FROM t WHERE id IN (1, 2, 3)"),
        ("postgres", "c", 2, "LOG:  duration: 20 ms  statement: SELECT * FROM t WHERE id IN (4)"),
        ("postgres", "c", 3, "LOG:  duration: 7 ms  statement: UPDATE t SET name = 'O''Neil'"),
        ("sshd", "c", 30, "Accepted password from 10.1.1.1 user=ann"),
    ];
    let failed = ["Failed password from 10.1.1.1 user=ann", "Failed password from 10.2.2.2 user=bob"];
    let failures = (0..20).map(|at| ("sshd", "c", at, failed[at as usize % 2]));
    let sent = lines.into_iter().chain(failures).map(|line| (usize::from(line.1.as_bytes()[0] - b'a'), line));
    for (at, (service, host, seconds, line)) in sent.chain([(2, lines[2])]) {
        mesh.client(at)
            .push(&json!({ "service": service, "host": host }), [((start + seconds * SECOND).to_string(), line)]);
    }
}

const SECOND: u64 = 1_000_000_000;
