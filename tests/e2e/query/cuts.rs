//! Commands print all that was asked for, or say that they have cut it.

use std::fs::{self, File};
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
    let (client, path) = (mesh.client(0), mesh.directory().join("printed"));
    push(&client, [(now - 60 * SECOND, "beyond the limit"), (now - 50 * SECOND, "older"), (now, "newest")]);
    let mut command = Command::new(binary());
    command.args(["tail", SHOP, "--limit", "2", "--output", "raw", "--node", &client.url("")]);
    let tail = Process(command.stdout(File::create(&path).unwrap()).stderr(Stdio::inherit()).spawn().unwrap());
    let wait_for = |line: &str| {
        eventually(LONG_TIMEOUT, line, || {
            fs::read_to_string(&path).ok().filter(|text| text.ends_with(&format!("{line}\n")))
        })
    };
    let signal = |name| Command::new("sh").args(["-c", &format!("kill -{name} {}", tail.0.id())]).status().unwrap();
    wait_for("newest");

    signal("STOP");
    mesh.nodes[0].kill9();
    mesh.nodes[0].restart();
    // These need more than one page. Some are older than the newest printed entry, some have its time, and some are dated ahead.
    let times = [now - 10 * SECOND, now, now + 1, now + 120 * SECOND];
    let mut missed =
        Vec::from_iter((0..6_000).map(|number| (times[number % 4] + number as u64 / 8, format!("n={number}"))));
    missed.push((now + 180 * SECOND, "last missed".to_owned()));
    push(&client, missed.iter().cloned());
    signal("CONT");
    wait_for("last missed");
    push(&client, [(now_nanos(), "live")]);

    let text = wait_for("live");
    let mut printed = Vec::from_iter(text.lines());
    let mut expected = Vec::from_iter(missed.iter().map(|(_, line)| &**line).chain(["older", "newest", "live"]));
    [&mut printed, &mut expected].into_iter().for_each(|lines| lines.sort_unstable());
    assert!(printed == expected, "{} of {} lines", printed.len(), expected.len());
}

fn push(client: &Client, entries: impl IntoIterator<Item = (u64, impl Into<String>)>) {
    let values = entries.into_iter().map(|(at, line)| [at.to_string(), line.into()]);
    client.push(&json!({ "app": "shop" }), Vec::from_iter(values));
}

const SHOP: &str = "{app=`shop`}";
const SECOND: u64 = 1_000_000_000;
