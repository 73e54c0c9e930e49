//! The OpenAPI description: it has every route under `/logmesh/v1`, and real answers fit it.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use regex::Regex;
use serde_json::Value;

use crate::harness::{Mesh, Reply, Weight, installed};

#[test]
fn every_route_is_described_with_its_methods_and_rights() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let client = mesh.client(0);
    let (description, routes) = (client.json(PATH), client.json("/logmesh/v1/routes"));
    let (all, variable) = (operations(&description), Regex::new(r"\{\*?\w+\}").unwrap());
    let mut paths = BTreeSet::from_iter(routes.as_array().unwrap().iter().map(|route| route["path"].as_str().unwrap()));
    paths.retain(|path| path.starts_with("/logmesh/v1/"));
    for path in paths {
        let request = ureq::http::Request::patch(client.url(&variable.replace_all(path, "x"))).body(()).unwrap();
        let refusal = Reply::read(client.agent().run(request).unwrap()).unwrap();
        let allowed = refusal.header("allow").unwrap().to_lowercase();
        let methods = BTreeSet::from_iter(allowed.split(',').filter(|method| *method != "head"));
        let pattern = variable.replace_all(path, if path.contains('*') { ".+" } else { "[^/]+" });
        let pattern = Regex::new(&format!("^{pattern}$")).unwrap();
        let described = || all.iter().filter(|(path, ..)| pattern.is_match(path));
        let advice = format!("describe {path} in node/src/http/routes/");
        assert_eq!(BTreeSet::from_iter(described().map(|(_, method, _)| *method)), methods, "{advice}");
        let rights = routes.as_array().unwrap().iter().filter(|route| route["path"] == path);
        let rights = BTreeSet::from_iter(rights.map(|route| route["right"].as_str()));
        assert_eq!(BTreeSet::from_iter(described().map(|(.., it)| it["x-right"].as_str())), rights, "{path}");
    }
    let ids = BTreeSet::from_iter(all.iter().map(|(.., operation)| operation["operationId"].as_str().unwrap()));
    assert!(ids.len() == all.len() && NOT_GENERATED.iter().all(|id| ids.contains(id)), "{ids:?}");
    let mut names = Vec::from_iter(description["components"]["schemas"].as_object().unwrap().keys());
    names.retain(|name| name.ends_with(|last: char| last.is_ascii_digit()));
    assert!(names.is_empty(), "several types have the names {names:?}; use #[schemars(rename)]");
}

#[test]
fn answers_have_exactly_the_described_fields() {
    let _turn = Weight::Heavy.turn();
    let mesh = with_logs();
    let mut script = Command::new(installed::mcp_python());
    script.arg("-B").arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/e2e/interface/openapi/answers.py"));
    assert!(script.arg(mesh.client(0).url("")).arg(mesh.token("admin")).status().unwrap().success());
}

#[test]
#[ignore = "it takes minutes: make soak-openapi"]
fn generated_requests_get_described_answers() {
    let _turn = Weight::Heavy.turn();
    let program = installed::pip("clients-schemathesis", &["schemathesis==4.32.5"]).with_file_name("schemathesis");
    let (mesh, mut run) = (with_logs(), Command::new(program));
    run.args(["run", &mesh.client(0).url(PATH), "--header", &format!("Authorization: Bearer {}", mesh.token("admin"))]);
    run.args(["--checks", CHECKS, "--phases", "examples,fuzzing", "--max-examples", "25"]);
    run.args(NOT_GENERATED.iter().flat_map(|id| ["--exclude-operation-id", id]));
    assert!(run.current_dir(mesh.directory()).env("NO_PROXY", "*").env("no_proxy", "*").status().unwrap().success());
    mesh.nodes[0].assert_no_panic();
}

fn with_logs() -> Mesh {
    let mesh = Mesh::start(1, &[("LOGMESH_HTTP_AUTH", "tokens")]);
    let line = |at: u32| format!("level=info took={at}ms user={at} variant={}\n", at % 2);
    for service in ["shop", "web"] {
        let (path, lines) = (format!("/logmesh/v1/lines?service_name={service}"), String::from_iter((0..50).map(line)));
        assert_eq!(mesh.client(0).post(&path, &[], lines.as_bytes()).unwrap().status, 204);
    }
    mesh
}

/// Returns the path, the method and the description of each operation.
fn operations(description: &Value) -> Vec<(&str, &str, &Value)> {
    let paths = description["paths"].as_object().unwrap().iter();
    let all = paths.flat_map(|(path, it)| it.as_object().unwrap().iter().map(|(method, it)| (&**path, &**method, it)));
    all.collect()
}

const PATH: &str = "/logmesh/v1/openapi.json";
const CHECKS: &str = "not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance";
/// The operations that get no generated requests. They can make the node connect to another address, or change who belongs to
/// the mesh.
const NOT_GENERATED: &[&str] = &[
    "add_receiver",
    "try_receivers",
    "sign_in",
    "restore_state",
    "restore_object",
    "offer_archive",
    "end_restore",
    "begin_pending",
    "enrol",
    "forget_member",
    "leave",
    "rejoin",
];
