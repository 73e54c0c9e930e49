//! Commands print all that was asked for, or say that they have cut it.

use std::fs;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::harness::{Client, LONG_TIMEOUT, Mesh, Weight, binary, eventually, now_nanos};
use crate::ingest::collect::host::Process;

#[test]
fn every_format_says_that_the_limit_has_cut_it() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[("LOGMESH_QUERY_ENTRIES_MAX", "120")]);
    let (client, now) = (mesh.client(0), now_nanos());
    // Seven entries share each time, so the limit divides them.
    push(&client, (0..150).map(|number| (now - number / 7, format!("n={number}"))));
    let is_cut = |flags: &str| {
        let (code, output, errors) = client.run_with_streams(&format!("query {SHOP} {flags}"));
        let is_cut = errors.contains("there are more entries");
        assert_eq!(code, Some(0), "{errors}");
        if flags.contains("--json") {
            let warnings = serde_json::from_str::<Value>(&output).unwrap()["warnings"].to_string();
            assert_eq!(warnings.contains("there are more entries"), is_cut, "{flags}");
        }
        is_cut
    };
    for flags in ["--json", "--json --direction forward", "--json --limit 120", "--explain --limit 120", "--limit 120"]
    {
        assert!(is_cut(flags), "{flags}");
    }
    assert!(is_cut("--output jsonl --limit 149") && !is_cut("--output raw --limit 150"));
    assert!(!is_cut(&format!("--json --limit 14 --from {}", now - 1)));
    assert!(client.run(&format!("top n {SHOP} --json")).contains("the 10 most frequent of 150 values"));
}

#[test]
fn a_tail_delivers_all_that_has_arrived_while_it_was_disconnected() {
    let _turn = Weight::Light.turn();
    let (mut mesh, now) = (Mesh::start(1, &[]), now_nanos());
    let client = mesh.client(0);
    let before = [(now - 300 * MINUTE, "hours ago"), (now - MINUTE, "beyond the limit"), (now - 50 * SECOND, "older")];
    push(&client, before.into_iter().chain([(now, "newest")]));
    let tail = Tailing::start(&mesh, &[SHOP, "--limit", "2", "--output", "raw"]);
    tail.wait_for("newest");
    push(&client, [(now - 200 * MINUTE, "late")]);
    tail.wait_for("late");

    tail.signal("STOP");
    mesh.nodes[0].kill9();
    mesh.nodes[0].restart();
    // These need more than one page. They are dated before the first frame, in old and new hours, and ahead.
    let times = [now - 3_000 * MINUTE, now - 300 * MINUTE, now - 40 * MINUTE, now - 55 * SECOND, now, now + 2 * MINUTE];
    let line = |number: usize| format!("n={number} {}", "x".repeat(if number % 6 == 4 { 8_000 } else { 0 }));
    let mut missed = Vec::from_iter((0..6_000).map(|number| (times[number % 6] + number as u64 / 12, line(number))));
    missed.push((now + 3 * MINUTE, "last missed".to_owned()));
    missed.chunks(1_000).chain([&missed[..9]]).for_each(|part| push(&client, part.iter().cloned()));
    tail.signal("CONT");
    tail.wait_for("last missed");
    push(&client, [(now_nanos(), "live")]);

    let text = tail.wait_for("live");
    let mut printed = Vec::from_iter(text.lines());
    let others = ["older", "newest", "late", "live"];
    let mut expected = Vec::from_iter(missed.iter().map(|(_, line)| &**line).chain(others));
    [&mut printed, &mut expected].into_iter().for_each(|lines| lines.sort_unstable());
    assert!(printed == expected, "{} of {} lines", printed.len(), expected.len());
}

#[test]
fn a_missed_entry_looks_like_a_live_one() {
    let _turn = Weight::Light.turn();
    let (mut mesh, now) = (Mesh::start(1, &[]), now_nanos());
    let client = mesh.client(0);
    let push = |time: u64, end: &str| {
        let line = json!({ "status": 500, "user": "bo", "app": "cart", "end": end }).to_string();
        let values = json!([[time.to_string(), line, { "user": "ann", "pod": "p", "trace_id": "7f" }]]);
        let body = json!({ "streams": [{ "stream": { "app": "shop" }, "values": values }] }).to_string();
        let answer = client.post("/loki/api/v1/push", &[("content-type", "application/json")], body.as_bytes());
        assert_eq!(answer.unwrap().status, 204);
    };
    push(now, "older");
    let queries = ["status:500", "{app=`shop`} | json | label_format app=`x`, new=pod | line_format `{{.end}}`"];
    let tails = queries.map(|query| Tailing::start(&mesh, &[query, "--output", "jsonl"]));
    tails.iter().for_each(|tail| _ = tail.wait_for("older"));
    push(now + 1, "live");
    tails.iter().for_each(|tail| _ = (tail.wait_for("live"), tail.signal("STOP")));
    mesh.nodes[0].kill9();
    mesh.nodes[0].restart();
    push(now + 2, "missed");
    for tail in tails {
        tail.signal("CONT");
        let text =
            tail.wait_for("missed").replace("missed", "live").replace(&(now + 2).to_string(), &(now + 1).to_string());
        let lines = Vec::from_iter(text.lines());
        assert!(lines.len() == 3 && lines[1] == lines[2], "{text}");
    }
}

