//! Finds the binary under test, and keeps it current. Cargo does not build it with the tests, because this crate does not
//! depend on the server.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

/// Returns the binary under test. The first call builds it, unless `LOGMESH_TEST_BUILT` says that the caller of the tests has
/// just done so. `LOGMESH_TEST_BINARY` selects another binary, such as an older release.
pub fn binary() -> PathBuf {
    static IS_BUILT: LazyLock<bool> = LazyLock::new(|| env::var_os("LOGMESH_TEST_BUILT").is_some() || build());
    if let Some(other) = env::var_os("LOGMESH_TEST_BINARY") {
        return other.into();
    }
    assert!(*IS_BUILT, "logmesh does not compile");
    profile_directory().join("logmesh")
}

/// Returns the directory for files that later runs reuse. Cargo gives it only to tests, as `CARGO_TARGET_TMPDIR`.
pub(crate) fn cache_directory() -> PathBuf {
    profile_directory().with_file_name("tmp")
}

/// Does what `make build` does, in the profile and the target directory of this test.
fn build() -> bool {
    let directory = profile_directory();
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or("cargo".into()));
    cargo.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(".."));
    cargo.args(["build", "--workspace", "--bin", "logmesh", "--test", "tidy", "--target-dir"]).args(directory.parent());
    if !directory.ends_with("debug") {
        cargo.arg("--profile").args(directory.file_name());
    }
    // Cargo sets these for a test. The build script of ring watches them, and would run again.
    let is_of_package =
        |name: &str| ["CARGO_PKG_", "CARGO_MANIFEST_", "OUT_DIR"].iter().any(|start| name.starts_with(start));
    for (name, _) in env::vars_os().filter(|(name, _)| is_of_package(&name.to_string_lossy())) {
        cargo.env_remove(name);
    }
    cargo.status().expect("cargo starts").success()
}

/// Returns a directory such as `target/debug`.
fn profile_directory() -> PathBuf {
    let test = env::current_exe().expect("a process knows its binary");
    let build = test.ancestors().find(|path| path.ends_with("build"));
    build.and_then(Path::parent).expect("tests lie below the directory build").to_owned()
}
