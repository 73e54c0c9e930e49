//! `logmesh run --collect` with real writers. The tests print their tables with `--nocapture`.

mod gaps;
pub(crate) mod host;
pub(crate) mod journal;
mod kubernetes;
mod leaving;
mod load;
mod pods;
mod promtail;
mod saved;
mod writers;

use std::thread;
use std::time::Duration;

use crate::harness::{FaultyDisk, LONG_TIMEOUT, Node, Weight, count, eventually, find_all, run_logmesh};
use host::{Host, sources, wait_count};
use writers::Writer;

#[test]
fn kills_neither_lose_nor_repeat_a_line() {
    let _turn = Weight::Alone.turn();
    let Some(host) = Host::with_tools(&["journalctl", "logrotate", "conmon"]) else { return };
    let writers = vec![
        writers::journal(&host),
        writers::rotated(&host, "create"),
        writers::rotated(&host, "copytruncate"),
        writers::syslog(&host),
        writers::conmon(&host),
        writers::imitated_docker(&host),
    ];
    let node = check_exactly_once(&host, writers);
    wait_count(&node, r#"{job="systemd-journal", host="a", app="earlier"} | detected_level="error" | uid="0""#, 1);
}

#[test]
#[ignore = "starts a Docker engine; run it with make soak-collect"]
fn kills_neither_lose_nor_repeat_a_line_of_a_real_docker() {
    let _turn = Weight::Alone.turn();
    let Some(host) = Host::with_tools(&["dockerd", "docker", "busybox"]) else { return };
    check_exactly_once(&host, vec![writers::docker(&host)]);
}

#[test]
fn a_late_line_is_collected_while_the_clock_is_in_doubt() {
    let (_turn, host) = (Weight::Light.turn(), Host::new());
    host.append("promtail.yaml", &include_str!("collect/promtail.yaml").replace("ROOT/", &host.path("")));
    host.append("logmesh.toml", &run_logmesh(&["import", &host.path("promtail.yaml")]).1);
    host.append("shop/a.log", "");
    let mut node = host.plan().set("LOGMESH_CONFIG", &host.path("logmesh.toml")).set("LOGMESH_RETENTION", "1d").start();
    node.wait_ready();
    crate::mesh::clocks::restart_with_clock(&mut node, "+2h");
    // The first line is too old only by the clock that is in doubt.
    for hours_ago in [23, 0] {
        let at = jiff::Timestamp::now() - Duration::from_hours(hours_ago);
        host.append("shop/a.log", &format!("{},000 INFO ann {hours_ago}\n", at.strftime("%d/%m/%Y %H:%M:%S")));
    }
    eventually(LONG_TIMEOUT, "both lines are stored", || {
        let query = [("query", r#"sum(count_over_time({job="shop"}[48h]))"#)];
        let reply = node.client().get_with("/loki/api/v1/query", &query).ok()?;
        (reply.json()["data"]["result"][0]["value"][1] == "2").then_some(())
    });
}

#[test]
fn an_imported_configuration_collects_and_the_status_tells_what_was_skipped() {
    let (_turn, host) = (Weight::Light.turn(), Host::new());
    host.append("promtail.yaml", &include_str!("collect/promtail.yaml").replace("ROOT/", &host.path("")));
    let (status, settings, notes) = run_logmesh(&["import", &host.path("promtail.yaml")]);
    assert!(status.success(), "{notes}");
    let expected = ["shop: stage 9 (metrics)", "journal: journal.max_age", "journal: the relabel rule labelmap"];
    assert!(notes.lines().count() == 3 && expected.iter().all(|note| notes.contains(note)), "{notes}");
    host.append("logmesh.toml", &settings);
    host.append("shop/a.log", "31/01/2001 10:00:00,123 INFO ann too old\n");
    let mut node = host.plan().set("LOGMESH_CONFIG", &host.path("logmesh.toml")).start();
    node.wait_ready();
    let too_old = |node: &Node| node.client().metric("logmesh_collect_too_old_total");
    eventually(LONG_TIMEOUT, "the old line is counted", || (too_old(&node) == Some(1.0)).then_some(()));
    let (_, shown, _) = run_logmesh(&["status", "--node", &node.client().url("")]);
    assert!(shown.contains("SOURCE") && shown.contains("older than the retention: 1"), "{shown}");

    assert!(node.terminate().success());
    let now = jiff::Timestamp::now().strftime("%d/%m/%Y %H:%M:%S,000");
    host.append("shop/a.log", &format!("{now} INFO bob GET /health\n{now} WARN bob \x1b[1mslow\n  at pay\n"));
    node.restart();
    wait_count(&node, r#"{job="shop", site="north", level="WARN"} |= "slow\n  at pay" | user="bob""#, 1);
    assert_eq!(count(&node.client(), r#"{job="shop"}"#), 1);
    eventually(LONG_TIMEOUT, "the dropped line is counted", || (sources(&node, "dropped") == 1).then_some(()));
    assert_eq!(too_old(&node), Some(0.0), "a position is stored even without records");
}

#[test]
fn the_status_quotes_collected_records_only_to_their_readers() {
    let (_turn, host) = (Weight::Light.turn(), Host::new());
    let job = format!("[[collect.jobs]]\nname = 'shop'\npaths = ['{}']\n", host.path("shop/*.log"));
    host.append(
        "logmesh.toml",
        &format!("{job}labels = {{ a = 'classified', b = 'c', d = 'e' }}\n[limits]\nlabel_names_max = 2\n"),
    );
    host.append("shop/classified.log", "a line with too many labels and no time\n");
    let plan = host.plan().set("LOGMESH_CONFIG", &host.path("logmesh.toml")).set("LOGMESH_HTTP_AUTH", "tokens");
    let mut node = plan.start();
    node.wait_ready();
    for (scope, is_shown) in [("--tenant default", true), ("--tenant bank", false), ("--selector {a=`b`}", false)] {
        let client = node.client().with_token(&crate::access::tokens::create(&node, &format!("--right read {scope}")));
        let status = eventually(LONG_TIMEOUT, "the record has a warning", || {
            let status = client.json("/logmesh/v1/status");
            status["collect"].to_string().contains(r#""setting":"timestamp""#).then_some(status)
        });
        assert_eq!(status.to_string().contains("classified"), is_shown, "{scope}: {status}");
        assert_eq!(status["collect"]["rejected"], 0, "{status}");
        if is_shown {
            let query = [("query", r#"{job="shop"} | a="classified" | d="e""#)];
            let found = client.get_with("/loki/api/v1/query_range", &query).unwrap().text();
            assert!(found.contains("too many labels"), "{found}");
        }
    }
}

#[test]
fn an_import_reads_merges_and_the_expressions_of_go_and_names_each_difference() {
    let _turn = Weight::Light.turn();
    let host = Host::new();
    host.append("promtail.yaml", include_str!("collect/differences.yaml"));
    let (status, settings, notes) = run_logmesh(&["import", &host.path("promtail.yaml")]);
    assert!(status.success(), "{notes}");
    let expected = ["stage 1 (drop)", "max_lines", "__meta_docker_network_ip"];
    assert!(notes.lines().count() == 3 && expected.iter().all(|note| notes.contains(note)), "{notes}");
    for part in [r#"{ env = "prod", job = "b" }"#, r#"timestamp = "none""#, r"(?:^\{)"] {
        assert!(settings.contains(part), "{part}: {settings}");
    }
}

/// Writes lines to a healthy node, and then while the node is killed again and again.
fn check_exactly_once(host: &Host, mut writers: Vec<Writer<'_>>) -> Node {
    // With a slow fsync, many kills happen after a write and before its confirmation.
    let disk = FaultyDisk::new(host.path("").as_ref());
    disk.fail(&["sync 50 .log"]);
    let mut node = disk.beneath(host.plan()).set("LOGMESH_COLLECT_PATHS", &host.path("srv/*.log")).start();
    node.wait_ready();
    println!("| source and writer | kills | sent | found | lost | repeated |\n|---|---|---|---|---|---|");
    for (kills, rounds) in [(0, 5), (KILLS, KILLS)] {
        let (prefix, mut sent) = (format!("kills={kills} "), Vec::new());
        for round in 0..rounds {
            thread::scope(|scope| {
                let killer = scope.spawn(|| (kills > 0).then(|| kill_at_random(&mut node, round)));
                for _ in 0..BURSTS {
                    // Container runtimes split the long line.
                    let line = |at| format!("{prefix}{at} {}", "x".repeat(if at % 199 == 0 { 20_000 } else { 20 }));
                    let lines: Vec<String> = (sent.len()..).take(20).map(line).collect();
                    writers.iter_mut().for_each(|writer| (writer.write)(&lines));
                    sent.extend(lines);
                    thread::sleep(ROUND / BURSTS);
                }
                killer.join().expect("the node restarts");
            });
        }
        node.wait_ready();
        for writer in &writers {
            check_lines(&node, (writer, kills), &prefix, &sent);
        }
    }
    node.assert_no_panic();
    node
}

/// Kills the node and starts it with a new label. Queries merge equal entries of one stream, which would hide a repeat.
fn kill_at_random(node: &mut Node, round: u32) {
    let (client, began) = (node.client(), std::time::Instant::now());
    let accepted = || client.metric("logmesh_records_total");
    let (before, wait) = (accepted(), ROUND.mul_f64(rand::random()));
    // Every second kill aims at a write to the store, which directly follows a change of this counter.
    if round.is_multiple_of(2) {
        thread::sleep(wait);
    } else {
        while accepted() == before && began.elapsed() < ROUND {
            thread::sleep(ROUND / 100);
        }
        thread::sleep(wait / 10);
    }
    node.kill9();
    node.plan = node.plan.clone().set("LOGMESH_COLLECT_LABELS", &format!("run={round}"));
    node.start();
    eventually(LONG_TIMEOUT, "the node answers", || client.get("/live").ok());
}

fn check_lines(node: &Node, (writer, kills): (&Writer, u32), prefix: &str, sent: &[String]) {
    let query = format!("{} |= {prefix:?}", writer.selector);
    wait_count(node, &query, sent.len() as u64);
    let found = find_all(&node.client(), &query).lines;
    let distinct: std::collections::BTreeSet<&str> =
        found.keys().filter_map(|line| line.get(line.find(prefix)?..)).collect();
    let total = found.values().sum::<u64>() as usize;
    let (lost, repeated) =
        (sent.iter().filter(|line| !distinct.contains(line.as_str())).count(), total - distinct.len());
    println!("| {} | {kills} | {} | {total} | {lost} | {repeated} |", writer.name, sent.len());
    assert_eq!((total, lost, repeated), (sent.len(), 0, 0), "{}", writer.name);
}

const KILLS: u32 = 20;
/// The time within which the node is killed once, and the number of writes in this time.
const ROUND: Duration = Duration::from_millis(500);
const BURSTS: u32 = 10;
