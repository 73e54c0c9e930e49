//! Rules have the same effect and the same counts on a forwarder as on a member.

use serde_json::json;

use super::harness::{create_key, forwarder_plan, members, start_forwarder, wait_confirmed};
use crate::harness::{Client, SHORT_TIMEOUT, Weight, eventually, find_all, now_nanos};

#[test]
fn rules_store_and_count_the_same_records_as_on_a_member() {
    let _turn = Weight::Light.turn();
    let mesh = members(1);
    let member = mesh.client(0);
    for rule in [
        "mail|--redact|--preset|email",
        "number|--redact|--regex|[0-9]{4}|--replacement|(0000)",
        "of-host|--drop|--words|host:web debug -ann",
        "of-others|--drop|--selector|{user=~`.+`, user!=`ann@example.org`}",
        "plain|--drop|--regex|redacted",
        "secret-plan|--drop|--words|host:web merger",
    ] {
        member.run(&Vec::from_iter(["rules", "add"].into_iter().chain(rule.split('|')))[..]);
    }
    let push = |client: &Client, host: &str| {
        let values = |lines: &str| Vec::from_iter(lines.split('|').map(|it| json!([now_nanos().to_string(), it])));
        let lines = "debug bob@example.org|debug ann@example.org|pin 1234|is redacted|merger with eve@example.org";
        client.push(&json!({"app": "a", "host": host}), values(lines));
        client.push(&json!({"app": "a", "user": "ann@example.org"}), values("her line"));
    };
    let counts = |client: &Client| {
        let rules = client.json("/logmesh/v1/rules");
        Vec::from_iter(rules.as_array().unwrap().iter().map(|rule| rule["records"].as_u64().unwrap()))
    };
    push(&member, "web");
    assert_eq!(counts(&member), [2, 1, 1, 0, 1, 1]);
    let web = start_forwarder(forwarder_plan(&mesh, "web", &create_key(&mesh, &json!({}))));
    push(&web.client(), "localhost");
    wait_confirmed(&web);
    for selector in [r#"{app="a", forwarder_id=""}"#, r#"{app="a", forwarder_id!=""}"#] {
        let lines = Vec::from_iter(find_all(&member, selector).lines.into_keys());
        assert_eq!(lines, ["debug [redacted]", "her line", "pin (0000)"], "{selector}");
    }
    // The forwarder also redacts the line that the secret rule drops on the member.
    assert_eq!(counts(&web.client()), [3, 1, 1, 0, 1]);
    eventually(SHORT_TIMEOUT, "the member counts them", || (counts(&member) == [5, 2, 2, 0, 2, 2]).then_some(()));
    assert!(member.run(&["status"]).contains("6 of 12 recent records"));
}
