//! Tokens that the operator puts into files.

use std::fs;

use crate::harness::{NodePlan, Protocol, SHORT_TIMEOUT, Weight, count, eventually, records};

#[test]
fn a_token_in_a_file_has_its_rights_until_the_file_changes() {
    let (_turn, directory) = (Weight::Light.turn(), tempfile::tempdir().unwrap());
    let path = |name: &str| directory.path().join(name).display().to_string();
    let secret = |name: &str| format!("{name}.0123456789abcdefghij");
    let entries =
        [("grafana", "read:*"), ("prometheus", "metrics"), ("shipper", "push:default")].map(|(name, rights)| {
            fs::write(path(name), format!("\u{feff}{}\r\n", secret(name))).unwrap();
            format!("{}={rights}", path(name))
        });
    let plan = NodePlan::new(directory.path(), "a").set("LOGMESH_HTTP_TOKEN_FILES", &entries.join(","));
    let mut node = plan.clone().start();
    node.wait_ready();
    let admin = node.client();
    let status = |name: &str, path: &str| admin.with_token(&secret(name)).get(path).unwrap().status;
    let statuses = |name| ["/metrics", "/loki/api/v1/labels", "/logmesh/v1/tokens"].map(|path| status(name, path));
    assert_eq!(
        ["grafana", "prometheus", "shipper", "other"].map(statuses),
        [[403, 200, 403], [200, 403, 403], [403; 3], [401; 3]]
    );
    Protocol::LokiJson.push_well(&admin.with_token(&secret("shipper")), "a", &records(3));
    assert_eq!(count(&admin.with_token(&secret("grafana")), &Protocol::LokiJson.selector("a")), 3);

    fs::write(path("grafana"), secret("new")).unwrap();
    fs::remove_file(path("prometheus")).unwrap();
    eventually(SHORT_TIMEOUT, "the files are read again", || (status("prometheus", "/metrics") != 200).then_some(()));
    eventually(SHORT_TIMEOUT, "the new token works", || (status("new", "/loki/api/v1/labels") == 200).then_some(()));
    assert!([401, 429].contains(&status("grafana", "/loki/api/v1/labels")));
    assert!(!node.log().contains("0123456789"));

    drop(node);
    fs::write(path("prometheus"), "password").unwrap();
    let mut node = plan.start();
    assert!(!node.wait_exit(SHORT_TIMEOUT).success() && node.log().contains("20 or more"), "{}", node.log());
}
