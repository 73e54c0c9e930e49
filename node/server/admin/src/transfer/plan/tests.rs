//! Tests which parts of a snapshot a restore applies.

use std::time::Duration;

use logmesh_api::transfer::{ALWAYS, Volume};
use logmesh_protocol::id::NodeId;
use logmesh_protocol::retention::Definitions;
use logmesh_protocol::segment::Class;
use logmesh_protocol::time::TimeRange;
use logmesh_settings::config::MeshWide;

use super::*;

#[test]
fn a_setting_is_restored_only_if_it_fits_and_deletes_nothing() {
    for (present, backup, rewinds, expected) in [
        ("", "mesh.copies=1:2", false, "mesh.copies: 3 -> 2"),
        ("", "mesh.copies=1:5", false, "mesh.copies stays 3, because this mesh has fewer nodes; the backup has 5"),
        ("mesh.copies=1:1", "mesh.copies=9:2", false, "mesh.copies stays 1, because this mesh has its own value"),
        ("mesh.copies=1:1", "", true, "mesh.copies: 1 -> 3"),
        ("", "mesh.retention=1:7200000", true, "because this mesh has older logs; the backup has 2h"),
        ("", "mesh.retention=1:345600000", false, " -> 4d"),
    ] {
        let said = said(&state(present, &[]), &state(backup, &[]), &StateRequest { rewinds, ..request() });
        assert!(said.contains(expected), "{present} {backup}: {said}");
    }
}

