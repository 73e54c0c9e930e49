//! Measures the CPU time of a node with TLS, tokens and the audit trail against one without.

use std::process::Command;
use std::time::Duration;

use crate::harness::{Mesh, Weight, run_logmesh, size_from_env};

#[test]
#[ignore = "a benchmark: make soak-tls"]
fn tls_and_tokens_take_at_most_15_percent_more_cpu() {
    let _turn = Weight::Alone.turn();
    let meshes = [Mesh::start(1, &[]), Mesh::start_secure(|_| ())];
    let (ca, token) = (&meshes[1].certificate().cert, meshes[1].token("push,read"));
    let scale = size_from_env("LOGMESH_TEST_SCALE", 40);
    let push = |mesh: &Mesh, megabytes: u64| {
        let (url, size) = (mesh.client(0).url(""), format!("{megabytes}MB"));
        let (status, _, log) = run_logmesh(&["generate", "--to", &url, "--size", &size, "--ca", ca, "--token", &token]);
        assert!(status.success(), "{log}");
    };
    // curl sends all requests on one connection, as Grafana does. With TLS, it uses HTTP/2.
    let query = |mesh: &Mesh, query: &str| {
        let url = mesh.client(0).url(&format!("/loki/api/v1/query_range?limit=1000&step=60&repeat=[1-{scale}]"));
        let mut curl = Command::new("curl");
        curl.args(["-sSf", "--fail-early", "--cacert", ca, "--oauth2-bearer", &token, &url]);
        curl.args(["--header", "Cache-Control: no-cache"]);
        let output = curl.args(["--data-urlencode", &format!("query={query}")]).output().expect("curl is installed");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        assert!(String::from_utf8_lossy(&output.stdout).contains("\"values\""), "{query} finds nothing");
    };
    meshes.iter().for_each(|mesh| push(mesh, 5));
    let extra = [
        compare("log queries", &meshes, |mesh| query(mesh, r#"{service_name=~".+"}"#)),
        compare("metric queries", &meshes, |mesh| query(mesh, r#"sum(rate({service_name=~".+"} |= "error" [1m]))"#)),
        compare("pushes", &meshes, |mesh| push(mesh, scale)),
    ];
    assert!(extra.iter().all(|percent| *percent <= 15.0), "TLS and tokens add {extra:.1?} %");
}

/// Returns by how many percent the second node needs more CPU time for `work`. The nodes take turns, so that other load
/// on the machine affects both.
fn compare(name: &str, meshes: &[Mesh; 2], work: impl Fn(&Mesh)) -> f64 {
    let before = settled_cpu(meshes);
    (0..ROUNDS).for_each(|_| meshes.iter().for_each(&work));
    let after = settled_cpu(meshes);
    let (plain, secure) = (after[0] - before[0], after[1] - before[1]);
    let percent = (secure / plain - 1.0) * 100.0;
    println!("{name}: {plain:.2} s of CPU without TLS and tokens, {secure:.2} s with them: {percent:+.1} %");
    percent
}

/// Waits until both nodes have finished their background work. Returns their CPU times in seconds.
fn settled_cpu(meshes: &[Mesh; 2]) -> [f64; 2] {
    let cpu = || meshes.each_ref().map(|mesh| mesh.nodes[0].cpu_seconds());
    loop {
        let before = cpu();
        std::thread::sleep(QUIET);
        if cpu().iter().zip(before).all(|(now, before)| now - before < QUIET.as_secs_f64() / 20.0) {
            return before;
        }
    }
}

const ROUNDS: usize = 8;
/// Time in which a node must be almost idle.
const QUIET: Duration = Duration::from_secs(1);