#[test]
fn a_tail_tells_apart_entries_that_differ_only_in_their_metadata() {
    let _turn = Weight::Light.turn();
    let (mut mesh, now) = (Mesh::start(1, &[]), now_nanos());
    let client = mesh.client(0);
    let push =
        |user: &str| client.push(&json!({ "app": "shop" }), [json!([now.to_string(), "same", { "user": user }])]);
    push("ann");
    let tail = Tailing::start(&mesh, &[SHOP, "--output", "jsonl"]);
    tail.wait_for("ann");
    tail.signal("STOP");
    mesh.nodes[0].kill9();
    mesh.nodes[0].restart();
    push("bob");
    tail.signal("CONT");
    assert_eq!(tail.wait_for("bob").lines().count(), 2);
}

#[test]
fn any_node_continues_a_cursor_and_names_what_it_cannot_deliver() {
    let _turn = Weight::Light.turn();
    let (mut mesh, now) = (Mesh::start(2, &[("LOGMESH_COPIES", "1")]), now_nanos());
    push(&mesh.client(0), [(now, "before"), (now - 300 * MINUTE, "long before")]);
    let mut cursor = String::new();
    let mut round = |client: &Client| {
        let (mut lines, mut warnings) = (Vec::new(), 0);
        loop {
            let more = if cursor.is_empty() { String::new() } else { format!("&cursor={cursor}") };
            let answer = client.json(&format!("/logmesh/v1/tail/missed?query=%7Bapp%3D%22shop%22%7D{more}"));
            cursor = answer["cursor"].as_str().unwrap().to_owned();
            lines.extend(answer["entries"].as_array().unwrap().iter().map(|entry| entry["line"].clone()));
            warnings += answer["warnings"].as_array().unwrap().len();
            if answer["more"] == false {
                return (Value::from(lines), warnings);
            }
        }
    };
    assert_eq!(round(&mesh.client(0)).0, json!([]));
    push(&mesh.client(0), [(now - 300 * MINUTE, "late"), (now, "new")]);
    assert_eq!(round(&mesh.client(1)).0, json!(["late", "new"]));
    push(&mesh.client(1), [(now, "on the lost node")]);
    mesh.nodes[1].kill9();
    let (early, warnings) = round(&mesh.client(0));
    assert!(warnings > 0);
    mesh.nodes[1].restart();
    let mut all = early.as_array().unwrap().clone();
    eventually(LONG_TIMEOUT, "a complete round", || {
        let (lines, warnings) = round(&mesh.client(0));
        all.extend(lines.as_array().unwrap().clone());
        (warnings == 0).then_some(())
    });
    assert_eq!(all, ["on the lost node"]);
}

/// A running `logmesh tail`, and the file with its output.
struct Tailing(Process, tempfile::NamedTempFile);

impl Tailing {
    fn start(mesh: &Mesh, arguments: &[&str]) -> Self {
        let (mut command, file) = (Command::new(binary()), tempfile::NamedTempFile::new().unwrap());
        command.arg("tail").args(arguments).args(["--node", &mesh.client(0).url("")]);
        Self(Process(command.stdout(file.reopen().unwrap()).stderr(Stdio::inherit()).spawn().unwrap()), file)
    }

    /// Returns the output as soon as its last line has `text`.
    fn wait_for(&self, text: &str) -> String {
        let has_text =
            |all: &String| all.ends_with('\n') && all.lines().next_back().is_some_and(|it| it.contains(text));
        eventually(LONG_TIMEOUT, text, || fs::read_to_string(self.1.path()).ok().filter(has_text))
    }

    fn signal(&self, name: &str) {
        assert!(
            Command::new("sh").args(["-c", &format!("kill -{name} {}", self.0.0.id())]).status().unwrap().success()
        );
    }
}

fn push(client: &Client, entries: impl IntoIterator<Item = (u64, impl Into<String>)>) {
    let values = entries.into_iter().map(|(at, line)| [at.to_string(), line.into()]);
    client.push(&json!({ "app": "shop" }), Vec::from_iter(values));
}

const SHOP: &str = "{app=`shop`}";
const SECOND: u64 = 1_000_000_000;
const MINUTE: u64 = 60 * SECOND;
