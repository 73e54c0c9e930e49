//! The S3 server that all tests of a process share: moto from PyPI, or SeaweedFS with `LOGMESH_TEST_S3=seaweedfs`. Only
//! SeaweedFS checks signatures.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU32, Ordering};

use serde_json::json;

use crate::{LONG_TIMEOUT, eventually, free_address, installed};

/// Returns whether the server is SeaweedFS.
pub fn is_seaweedfs() -> bool {
    match std::env::var("LOGMESH_TEST_S3").as_deref() {
        Ok("seaweedfs") => true,
        Ok("moto") | Err(_) => false,
        Ok(other) => panic!("LOGMESH_TEST_S3={other} is neither moto nor seaweedfs"),
    }
}

/// Creates a bucket. Returns the address of the server, and the name.
pub(super) fn new_bucket() -> (SocketAddr, String) {
    static SERVER: LazyLock<(SocketAddr, Child)> = LazyLock::new(start);
    static BUCKETS: AtomicU32 = AtomicU32::new(0);
    let name = format!("logs-{}", BUCKETS.fetch_add(1, Ordering::Relaxed));
    assert!(create_bucket(SERVER.0, &name), "the S3 server does not create the bucket {name}");
    (SERVER.0, name)
}

fn start() -> (SocketAddr, Child) {
    let (address, directory) =
        (free_address(), tempfile::tempdir().expect("a temporary directory can be created").keep());
    let arguments = if is_seaweedfs() { seaweedfs(address, &directory) } else { moto(address) };
    let log = File::create(directory.join("log")).expect("the log can be written");
    // A static is never dropped. The shell's input closes when this process ends, even if it is killed.
    let script = r#""$@" & read -r _; kill -9 $!; wait; rm -rf "$0""#;
    let mut shell = Command::new("sh");
    shell.args(["-c", script]).arg(&directory).args(arguments).current_dir(&directory).env("TMPDIR", &directory);
    shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(log);
    let child = shell.spawn().expect("the shell starts");
    let what = format!("the S3 server starts; its log is in {}", directory.display());
    eventually(LONG_TIMEOUT, &what, || create_bucket(address, "first").then_some(()));
    (address, child)
}

fn moto(address: SocketAddr) -> Vec<String> {
    let script = format!(
        "from moto.moto_server.werkzeug_app import create_backend_app\n\
         from werkzeug.serving import run_simple\n\
         run_simple('{}', {}, create_backend_app('s3'), threaded=True)",
        address.ip(),
        address.port()
    );
    vec![installed::pinned("s3-python", include_str!("../pins/s3.txt")).display().to_string(), "-c".into(), script]
}

fn seaweedfs(address: SocketAddr, directory: &Path) -> Vec<String> {
    let program = crate::binary::cache_directory().join("seaweedfs/bin/weed");
    assert!(program.exists(), "{} is missing; `make soak-s3` installs it", program.display());
    let keys = json!([{"accessKey": KEY_ID, "secretKey": SECRET}]);
    let identities = json!({"identities": [{"name": "tests", "credentials": keys, "actions": ["Admin"]}]});
    fs::write(directory.join("s3.json"), identities.to_string()).expect("the configuration can be written");
    let fixed = "server -dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false -master.volumeSizeLimitMB=1024 \
        -volume.max=2000 -s3 -s3.config=s3.json -s3.port.iceberg=0 -s3.localSocket=s3.sock -filer.localSocket=filer.sock";
    let ports = [
        "master.port",
        "master.port.grpc",
        "volume.port",
        "volume.port.grpc",
        "filer.port",
        "filer.port.grpc",
        "s3.port.grpc",
    ];
    let mut arguments = vec![program.display().to_string()];
    arguments.extend(fixed.split(' ').map(str::to_owned));
    arguments.extend(ports.map(|flag| format!("-{flag}={}", free_address().port())));
    arguments.push(format!("-s3.port={}", address.port()));
    arguments
}

/// Creates a bucket with curl, because Logmesh never does.
fn create_bucket(address: SocketAddr, name: &str) -> bool {
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--fail", "--noproxy", "*", "--max-time", "30", "--request", "PUT"]);
    curl.args(["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", &format!("{KEY_ID}:{SECRET}")]);
    curl.args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD", &format!("http://{address}/{name}")]);
    curl.output().expect("curl is installed").status.success()
}

pub(super) const KEY_ID: &str = "LOGMESHTESTKEYID";
pub(super) const SECRET: &str = "secret/of+the-tests";
