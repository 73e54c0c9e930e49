//! Rules of the Loki Operator reach the tenants that they name.

use serde_json::{Value, json};

use crate::harness::{Mesh, Weight, run_logmesh};

#[test]
fn a_resource_is_loaded_into_its_tenant() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let (file, node) = (mesh.directory().join("rules.json"), mesh.client(0).url(""));
    let resource = |tenant: Value, group: &str| {
        let rules = json!([{ "alert": "A", "expr": "SUM(RATE({app=`a`} | JSON [1m])) BY (job) OR VECTOR(0)" }]);
        let spec =
            json!({ "tenantID": tenant, "groups": [{ "name": group, "interval": "1m", "limit": 0, "rules": rules }] });
        json!({ "apiVersion": "loki.grafana.com/v1", "kind": "AlertingRule", "metadata": { "name": "shop" }, "spec": spec })
    };
    let load = |items: &[Value], flags: &[&str]| {
        std::fs::write(&file, json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string()).unwrap();
        let (status, out, errors) =
            run_logmesh(&[&["alerts", "load", file.to_str().unwrap(), "--node", &node], flags].concat());
        assert!(status.success(), "{out}{errors}");
        out + &errors
    };
    let groups = |tenant: &str| {
        let listed = run_logmesh(&["alerts", "list", "--yaml", "--tenant", tenant, "--node", &node]).1;
        Vec::from_iter(["one", "two", "three"].into_iter().filter(|name| listed.contains(name)))
    };
    let items = [("application", "one"), ("audit", "one"), ("audit", "two"), ("default", "two"), ("", "three")];
    let said = load(&items.map(|(tenant, group)| resource(json!(tenant), group)), &["--prune"]);
    assert!(said.contains(r#"into the namespace "shop" of the tenant "application""#), "{said}");
    assert_eq!(
        ["application", "audit", "default"].map(groups),
        [vec!["one"], vec!["one", "two"], vec!["two", "three"]]
    );
    load(&[resource(json!("audit"), "two")], &["--prune"]);
    assert_eq!(["application", "audit"].map(groups), [["one"], ["two"]]);
    let said = load(&[resource(json!("audit"), "three")], &["--tenant", "other"]);
    assert!(said.contains(r#"has the tenantID "audit", but --tenant"#), "{said}");
    assert_eq!(["audit", "other"].map(groups), [["two"], ["three"]]);
}
