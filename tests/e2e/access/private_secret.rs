//! Nodes without a configured secret share one with the nodes of their Unix user, and with no other user.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::harness::{
    Mesh, Node, NodePlan, Protocol, SHORT_TIMEOUT, Weight, binary, eventually, find_all, is_root, records, skip,
};

#[test]
fn another_user_cannot_join_a_node_without_a_secret() {
    let _turn = Weight::Light.turn();
    if !is_root() {
        return skip("a second user needs root");
    }
    let mut mesh = Mesh::start(0, &[]);
    // The other user has left a secret in the shared directory for the node to find.
    let known = public_secret(&mesh);
    fs::create_dir(mesh.directory().join("tmp")).unwrap();
    fs::copy(&known, temporary_file(&mesh)).unwrap();
    fs::set_permissions(temporary_file(&mesh), Permissions::from_mode(0o600)).unwrap();
    chown(temporary_file(&mesh), Some(NOBODY), None).unwrap();
    mesh.nodes.push(plan(&mesh, "a").set("LOGMESH_HTTP_AUTH", "tokens").start());
    mesh.wait_met();
    Protocol::LokiJson.push_well(&mesh.client(0), "kept", &records(10));
    for (name, secret_file) in [("plain", None), ("public", Some(known.clone()))] {
        check_locked_out(&mesh, as_nobody(&mesh, NodePlan { secret_file, ..plan(&mesh, name) }));
    }
    assert_eq!(fs::read(temporary_file(&mesh)).unwrap(), fs::read(known).unwrap());
}

#[test]
fn nodes_of_one_user_meet_without_a_home_or_a_temporary_directory() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(0, &[]);
    let (a, b, c) = (plan(&mesh, "a"), plan(&mesh, "b"), plan(&mesh, "c").set("HOME", "/nonexistent"));
    let seeds = vec![a.mesh.to_string()];
    mesh.nodes.extend([a, b, c].map(|plan| NodePlan { seeds: seeds.clone(), ..plan }.start()));
    mesh.wait_met();
    mesh.nodes.push(plan(&mesh, "d").set("TMPDIR", "/nonexistent").start());
    mesh.wait_met();
    for file in [temporary_file(&mesh), home_file(&mesh)] {
        assert_eq!(file.metadata().unwrap().mode() & 0o777, 0o600);
    }
}

#[test]
fn a_link_does_not_get_the_secret() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(0, &[]);
    let (plan, target) = (plan(&mesh, "a"), mesh.directory().join("target"));
    symlink(&target, temporary_file(&mesh)).unwrap();
    plan.start().wait_ready();
    assert!(!target.exists() && home_file(&mesh).exists());
}

#[test]
fn an_exposed_or_lost_secret_is_replaced_while_the_mesh_runs() {
    let _turn = Weight::Light.turn();
    let mut mesh = start(2, None);
    Protocol::LokiJson.push_well(&mesh.client(0), "kept", &records(10));
    let expose = |mesh: &Mesh| fs::set_permissions(home_file(mesh), Permissions::from_mode(0o644)).unwrap();
    let lose = |mesh: &Mesh| [home_file(mesh), temporary_file(mesh)].iter().try_for_each(fs::remove_file).unwrap();
    let old = mesh.directory().join("old");
    for (name, mishap) in [("exposed", &expose as &dyn Fn(&Mesh)), ("lost", &lose)] {
        fs::copy(home_file(&mesh), &old).unwrap();
        mishap(&mesh);
        restart(&mut mesh, 0);
        assert_ne!(fs::read(home_file(&mesh)).unwrap(), fs::read(&old).unwrap());
        wait_waiting(&mesh.nodes[0], &json!(["b"]));
        mesh.client(0).run("set mesh.copies 2 --yes");
        assert!(mesh.client(0).run_expecting(1, "status --check").contains("may be able to join through b"));
        eventually(SHORT_TIMEOUT, "nothing else is wrong", || {
            mesh.client(0).try_run("status --check --upgrading").ok()
        });
        let seeds = vec![mesh.nodes[0].plan.mesh.to_string()];
        check_locked_out(&mesh, NodePlan { seeds, secret_file: Some(old.clone()), ..plan(&mesh, name) });
        restart(&mut mesh, 1);
        mesh.nodes.iter().for_each(|node| wait_waiting(node, &json!([])));
    }
    mesh.nodes[1].terminate();
    mesh.nodes[1].plan.secret_file = Some(old);
    mesh.nodes[1].start();
    mesh.nodes[1].wait_unready("mesh secret");
}

#[test]
fn only_their_user_can_read_the_files_of_commands_and_nodes() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    Protocol::LokiJson.push_well(&mesh.client(0), "kept", &records(10));
    mesh.client(0).run("rules add mails --redact --preset email --yes");
    let [export, objects] = ["export", "objects"].map(|name| mesh.directory().join(name));
    mesh.client(0).run(&format!("export {KEPT} --since 1h --out {}", export.display()));
    mesh.client(0).run(&format!("apply --export {}", objects.display()));
    for directory in [&export, &objects, &mesh.nodes[0].plan.data] {
        assert!(check_private(directory) > 1, "{} is empty", directory.display());
    }
}

/// Starts nodes without a secret. `binary` is a release, or `None` for the binary under test.
pub(crate) fn start(count: u8, binary: Option<&Path>) -> Mesh {
    let mut mesh = Mesh::start(0, &[]);
    for name in (b'a'..).take(count.into()) {
        let plan = plan(&mesh, &char::from(name).to_string());
        mesh.nodes.push(NodePlan { binary: binary.map(Path::to_owned), ..plan }.start());
    }
    mesh.wait_met();
    mesh
}

