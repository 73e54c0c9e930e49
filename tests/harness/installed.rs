//! Installs the clients that the tests need from PyPI, npm and Debian into the target directory. Versions from PyPI and
//! npm are pinned, and later runs reuse the installation.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Returns a Python interpreter with the packages in [`PYTHON`].
pub fn python() -> PathBuf {
    pip("clients-python", PYTHON)
}

/// Like [`python`], with an SMTP server.
pub fn smtp() -> PathBuf {
    pip("clients-smtp", &["aiosmtpd==1.4.6"])
}

/// Returns a Python interpreter with exactly these packages, in an installation of this name.
pub fn pip(name: &str, packages: &[&str]) -> PathBuf {
    let directory = install(name, packages, |directory| {
        run(
            Command::new("python3").args(["-m", "venv", "--clear"]).arg(directory),
            "install python3-venv (deploy/setup.sh tests)",
        );
        let pip = ["-m", "pip", "install", "--quiet", "--no-compile", "--disable-pip-version-check"];
        let mut python = Command::new(directory.join("bin/python"));
        run(python.args(pip).args(packages), "is PyPI, or pip's configured mirror, reachable?");
    });
    directory.join("bin/python")
}

/// Returns a directory whose `node_modules` contain the packages in [`NODE`]. Scripts must be in this directory to use
/// them.
pub fn node() -> PathBuf {
    npm("clients-node", NODE)
}

/// Like [`node`], with the packages in [`BROWSER`].
pub fn browser() -> PathBuf {
    npm("clients-browser", BROWSER)
}

/// Like [`node`], with the grammar of Grafana's editor.
pub fn lezer() -> PathBuf {
    npm("clients-lezer", &["@grafana/lezer-logql@0.3.0", "@lezer/lr@1.4.14"])
}

/// Like [`python`], with the official client for the Model Context Protocol. It also brings a validator for JSON Schema.
pub fn mcp_python() -> PathBuf {
    pip("clients-mcp-python", &["mcp==2.3.0"])
}

/// Like [`node`], with the official client for the Model Context Protocol.
pub fn mcp_node() -> PathBuf {
    npm("clients-mcp-node", &["@modelcontextprotocol/sdk@1.32.2"])
}

/// Returns a directory with the files of the packages in [`RSYSLOG`].
pub fn rsyslog() -> PathBuf {
    install("clients-rsyslog", RSYSLOG, |directory| unpack(directory, RSYSLOG))
}

/// Returns a program that runs syslog-ng with the modules in [`SYSLOG_NG`].
pub fn syslog_ng() -> PathBuf {
    let directory = install("clients-syslog-ng", SYSLOG_NG, |directory| {
        unpack(directory, SYSLOG_NG);
        let script = r#"#!/bin/sh
            root=${0%/*} system=$(uname -m)-linux-gnu
            export LD_LIBRARY_PATH="$root/usr/lib/syslog-ng:$root/usr/lib/$system:$root/lib/$system"
            exec "$root/usr/sbin/syslog-ng" --module-path "$root"/usr/lib/syslog-ng/[0-9]* "$@""#;
        // A file that this process writes cannot be executed while a child of another test has inherited it.
        let write = ["-ec", r#"printf '%s\n' "$0" >syslog-ng; chmod +x syslog-ng"#, script];
        run(Command::new("sh").args(write).current_dir(directory), "is the target directory writable?");
    });
    directory.join("syslog-ng")
}

/// Unpacks Debian's packages, and those of their dependencies that the host lacks. Installing a syslog daemon would remove
/// that of the host.
fn unpack(directory: &Path, packages: &[&str]) {
    let script = r#"download() {
            plan=$(apt-get --simulate --no-install-recommends install "$@") &&
                apt-get download "$@" $(echo "$plan" | awk '$1 == "Inst" { print $2 }')
        }
        download "$@" || { apt-get update; download "$@"; }
        for package in *.deb; do dpkg --extract "$package" .; rm "$package"; done"#;
    let mut shell = Command::new("sh");
    run(shell.args(["-ec", script, "sh"]).args(packages).current_dir(directory), "run apt-get update as root");
}

fn npm(name: &str, packages: &[&str]) -> PathBuf {
    install(name, packages, |directory| {
        let npm = ["install", "--silent", "--no-audit", "--no-fund", "--no-package-lock", "--prefix"];
        run(
            Command::new("npm").args(npm).arg(directory).args(packages),
            "install nodejs and npm (deploy/setup.sh tests); is the npm registry, or npm's configured mirror, reachable?",
        );
    })
}

/// Returns the directory of an installation. Calls `fill` unless it already contains exactly these packages.
fn install(name: &str, packages: &[&str], fill: impl FnOnce(&Path)) -> PathBuf {
    let directory = crate::binary::cache_directory().join(name);
    fs::create_dir_all(&directory).expect("the directory of the tests can be written");
    // Several tests can need the same packages at the same time.
    let lock = File::open(&directory).expect("the directory exists");
    lock.lock().expect("the directory can be locked");
    if !fs::read_to_string(directory.join(MARK)).is_ok_and(|text| text == packages.join("\n")) {
        fill(&directory);
        fs::write(directory.join(MARK), packages.join("\n")).expect("the directory of the tests can be written");
    }
    directory
}

fn run(command: &mut Command, hint: &str) {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?} does not start ({error}): {hint}"));
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "cannot install a client for this test: {hint}\n{command:?}: {errors}");
}

/// Name of the file that lists the installed packages.
const MARK: &str = "installed";
/// The OpenTelemetry SDK with its exporters, a client for each of the other protocols, and a WebSocket client.
const PYTHON: &[&str] = &[
    "opentelemetry-sdk==1.45.2",
    "opentelemetry-exporter-otlp-proto-http==1.45.2",
    "opentelemetry-exporter-otlp-proto-grpc==1.45.2",
    "cloudevents==2.2.0",
    "elasticsearch==9.5.1",
    "fluent-logger==0.11.1",
    "pygelf==0.4.3",
    "python-logging-loki==0.3.1",
    "websockets==17.4",
];
/// Two loggers for Node.js and their transports for Loki. pino sends JSON, and winston sends protobuf. The last
/// package sends Fluent Forward.
const NODE: &[&str] =
    &["pino@10.4.0", "pino-loki@3.0.0", "winston@3.19.0", "winston-loki@6.1.7", "@fluent-org/logger@1.0.10"];
/// rsyslog with its modules and its own libraries.
const RSYSLOG: &[&str] = &["rsyslog", "rsyslog-gnutls", "rsyslog-elasticsearch", "libestr0", "libfastjson4"];
/// syslog-ng with its module for HTTP.
const SYSLOG_NG: &[&str] = &["syslog-ng-core", "syslog-ng-mod-http"];
/// Drives Debian's Chromium, checks the page's accessibility, and signs people in.
const BROWSER: &[&str] = &["playwright-core@1.66.1", "axe-core@4.14.1", "oidc-provider@8.8.1"];
