//! The status tells which entries of the journal are missing, with the real journald and `journalctl`.

use std::os::unix::fs::PermissionsExt;

use serde_json::Value;

use super::host::{Host, Process, wait_count};
use super::writers::journald;
use crate::harness::{LONG_TIMEOUT, Node, NodePlan, Weight, binary, eventually, find_all, run_logmesh};

#[test]
fn entries_that_are_vacuumed_during_a_downtime_are_a_gap() {
    let _turn = Weight::Light.turn();
    let Some((host, journald)) = start_journald() else { return };
    write(&host, &journald, "read", 3);
    let mut node = host.plan().start();
    node.wait_ready();
    wait_count(&node, r#"{app="read"}"#, 3);
    // The first round deletes only entries that were read.
    for (unread, gaps) in [(0, 0), (50, 1)] {
        assert!(node.terminate().success());
        write(&host, &journald, "unread", unread);
        host.run(&format!("{} journalctl --rotate --vacuum-size=1", enter(&journald)));
        write(&host, &journald, &format!("after{gaps}"), 1);
        node.restart();
        wait_count(&node, &format!(r#"{{app="after{gaps}"}}"#), 1);
        let source = journal_status(&node, |source| source["records"].as_u64() > Some(0));
        assert_eq!((&source["gaps"], &source["lost_entries"]), (&gaps.into(), &unread.into()), "{source}");
    }
    wait_count(&node, r#"{job="systemd-journal"} | collect_gap="journal" |= "50 unread""#, 1);
    let (_, shown, _) = run_logmesh(&["status", "--node", &node.client().url("")]);
    assert!(shown.contains("gaps: 1, where journald deleted 50 unread entries"), "{shown}");
}

#[test]
fn a_journal_that_may_not_be_read_fails_the_status() {
    let _turn = Weight::Light.turn();
    let Some((host, journald)) = start_journald() else { return };
    write(&host, &journald, "hidden", 1);
    drop(journald);
    // Without its capabilities, root is an ordinary user. One readable file keeps `journalctl` from failing.
    let drops = "--bounding-set=-dac_override,-dac_read_search --inh-caps=-all";
    host.append("weak", &format!("#!/bin/sh\nexec setpriv {drops} '{}' \"$@\"\n", binary().display()));
    std::fs::set_permissions(host.path("weak"), PermissionsExt::from_mode(0o700)).expect("the file is ours");
    host.run("cd run/log/journal/*; cp system.journal user-1.journal");
    for closed in ["run/log/journal/*/system.journal", "run/log/journal/*", "run/log/journal"] {
        host.run(&format!("chown 4711:4712 {closed}; chmod o= {closed}"));
        let mut node = NodePlan { binary: Some(host.path("weak").into()), ..host.plan() }.start();
        node.wait_ready();
        journal_status(&node, |source| source["problem"].is_string());
        let (status, shown, errors) = run_logmesh(&["status", "--check", "--node", &node.client().url("")]);
        let advice = "(its group is 4712); add the node's user to the group systemd-journal";
        assert!(!status.success() && (shown.clone() + &errors).contains(advice), "{closed}: {shown}{errors}");
    }
}

#[test]
fn a_missing_machine_id_fails_the_status() {
    let _turn = Weight::Light.turn();
    let Some((host, journald)) = start_journald() else { return };
    write(&host, &journald, "shop", 1);
    // In its own namespace, the node sees this journal instead of that of the machine, and no id.
    let hide = format!(
        "mount --bind {} /run; mount -t tmpfs none /var/log; [ ! -e /etc/machine-id ] || mount --bind /dev/null /etc/machine-id",
        host.path("run")
    );
    let script = format!(
        "#!/bin/sh\nexec unshare --mount sh -ec '{hide}; exec \"$0\" \"$@\"' '{}' \"$@\"\n",
        binary().display()
    );
    host.append("nameless", &script);
    std::fs::set_permissions(host.path("nameless"), PermissionsExt::from_mode(0o700)).expect("the file is ours");
    let plan = host.plan().set("LOGMESH_COLLECT_ROOT", "/").set("LOGMESH_COLLECT_SOURCES", "journal");
    let mut node = NodePlan { binary: Some(host.path("nameless").into()), ..plan }.start();
    node.wait_ready();
    journal_status(&node, |source| source["problem"].as_str().is_some_and(|it| it.contains("/etc/machine-id")));
    assert!(!run_logmesh(&["status", "--check", "--node", &node.client().url("")]).0.success());
}

#[test]
fn imported_rules_and_stages_apply_to_the_journal() {
    let _turn = Weight::Light.turn();
    let Some((host, journald)) = start_journald() else { return };
    let config = r#"
scrape_configs:
  - journal: { labels: { job: system } }
    relabel_configs:
      - { source_labels: [__journal_syslog_identifier], regex: sh.p, action: keep }
      - { source_labels: [__journal_priority_keyword, __journal__transport], separator: /, target_label: kind }
    pipeline_stages:
      - match: { selector: '{job="system", kind="info/stdout"} |= "2"', action: drop }
      - replace: { expression: (3), replace: three }
"#;
    host.append("promtail.yaml", config);
    let (status, settings, warnings) = run_logmesh(&["import", &host.path("promtail.yaml")]);
    assert!(status.success() && warnings.is_empty(), "{warnings}");
    host.append("logmesh.toml", &settings);
    ["other", "shop"].into_iter().for_each(|app| write(&host, &journald, app, 3));
    let mut node = host.plan().set("LOGMESH_CONFIG", &host.path("logmesh.toml")).start();
    node.wait_ready();
    wait_count(&node, r#"{kind="info/stdout"} |= "three""#, 1);
    assert_eq!(Vec::from_iter(find_all(&node.client(), r#"{job="system"}"#).lines.into_keys()), ["1", "three"]);
}

pub(crate) fn start_journald() -> Option<(Host, Process)> {
    let host = Host::with_tools(&["journalctl", "setpriv"])?;
    host.append("etc/machine-id", "0123456789abcdef0123456789abcdef\n");
    let settings = "[Journal]\nStorage=volatile\nReadKMsg=no\nAudit=\nRuntimeKeepFree=1M\nRuntimeMaxFileSize=1M\n";
    host.append("etc/systemd/journald.conf", settings);
    let journald = journald(&host, "");
    Some((host, journald))
}

fn enter(journald: &Process) -> String {
    format!("nsenter --mount --target {}", journald.0.id())
}

/// Writes entries, and waits until the journal has them.
pub(crate) fn write(host: &Host, journald: &Process, app: &str, count: u32) {
    host.run(&format!("seq {count} | {} systemd-cat -t {app}", enter(journald)));
    let has_all = format!("[ $(journalctl -q --root=. -t {app} | wc -l) = {count} ]");
    host.run(&format!("timeout 60 sh -c 'until {has_all}; do sleep 0.1; done'"));
}

fn journal_status(node: &Node, is_ready: impl Fn(&Value) -> bool) -> Value {
    eventually(LONG_TIMEOUT, "the status of the journal", || {
        let source = node.client().json("/logmesh/v1/status")["collect"]["sources"][0].clone();
        (source["name"] == "journal" && is_ready(&source)).then_some(source)
    })
}
