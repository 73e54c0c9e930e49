//! Installs the clients that the tests need from PyPI, npm and Debian into the target directory. Versions from PyPI and
//! npm are pinned, and later runs reuse the installation.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Returns a Python interpreter with the packages in `pins/senders.txt`.
pub fn python() -> PathBuf {
    pinned("clients-python", include_str!("pins/senders.txt"))
}

/// Like [`python`], with an SMTP server.
pub fn smtp() -> PathBuf {
    pinned("clients-smtp", include_str!("pins/smtp.txt"))
}

/// Returns a Python interpreter with exactly these packages, in an installation of this name.
pub fn pip(name: &str, packages: &[&str]) -> PathBuf {
    let directory = install(name, packages, |directory| {
        run_installer(
            Command::new("python3").args(["-m", "venv", "--clear"]).arg(directory),
            "install Python with venv; deploy/setup.sh tests checks its version",
        );
        let pip = ["-m", "pip", "install", "--quiet", "--no-compile", "--disable-pip-version-check"];
        let mut python = Command::new(directory.join("bin/python"));
        run_installer(python.args(pip).args(packages), "is PyPI, or pip's configured mirror, reachable?");
    });
    directory.join("bin/python")
}

/// Returns a directory whose `node_modules` contain the packages in `pins/package.json`: loggers, the driver of Chromium,
/// a provider of OpenID Connect, Grafana's grammar, and a client for assistants. Scripts must be in this directory to use them.
pub fn node() -> PathBuf {
    let files = [include_str!("pins/package.json"), include_str!("pins/package-lock.json")];
    install("clients-npm", &files, |directory| {
        for (name, text) in ["package.json", "package-lock.json"].into_iter().zip(files) {
            fs::write(directory.join(name), text).expect("the directory of the tests can be written");
        }
        let npm = ["ci", "--ignore-scripts", "--loglevel=error", "--no-audit", "--no-fund"];
        run_installer(
            Command::new("npm").args(npm).current_dir(directory),
            "install Node.js with npm; is the npm registry, or npm's configured mirror, reachable?",
        );
    })
}

/// Like [`python`], with the official client for the Model Context Protocol. It also brings a validator for JSON Schema.
pub fn mcp_python() -> PathBuf {
    pinned("clients-mcp-python", include_str!("pins/mcp.txt"))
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
        run_installer(Command::new("sh").args(write).current_dir(directory), "is the target directory writable?");
    });
    directory.join("syslog-ng")
}

/// Returns a directory with the files of the packages in [`GATEWAYS`].
pub fn gateways() -> PathBuf {
    install("clients-gateways", GATEWAYS, |directory| unpack(directory, GATEWAYS))
}

/// Returns the value of `LD_LIBRARY_PATH` for the programs of unpacked packages.
pub fn libraries(directory: &Path) -> String {
    format!("{0}/usr/lib/{1}-linux-gnu:{0}/lib/{1}-linux-gnu", directory.display(), std::env::consts::ARCH)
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
    run_installer(
        shell.args(["-ec", script, "sh"]).args(packages).current_dir(directory),
        "run apt-get update as root",
    );
}

/// Like [`pip`], with the text of a file in `pins/`.
pub(crate) fn pinned(name: &str, requirements: &str) -> PathBuf {
    pip(name, &Vec::from_iter(requirements.lines().filter(|line| !line.is_empty() && !line.starts_with('#'))))
}

/// Returns the directory of an installation. Calls `fill` unless it already contains exactly these packages.
fn install(name: &str, packages: &[&str], fill: impl FnOnce(&Path)) -> PathBuf {
    let is_first_tier = std::env::var("LOGMESH_TEST_TIER").is_ok_and(|tier| tier == "first");
    assert!(!is_first_tier, "`make test` downloads nothing; take this test out of tests/make/tiers.txt");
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

fn run_installer(command: &mut Command, hint: &str) {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?} does not start ({error}): {hint}"));
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "cannot install a client for this test: {hint}\n{command:?}: {errors}");
}

/// Name of the file that lists the installed packages.
const MARK: &str = "installed";
/// rsyslog with its modules and its own libraries.
const RSYSLOG: &[&str] = &["rsyslog", "rsyslog-gnutls", "rsyslog-elasticsearch", "libestr0", "libfastjson4"];
/// A reverse proxy, and both ends of a tunnel.
const GATEWAYS: &[&str] = &["nginx", "openssh-client", "openssh-server"];
/// syslog-ng with its module for HTTP.
const SYSLOG_NG: &[&str] = &["syslog-ng-core", "syslog-ng-mod-http"];
