//! Starts the wall clock of a process at another time. Unlike `libfaketime`, this needs only the compiler of the build.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::LazyLock;

use crate::binary::cache_directory;

/// Returns the variables that start the clock of a process at this second since the epoch.
pub fn shifted_clock(start_seconds: i64) -> Vec<(String, String)> {
    static LIBRARY: LazyLock<PathBuf> = LazyLock::new(compile);
    vec![
        ("LD_PRELOAD".to_owned(), LIBRARY.display().to_string()),
        ("SHIFTED_CLOCK_START".to_owned(), start_seconds.to_string()),
    ]
}

fn compile() -> PathBuf {
    // Another run can be using the library, so it is replaced in one step.
    let library = cache_directory().join("shifted_clock.so");
    let new = library.with_extension(std::process::id().to_string());
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/harness/shifted_clock.c");
    let status = Command::new("cc")
        .args(["-std=gnu2x", "-shared", "-fPIC", "-O1", source, "-ldl", "-pthread", "-o"])
        .arg(&new)
        .status();
    assert!(status.expect("RocksDB's build needs cc too").success(), "shifted_clock.c compiles");
    fs::rename(new, &library).expect("the directory of the tests can be written");
    library
}
