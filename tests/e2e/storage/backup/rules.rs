//! Buckets with lifecycle rules and with Object Lock.

use super::{Ran, count, push_hour, run_to_end, start_in};
use crate::harness::s3::{Class, Lock};
use crate::harness::{LONG_TIMEOUT, Mesh, S3, Weight, eventually, now_nanos};

#[test]
fn no_backup_is_complete_or_intact_with_objects_in_glacier() {
    let _turn = Weight::Light.turn();
    let (s3, old, new, now) = (S3::start(), Mesh::start(1, &[]), Mesh::start(1, &[]), now_nanos());
    let command = |words: &str| Ran::of(start_in(&s3, &old.nodes[0], words));
    let restore = || Ran::of(start_in(&s3, &new.nodes[0], "restore --from"));
    [5, 6].into_iter().for_each(|hour| push_hour(&old.client(0), now, hour, 10));
    command("backup --to").ok();
    for class in ["GLACIER_IR", "DEEP_ARCHIVE"] {
        s3.move_to("logs", Class::Readable(class));
        assert_eq!(command("backup --json --to").json()["new_objects"], 0);
    }
    command("backup verify --from").ok();

    s3.move_to("logs/v1/0", Class::Cold("GLACIER"));
    assert!(!command("backup list --from").ok().contains("complete"));
    assert!(command("backup prune --keep 1 --yes --from").ok().contains("0 of 3 backups"));
    for said in [command("backup verify --from").fails(1), restore().fails(1)] {
        assert!(said.contains("lifecycle rule") && !said.contains("damaged"), "{said}");
    }
    assert!(command("backup --to").ok().contains("copies their records again"));
    restore().ok();
    assert_eq!(count(&new.client(0), "shop", WEB), 20);

    // The manifests and the label move, too.
    s3.move_to("logs", Class::Cold("INTELLIGENT_TIERING"));
    let made = command("backup --json --to").json();
    assert_eq!(made["new_objects"], made["objects"]);
    restore().ok();
    assert!(command("backup verify --from").fails(1).contains("lifecycle rule"));
    assert!(s3.keys("logs/v1/damaged").is_empty());
}

#[test]
fn an_archive_with_object_lock_is_written_and_says_what_is_in_glacier() {
    let _turn = Weight::Light.turn();
    let (s3, now) = (S3::start(), now_nanos());
    let location = s3.location("logs");
    let own =
        [("LOGMESH_RETENTION", "2d"), ("LOGMESH_ARCHIVE_LOCATION", &location), ("LOGMESH_ARCHIVE_UPLOAD_AFTER", "1s")];
    let mesh = Mesh::start(1, &[&own[..], &s3.variables()[..]].concat());
    let (node, client) = (&mesh.nodes[0], mesh.client(0));
    s3.lock(Lock::Marks);
    run_to_end(node, "retention set default --archive 365d").ok();
    push_hour(&client, now, 800, 10);
    eventually(LONG_TIMEOUT, "the hour leaves the node", || {
        (client.metric("logmesh_archive_offloaded_segments_total") >= Some(1.0)).then_some(())
    });
    s3.move_to("logs/v1/0", Class::Cold("GLACIER"));
    let said = run_to_end(node, &format!("query {WEB} --since 40d")).said;
    assert!(said.contains("storage class that cannot be read"), "{said}");
    let said = Ran::of(start_in(&s3, node, "backup verify --from")).fails(1);
    assert!(said.contains("lifecycle rule") && !said.contains("missing"), "{said}");
    s3.move_to("logs/v1/0", Class::Readable("GLACIER"));
    assert_eq!(count(&client, "shop", WEB), 10);
}

#[test]
fn a_bucket_with_object_lock_takes_backups_and_a_prune_says_what_stays() {
    let _turn = Weight::Light.turn();
    let (s3, mesh, now) = (S3::start(), Mesh::start(1, &[]), now_nanos());
    let command = |words: &str| Ran::of(start_in(&s3, &mesh.nodes[0], words));
    s3.lock(Lock::Refuses);
    push_hour(&mesh.client(0), now, 5, 10);
    let said = command("backup --to").ok();
    assert!(said.contains("is complete") && said.contains("Object Lock"), "{said}");
    let first = s3.keys("logs/v1/0");
    push_hour(&mesh.client(0), now - 1000, 5, 10);
    command("backup --full --to").ok();
    command("backup verify --from").ok();
    let said = command("backup prune --keep 1 --yes --from").fails(1);
    assert!(said.contains("Object Lock") && said.contains("not all of them were removed"), "{said}");

    // If the prune had got as far as the objects, only its note would name them.
    ["logs/v1/backups", "logs/v1/backups-copy"].into_iter().for_each(|copies| s3.delete(&s3.keys(copies)[0]));
    s3.lock(Lock::Marks);
    assert!(command("backup prune --keep 1 --yes --from").ok().contains("keeps their bytes as older versions"));
    assert!(first.iter().any(|key| !s3.keys("logs/v1/0").contains(key)) && s3.keys("logs/v1/pruning").is_empty());
}

const WEB: &str = "{app=\"web\"}";