/// Returns the plan of a node without a secret, whose home and temporary directory are in that of the mesh.
pub(crate) fn plan(mesh: &Mesh, name: &str) -> NodePlan {
    let mut plan = NodePlan { secret_file: None, ..mesh.plan(name) };
    for (variable, directory) in [("HOME", "home"), ("TMPDIR", "tmp")] {
        let directory = mesh.directory().join(directory);
        fs::create_dir_all(&directory).unwrap();
        plan = plan.set(variable, directory.to_str().unwrap());
    }
    fs::set_permissions(mesh.directory().join("tmp"), Permissions::from_mode(0o1777)).unwrap();
    plan
}

/// Makes a node run as the Unix user `nobody`. This works even if that user cannot open the path of the binary.
pub(crate) fn as_nobody(mesh: &Mesh, plan: NodePlan) -> NodePlan {
    fs::set_permissions(mesh.directory(), Permissions::from_mode(0o755)).unwrap();
    fs::create_dir_all(&plan.data).unwrap();
    chown(&plan.data, Some(NOBODY), Some(NOBODY)).unwrap();
    let (script, binary) = (plan.data.with_extension("sh"), plan.binary.clone().unwrap_or_else(binary));
    let setpriv = format!("setpriv --reuid={NOBODY} --regid={NOBODY} --clear-groups");
    let text = format!("#!/bin/sh\nexec {setpriv} /proc/self/fd/3 \"$@\" 3<'{}'\n", binary.display());
    // A child writes the script, because a descriptor that other tests inherit would keep it from starting.
    let write = ["-c", "printf %s \"$1\" >\"$0\" && chmod 755 \"$0\"", script.to_str().unwrap(), &text];
    assert!(std::process::Command::new("sh").args(write).status().unwrap().success());
    NodePlan { binary: Some(script), ..plan }
}

/// Starts a stranger, and checks that it learns nothing from the first node and changes nothing there.
pub(crate) fn check_locked_out(mesh: &Mesh, stranger: NodePlan) {
    let client = mesh.client(0);
    let state = || {
        let members = client.json("/logmesh/v1/members").as_array().unwrap().clone();
        (Vec::from_iter(members.iter().map(|member| member["node"].clone())), client.json("/logmesh/v1/tokens"))
    };
    let refused = || client.metric("logmesh_gossip_refused_total").unwrap();
    let (before, stranger) = (state(), stranger.start());
    eventually(SHORT_TIMEOUT, "the stranger makes a token", || {
        stranger.client().post("/logmesh/v1/tokens?right=admin", &[], b"").ok().filter(|reply| reply.status == 200)
    });
    let enough = refused() + REFUSED_DATAGRAMS;
    eventually(SHORT_TIMEOUT, "the node refuses the stranger's gossip", || {
        assert_eq!(state(), before, "{} has changed the mesh", stranger.plan.name);
        (refused() > enough).then_some(())
    });
    assert_eq!(stranger.client().json("/logmesh/v1/members").as_array().unwrap().len(), 1);
    let read = stranger.client().get_with("/loki/api/v1/query_range", &[("query", KEPT)]).unwrap();
    assert!(!read.text().contains(r#""app":"kept""#), "{}", read.text());
    assert!(!find_all(&client, KEPT).lines.is_empty());
    stranger.assert_no_panic();
}

/// Waits until a node names these members as lacking its secret.
pub(crate) fn wait_waiting(node: &Node, names: &Value) {
    eventually(SHORT_TIMEOUT, &format!("{} waits for {names}", node.plan.name), || {
        let status = node.client().json("/logmesh/v1/status");
        let is_running = |job: &Value| job["name"] == "secrets" && job["state"] == "running";
        let is_waiting = status["jobs"].as_array()?.iter().any(is_running);
        (status["members_without_secret"] == *names && is_waiting == (*names != json!([]))).then_some(())
    });
}

pub(crate) fn home_file(mesh: &Mesh) -> PathBuf {
    mesh.directory().join("home/.local/state/logmesh/secret")
}

fn temporary_file(mesh: &Mesh) -> PathBuf {
    mesh.directory().join(format!("tmp/logmesh-{}.secret", rustix::process::geteuid().as_raw()))
}

/// Writes a file with the secret that releases before 0.4.0 use if they have none.
fn public_secret(mesh: &Mesh) -> PathBuf {
    let file = mesh.directory().join("public.secret");
    fs::write(&file, String::from_iter(b"logmesh development: no secret! ".map(|byte| format!("{byte:02x}")))).unwrap();
    fs::set_permissions(&file, Permissions::from_mode(0o644)).unwrap();
    file
}

fn restart(mesh: &mut Mesh, at: usize) {
    mesh.nodes[at].terminate();
    mesh.nodes[at].restart();
    mesh.wait_met();
}

/// Returns the number of files and directories at `path`. A running node may remove some meanwhile.
fn check_private(path: &Path) -> usize {
    let mode = path.metadata().map_or(0, |found| found.mode() & 0o777);
    assert_eq!(mode & 0o077, 0, "{} has mode {mode:o}", path.display());
    1 + fs::read_dir(path).into_iter().flatten().flatten().map(|entry| check_private(&entry.path())).sum::<usize>()
}

pub(crate) const KEPT: &str = r#"{app="kept"}"#;
const NOBODY: u32 = 65_534;
/// A stranger sends these in more time than a member needs to prove its key.
const REFUSED_DATAGRAMS: f64 = 8.0;