#[test]
fn queries_look_for_samples_after_a_restore_without_their_rule() {
    for (action, expected) in [("sample", 1), ("drop", 0)] {
        let backup = state("", &[("rule/a", &format!(r#"{{"action":"{action}","regex":"ping"}}"#))]);
        let (mut present, request) = (state("", &[]), StateRequest { has_policies: false, ..request() });
        present.policies.merge(Plan::new(&present, &backup, &request, &facts()).policies);
        assert_eq!(discards(&present.policies).len(), expected, "{action}");
    }
}

#[test]
fn classes_keep_the_restored_records() {
    let backup = state("", &[("retention/class/a", "7 86400/1000 86400/1000"), ("retention/kept/7", "1 2")]);
    let volume = Volume { oldest: Window(NOW.0 - 24 * 50), bytes: 2000 };
    let request = StateRequest { volumes: [(Class(7), volume), (Class(0), volume)].into(), ..request() };
    let plan = Plan::new(&state("", &[]), &backup, &request, &facts());
    assert_eq!((plan.retention_rows.len(), plan.policies.len(), plan.classes[0].1.budget_bytes), (1, 0, None));
    assert_eq!(plan.report.keeping[&Class(7)].unexpired_from, Window(NOW.0 - 24));
    let extended = StateRequest { extension: Some(Duration::from_hours(48)), ..request };
    let report = Plan::new(&backup, &backup, &extended, &facts()).report;
    assert!(report.keeping.values().all(|keeping| keeping.life == Duration::from_hours(52 * 24)), "{report:?}");
    assert!(report.notes[0].contains("its oldest hours will be evicted"), "{report:?}");
}

#[test]
fn a_warning_about_an_eviction_ends_only_for_the_hours_that_are_back() {
    let class = ("retention/class/a", "7 86400/1000 86400/1000");
    let evicted = |before| state("", &[class, ("retention/evicted/7", before)]);
    let (raised, mut in_force) = (evicted("0000000100"), evicted("0000000100"));
    in_force.policies.merge(Definitions::of(&raised.policies).named("a").unwrap().eviction(Window(60)));
    let hours = |start, end| TimeRange { start: Window(start).start(), end: Window(end).start() };
    let whole = || StateRequest { restored_until: Some(Window(100).start()), ..request() };
    for (present, backup, request, expected) in [
        (&raised, "0000000000", whole(), (0, 0)),
        (&raised, "0000000040", whole(), (0, 40)),
        (&raised, "0000000100", whole(), (0, 100)),
        (&in_force, "0000000040", whole(), (60, 60)),
        (&raised, "0000000040", StateRequest { range: hours(70, 100), ..whole() }, (0, 70)),
        (&raised, "0000000040", StateRequest { range: hours(0, 99), ..whole() }, (0, 100)),
        (&raised, "0000000040", StateRequest { tenants: vec!["t".to_owned()], ..whole() }, (0, 100)),
        (&raised, "0000000040", StateRequest { restored_until: Some(Window(99).start()), ..whole() }, (0, 100)),
    ] {
        let mut table = present.policies.clone();
        table.merge(Plan::new(present, &evicted(backup), &request, &facts()).retention_rows);
        let class = *Definitions::of(&table).named("a").unwrap();
        assert_eq!((class.kept_from.0, class.evicted_before.0), expected, "{backup} {request:?}");
    }
}

#[test]
fn only_a_rewind_takes_changes_back_and_no_token_returns_or_locks_out() {
    let mut backup = state("", &[("limit/a", "1"), ("token/old", "x"), ("token/mine", "x"), ("placement/shed/x", "1")]);
    let mut present = state("", &[("limit/a", "2"), ("rule/b", "x"), ("token/old", "x"), ("token/mine", "x")]);
    present.policies.merge(present.policies.remove("token/old"));
    backup.policies.merge(backup.policies.remove("token/mine"));
    for (rewinds, expected) in [(false, "limit/a=2 rule/b=x token/mine=x"), (true, "limit/a=1 token/mine=x")] {
        let mut table = present.policies.clone();
        table.merge(Plan::new(&present, &backup, &StateRequest { rewinds, ..request() }, &facts()).policies);
        assert_eq!(
            Vec::from_iter(table.with_prefix("").map(|(key, value)| format!("{key}={value}"))).join(" "),
            expected
        );
    }
}

#[test]
fn a_rewind_cancels_later_requests_but_no_erasure() {
    let [old, later, erased] = ["old", "later", "erased"].map(|query| {
        let (tenant, at, node) = ("t".to_owned(), NOW.start(), NodeId::from_bytes([1; 32]));
        Deletion { tenant, query: query.to_owned(), start: at, end: at, created: at, node, is_cancelled: false }
    });
    let (mut present, mut backup) = (state("", &[]), state("", &[]));
    backup.deletions.merge([old.clone()]);
    present.deletions.merge([later.clone(), erased.erasure(), erased]);
    let planned = |request| Plan::new(&present, &backup, &request, &facts()).deletions;
    assert_eq!(planned(request()), std::slice::from_ref(&old));
    assert_eq!(planned(StateRequest { rewinds: true, ..request() }), [old, Deletion { is_cancelled: true, ..later }]);
    assert_eq!(planned(StateRequest { rewinds: true, tenants: vec!["other".to_owned()], ..request() }), []);
}

#[test]
fn without_the_archive_of_the_backup_the_nodes_keep_its_terms() {
    let classes =
        [("retention/class/a", "7 60/9 60/9 864000 864000"), ("retention/class/default", "0 1/ 1/ 86400000 0")];
    let backup = state("", &[("archive/id", "a"), ("archive/hours/0/0", "0:1:1"), classes[0], classes[1]]);
    let plan = |joins_archive: bool| {
        let plan = Plan::new(&state("", &[]), &backup, &request(), &Facts { joins_archive, ..facts() });
        let days = [0, 7].map(|class| plan.report.keeping[&Class(class)].life.as_secs() / 86_400);
        assert_eq!(days, [1000, 10], "{joins_archive}");
        let mut table = state("", &[]).policies;
        table.merge(plan.retention_rows.clone());
        let class = *Definitions::of(&table).named("a").unwrap();
        assert_eq!(class.wanted.archive.is_some(), joins_archive, "no notice period keeps it");
        (plan.retention_rows.len(), plan.settings.len(), plan.classes.iter().any(|(_, it)| it.archive.is_some()))
    };
    assert_eq!([true, false].map(plan), [(3, 0, false), (1, 1, false)]);
}

#[test]
fn a_takeover_never_shortens_the_term_that_the_archive_has() {
    // Each row has a version, the wanted term of the archive and the previous one.
    let class = |row: Option<(i64, u64, u64)>| {
        let row = row.map(|(version, wanted, previous)| PolicyRow {
            version: Timestamp::from_nanos(version),
            ..PolicyRow::new("retention/class/default", format!("0 {0}/ {0}/ {wanted} {previous}", u64::MAX))
        });
        let mut state = state("", &[]);
        state.policies.merge(row);
        state
    };
    for (present, backup, archived, rewinds, expected) in [
        (None, (1, 7, 0), (2, 99, 7), false, (99, 99)),
        (None, (1, 7, 0), (2, 99, 7), true, (99, 99)),
        (None, (3, 7, 7), (2, 99, 7), false, (99, 99)),
        (None, (3, 99, 7), (2, 7, 0), false, (99, 99)),
        (None, (1, 99, 0), (2, 7, 99), false, (7, 99)),
        (None, (1, 99, 0), (2, 7, 99), true, (99, 99)),
        (Some((5, 0, 0)), (1, 7, 0), (2, 99, 7), false, (99, 99)),
    ] {
        let (present, request) = (class(present), StateRequest { rewinds, ..request() });
        let merged = with_archived(&class(Some(backup)), &class(Some(archived)), &request, true).unwrap();
        let mut table = present.policies.clone();
        table.merge(Plan::new(&present, &merged, &request, &Facts { joins_archive: true, ..facts() }).retention_rows);
        let class = *Definitions::of(&table).named("default").unwrap();
        let seconds = [class.wanted.archive, class.archive_max()].map(|term| term.unwrap().as_secs());
        assert_eq!((seconds[0], seconds[1]), expected, "{backup:?} {archived:?} {rewinds}");
    }
}

fn said(present: &Snapshot, backup: &Snapshot, request: &StateRequest) -> String {
    let report = Plan::new(present, backup, request, &facts()).report;
    [report.changes, report.notes].concat().join("|")
}

fn state(changes: &str, rows: &[(&str, &str)]) -> Snapshot {
    let mut settings = MeshWide::default().to_settings();
    settings.merge(&changes.parse().unwrap());
    Snapshot { policies: rows.iter().copied().collect(), settings, ..Snapshot::default() }
}

fn request() -> StateRequest {
    let (range, volumes) = (ALWAYS, BTreeMap::new());
    StateRequest {
        rewinds: false,
        has_policies: true,
        tenants: Vec::new(),
        range,
        volumes,
        extension: None,
        restored_until: None,
    }
}

fn facts() -> Facts {
    let (oldest, token) = (Some(Window(NOW.0 - 48)), Some("mine".to_owned()));
    Facts { now: NOW.start(), holders: 3, oldest, token, joins_archive: false, is_drill: false }
}

const NOW: Window = Window(500_000);
