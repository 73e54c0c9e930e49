//! Files that the node must not read, or must not wait for.

use std::fs;
use std::io::Read;
use std::os::unix::fs::{lchown, symlink};
use std::process::{Command, Stdio};

use super::World;

#[test]
fn every_link_must_belong_to_root_or_to_the_owner_of_the_file() {
    for links in [
        &[("srv/eve/logs/a.log", "../../../private/a.log", EVE)][..],
        &[("srv/eve/logs", "../../private", EVE)],
        &[("srv/eve", "../other", EVE), ("other/logs", "../private", 0)],
        &[("srv/eve/logs/a.log", "out", 0), ("srv/eve/logs/out", "../../../private/a.log", EVE)],
    ] {
        let mut world = World::with_glob("srv/*/logs/*.log");
        world.append("private/a.log", "password\n");
        if !links.iter().all(|(name, target, owner)| link(&world, name, target, *owner)) {
            return;
        }
        world.settle();
        assert!(world.records.is_empty() && world.status().problem.unwrap().contains("another user"), "{links:?}");
        lchown(world.path("private/a.log"), Some(EVE), None).unwrap();
        world.settle();
        assert_eq!(world.lines(), ["password"]);
    }
}

#[test]
fn a_refused_link_does_not_hide_its_target() {
    let mut world = World::with_glob("eve/*.log");
    world.append("var/log/a.log", "line\n");
    if link(&world, "eve", "var/log", EVE) {
        world.settle();
        assert_eq!(world.records[0].labels["job"], "varlogs");
    }
}

#[test]
fn the_data_directory_is_not_read_under_any_name() {
    for glob in ["**/*.log", "*/*.log", "var/log/data/store/*.log"] {
        let mut world = World::with_glob(glob);
        world.append("var/log/data/store/1.log", "own\n");
        symlink(world.path("var/log/data/store"), world.path("directory")).unwrap();
        symlink("directory/1.log", world.path("file.log")).unwrap();
        world.settle();
        assert!(world.records.is_empty(), "{glob}");
    }
}

#[test]
fn a_lease_delays_only_its_file() {
    let mut world = World::new();
    world.append("free.log", "free\n");
    // 1024 is F_SETLEASE, and 1 is F_WRLCK.
    let script = r#"$SIG{IO} = "IGNORE"; open F, ">", $ARGV[0]; syswrite F, "leased\n";
                    fcntl F, 1024, 1 or die; syswrite STDOUT, "."; <STDIN>"#;
    let mut perl = Command::new("perl");
    perl.args(["-e", script]).arg(world.path("leased.log")).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut holder = perl.spawn().unwrap();
    holder.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
    world.poll(1);
    holder.wait().unwrap();
    assert_eq!(world.lines(), ["free"]);
    assert!(world.status().problem.unwrap().contains("holds a lease"));
    world.settle();
    assert_eq!(world.lines(), ["free", "leased"]);
}

/// Creates a link. Returns false without the rights of root, which are needed to set its owner.
fn link(world: &World, name: &str, target: &str, owner: u32) -> bool {
    fs::create_dir_all(world.path(name).parent().unwrap()).unwrap();
    symlink(target, world.path(name)).unwrap();
    lchown(world.path(name), Some(owner), None).inspect_err(|_| skip("only root may give a link away")).is_ok()
}

/// Fails in CI. Elsewhere, writes the line that `tests/make/run.sh` counts; libtest would hide that of `eprintln!`.
fn skip(why: &str) {
    assert!(std::env::var_os("CI").is_none(), "skipped: {why}");
    let line = format!("SKIPPED: {}: {why}\n", std::thread::current().name().unwrap_or_default());
    std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes()).unwrap();
}

const EVE: u32 = 54_321;
