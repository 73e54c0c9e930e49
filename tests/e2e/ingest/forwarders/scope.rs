//! A command on a forwarder says that it covers only this host, and how to reach the mesh.

use serde_json::json;

use super::harness::{create_key, forwarder_plan, members, start_forwarder, url_of};
use crate::harness::{LONG_TIMEOUT, Weight, eventually, now_nanos};

#[test]
fn no_command_on_a_forwarder_claims_to_cover_the_mesh() {
    let _turn = Weight::Light.turn();
    let mesh = members(1);
    let web = start_forwarder(forwarder_plan(&mesh, "web", &create_key(&mesh, &json!({}))));
    web.client().push(&json!({"app": "a"}), [[now_nanos().to_string(), "pw=hunter2222x".to_owned()]]);
    let advice = format!("--node {}", url_of(&mesh.nodes[0].plan));
    for command in [
        &format!("backup --to {}", mesh.directory().join("backup").display()),
        "delete --text hunter2222x --now --yes",
        "delete --status",
        "rules add pins --redact --regex pin=1",
        "undo --yes",
        "set mesh.retention 40d",
        "limits set bytes_per_second 4MiB",
        "retention list",
        "token list",
        "alerts",
        "hosts",
        "status",
        "query pw",
    ] {
        let (_, said) = web.client().run_with_code(&Vec::from_iter(command.split(' '))[..]);
        assert!(said.matches("covers only this host").count() == 1 && said.contains(&advice), "{command}: {said}");
        assert!(!said.contains("all nodes") && !said.contains("other nodes"), "{command}: {said}");
    }
    eventually(LONG_TIMEOUT, "the erasure ends", || {
        let said = web.client().run(&["delete", "--status"]);
        (said.contains("erased on this host only") && said.contains("Members keep their copies")).then_some(())
    });
    assert!(!mesh.client(0).run(&["status"]).contains("only this host"));
}
