//! The status of a host names each source that delivers nothing, also after a restart.

use std::fs::{self, File};
use std::io::Write;
use std::time::{Duration, SystemTime};

use flate2::write::GzEncoder;
use serde_json::{Value, json};

use super::harness::{collecting, create_key, forwarder_plan, members, start_forwarder};
use crate::harness::{Node, SHORT_TIMEOUT, Weight, eventually};

#[test]
fn a_job_that_has_never_found_a_file_and_a_damaged_file_are_problems() {
    let _turn = Weight::Light.turn();
    let mesh = members(1);
    let (file, rotated) = (mesh.directory().join("shop.log"), mesh.directory().join("shop.log.1.gz"));
    let mut web = start_forwarder(collecting(forwarder_plan(&mesh, "web", &create_key(&mesh, &json!({}))), &file));
    wait_source(&web, "it has found nothing", |source| source["reads_all"] == true);
    let said = web.client().run_expecting(1, &["status", "--check"]);
    assert!(said.contains(&format!("source files: it has never found a file at {}", file.display())), "{said}");

    let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::none());
    encoder.write_all("a line\n".repeat(400).as_bytes()).unwrap();
    fs::write(&rotated, &encoder.finish().unwrap()[..2000]).unwrap();
    File::open(&rotated).unwrap().set_modified(SystemTime::now() - Duration::from_secs(600)).unwrap();
    let is_damaged = |it: &Value| it["problem"].to_string().contains("log.1.gz") && it["reads_all"] == false;
    wait_source(&web, "the damage is shown", is_damaged);
    assert!(web.terminate().success());
    web.restart();
    wait_source(&web, "the damage is still shown", is_damaged);

    web.kill9();
    fs::remove_file(&rotated).unwrap();
    web.restart();
    wait_source(&web, "its files may come and go", |source| source["files"] == 0 && source["problem"].is_null());
}

fn wait_source(node: &Node, what: &str, holds: impl Fn(&Value) -> bool) {
    eventually(SHORT_TIMEOUT, what, || {
        holds(&node.client().try_json("/logmesh/v1/status")?["collect"]["sources"][0]).then_some(())
    });
}
