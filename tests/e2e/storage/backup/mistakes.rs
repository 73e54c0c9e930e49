//! Restores of a part, of old records, and after wrong commands.

use super::{HOUR, ask, count, delete, push_hour, run_to_end};
use crate::harness::{LONG_TIMEOUT, Mesh, Weight, eventually, now_nanos};

#[test]
fn a_drill_gets_the_alerts_of_production_but_not_its_receivers() {
    let _turn = Weight::Light.turn();
    let [old, new] = [(); 2].map(|()| Mesh::start(1, &[]));
    let (place, pager) = (old.directory().join("backups"), crate::harness::webhook::Webhook::start());
    push_hour(&old.client(0), now_nanos(), 2, 10);
    old.client(0).run(&format!("alerts receiver add pager --webhook {}", pager.url()));
    old.client(0).run("alerts add Failures {app=`a`} --above 0");
    old.client(0).run(&format!("backup --to {}", place.display()));
    let restore = |flags: &str| new.client(0).run(&format!("restore --from {}{flags}", place.display()));
    let has_pager = || new.client(0).run("alerts receiver list").contains("pager");
    let said = restore(" --drill");
    assert!(!has_pager() && said.contains("pager is left out"), "{said}");
    assert!(new.client(0).run("alerts list").contains("Failures"));
    restore("");
    assert!(has_pager());
}

#[test]
fn a_restore_selects_tenants_and_hours_and_loses_no_old_hour_silently() {
    let _turn = Weight::Light.turn();
    let (old, mut new, now) = (Mesh::start(1, &[]), Mesh::start(1, &[("LOGMESH_RETENTION", "2d")]), now_nanos());
    let place = old.directory().join("backups");
    [2, 5, 100].into_iter().for_each(|hour| push_hour(&old.client(0), now, hour, 10));
    run_to_end(&old.nodes[0], "limits set bytes_per_second 70MiB").ok();
    run_to_end(&old.nodes[0], &format!("backup --to {}", place.display())).ok();
    let restore = |flags: &str| run_to_end(&new.nodes[0], &format!("restore --from {} {flags}", place.display()));
    let client = new.client(0);
    let counts = || ["default", "shop"].map(|tenant| count(&client, tenant, WEB));
    assert!(restore("--dry-run").ok().contains("limits: 1 restored"));
    assert!(restore("--tenant nobody --since 1d").fails(1).contains("no records of these tenants"));
    assert!(restore("--backup 20200101T000000.000Z").fails(2).contains("has no backup"));
    assert_eq!(counts(), [0, 0]);
    restore(&format!("--tenant shop --start {} --end {}", now - 6 * HOUR, now - 4 * HOUR)).ok();
    assert_eq!(counts(), [0, 10]);
    let said = run_to_end(&new.nodes[0], &format!("backup --to {}", place.display())).fails(2);
    assert!(said.contains("lacks most of its records"), "a drill must not write the newest backup: {said}");
    assert!(!run_to_end(&new.nodes[0], "limits").ok().contains("70MiB"));

    let said = restore("--records-only").fails(1);
    assert!(said.contains("older than its retention of 2d") && said.contains("--extend-retention"), "{said}");
    assert_eq!(counts(), [20, 20]);
    assert!(restore("--skip-expired").ok().contains("mesh.retention stays 2d"));
    assert!(restore("--extend-retention 3d").ok().contains("mesh.retention: 2d -> 8d"));
    new.nodes[0].kill9();
    new.nodes[0].restart();
    assert_eq!(counts(), [30, 30]);
}

#[test]
fn a_rewind_takes_back_wrong_commands_but_no_erasure_and_no_revocation() {
    let _turn = Weight::Light.turn();
    let (mesh, now) = (Mesh::start(1, &[("LOGMESH_HTTP_AUTH", "tokens")]), now_nanos());
    let (node, client, place) = (&mesh.nodes[0], mesh.client(0), mesh.directory().join("backups"));
    let (backup, restore) = (format!("backup --to {}", place.display()), format!("restore --from {}", place.display()));
    let token = mesh.token("push,read,save,alert,delete");
    [2, 100].into_iter().for_each(|hour| push_hour(&client, now, hour, 10));
    run_to_end(node, &backup).ok();
    for words in [&backup, &restore] {
        assert!(run_to_end(node, &format!("{words} --token {token}")).fails(1).contains("needs the right `admin`"));
    }

    delete(&client, "{app=\"web\"} |= \"id=1\"");
    run_to_end(node, "delete {app=\"web\"}|=\"id=2\" --since 10d --now --yes").ok();
    for words in ["set mesh.retention 2d", "retention apply --yes", "limits set bytes_per_second 70MiB"] {
        run_to_end(node, words).ok();
    }
    run_to_end(node, &format!("token revoke {token}")).ok();
    eventually(LONG_TIMEOUT, "the old hour is dropped", || (count(&client, "shop", WEB) == 10).then_some(()));
    assert!(run_to_end(node, &restore).fails(1).contains("1 hour were not restored"));
    assert!(run_to_end(node, &format!("{restore} --rewind")).fails(1).contains("--yes"));
    assert_eq!(count(&client, "default", WEB), 8);

    let said = run_to_end(node, &format!("{restore} --rewind --yes")).ok();
    for part in ["mesh.retention: 2d -> 30d", "cancelled, so its records return", "are erased and stay so", "removed"] {
        assert!(said.contains(part), "{part}: {said}");
    }
    assert_eq!(["default", "shop"].map(|tenant| count(&client, tenant, WEB)), [18, 20]);
    assert_eq!(client.with_token(&token).get("/loki/api/v1/labels").unwrap().status, 401);
    eventually(LONG_TIMEOUT, "the audit trail has the backup and the restore", || {
        // These queries are audited, too, and would displace the records.
        let query = r#"{service_name=~".+"} | event=~"backup|restore""#;
        let found = ask(&client, "logmesh:audit", "query_range", &[("query", query)]).to_string();
        ["/backup/state", "/backup/extents", "/restore/object"].iter().all(|path| found.contains(path)).then_some(())
    });
}

const WEB: &str = "{app=\"web\"}";
