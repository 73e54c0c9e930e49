//! The logs of pods that the API server does not report, against a mock of that server.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::json;

use super::host::{Host, sources, wait_count};
use crate::harness::{Certificate, LONG_TIMEOUT, Weight, count, eventually, run_logmesh};

#[test]
fn the_lines_of_an_unknown_pod_are_redacted_kept_and_counted() {
    let (_turn, host) = (Weight::Light.turn(), Host::new());
    let (port, pods) = mock_api_server(&host);
    let plan = host.plan().set("KUBERNETES_SERVICE_HOST", "127.0.0.1").set("KUBERNETES_SERVICE_PORT", &port);
    let mut node = plan.set("LOGMESH_COLLECT_KUBERNETES_ACCOUNT", &host.path("")).start();
    node.wait_ready();
    let url = node.client().url("");
    for rule in [
        "rules add cards --redact --regex card-[0-9]+ --selector {app=`bank`}",
        "rules add names --redact --regex ann --selector {app=`bank`,namespace=`other`}",
        "rules add noise --drop --selector {app!=`bank`,pod=`late`}",
    ] {
        let (status, _, errors) = run_logmesh(&[rule.split(' ').collect(), vec!["--node", &url]].concat());
        assert!(status.success(), "{rule}: {errors}");
    }
    let write = |pod: &str| {
        let line = format!("{} stdout F ann card-1\n", jiff::Timestamp::now());
        host.append(&format!("var/log/pods/default_{pod}_1/web/0.log"), &line);
    };
    pods.send(("early", "shop")).expect("the server runs");
    ["early", "late"].into_iter().for_each(write);
    wait_count(&node, r#"{pod="early", app="shop", unknown_labels=""} |= "ann card-1""#, 1);
    wait_count(&node, r#"{pod="late", unknown_labels="app"} |= "ann [redacted]""#, 1);
    eventually(LONG_TIMEOUT, "the line is counted", || (sources(&node, "unlabelled") == 1).then_some(()));
    let (_, shown, _) = run_logmesh(&["status", "--node", &url]);
    assert!(shown.contains("1 with unknown_labels"), "{shown}");

    pods.send(("late", "bank")).expect("the server runs");
    eventually(LONG_TIMEOUT, "later lines have the label", || {
        write("late");
        (count(&node.client(), r#"{pod="late", app="bank", unknown_labels=""}"#) > 0).then_some(())
    });
    assert_eq!(count(&node.client(), r#"{pod="late"} |= "card-1""#), 0);
}

/// Answers one watch. Returns its port, and a channel for pods with their label `app`.
fn mock_api_server(host: &Host) -> (String, Sender<(&'static str, &'static str)>) {
    let tls = Certificate::generate(host.path("tls").as_ref());
    host.run(&format!("cp {} ca.crt; echo secret > token", tls.cert));
    let certificate = CertificateDer::from_pem_file(&tls.cert).expect("it was just written");
    let key = PrivateKeyDer::from_pem_file(&tls.key).expect("it was just written");
    let builder = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let builder = builder.with_safe_default_protocol_versions().expect("ring supports them").with_no_client_auth();
    let config = Arc::new(builder.with_single_cert(vec![certificate], key).expect("the key fits"));
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let (port, (sender, pods)) = (listener.local_addr().expect("it is bound").port(), channel::<(&str, &str)>());
    std::thread::spawn(move || -> std::io::Result<()> {
        let connection = ServerConnection::new(config).expect("the configuration is valid");
        let mut stream = StreamOwned::new(connection, listener.accept()?.0);
        BufReader::new(&mut stream).lines().map_while(Result::ok).find(String::is_empty);
        stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nTransfer-Encoding: chunked\r\n\r\n")?;
        for (name, app) in pods {
            let metadata = json!({ "namespace": "default", "name": name, "labels": { "app": app } });
            let event = json!({ "type": "ADDED", "object": { "metadata": metadata } }).to_string();
            stream.write_all(format!("{:x}\r\n{event}\n\r\n", event.len() + 1).as_bytes())?;
            stream.flush()?;
        }
        Ok(())
    });
    (port.to_string(), sender)
}
