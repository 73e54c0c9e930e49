//! Links the allocator's settings into the program, and gives it the text of `--version`. Unlike `.cargo/config.toml`,
//! this also works for `cargo install --git`.

use std::env;
use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-changed={SETTINGS}");
    // The linker would skip a library, because jemalloc has a weak definition of the same symbol.
    for object in cc::Build::new().std(C23).file(SETTINGS).compile_intermediates() {
        println!("cargo::rustc-link-arg-bins={}", object.display());
    }
    println!("cargo::rerun-if-env-changed=LOGMESH_COMMIT");
    let commit = env::var("LOGMESH_COMMIT").ok().or_else(checked_out_commit).filter(|commit| !commit.is_empty());
    let suffix = commit.map(|commit| format!(" ({commit})")).unwrap_or_default();
    println!("cargo::rustc-env=VERSION_WITH_COMMIT={}{suffix}", env!("CARGO_PKG_VERSION"));
}

/// Asks git, but only in the release profile: each run of this script recompiles the library and the tests, too.
fn checked_out_commit() -> Option<String> {
    env::var("PROFILE").ok().filter(|profile| profile == "release")?;
    let commit = git(&["rev-parse", "--short=7", "HEAD"])?;
    let branch = git(&["symbolic-ref", "HEAD"]);
    for name in ["HEAD", branch.as_deref().unwrap_or("HEAD"), "reftable"] {
        let path = git(&["rev-parse", "--git-path", name])?;
        // A packed branch has no file until its next commit, which changes the directory.
        let mut candidates = Path::new(&path).ancestors().take(name.split('/').count());
        if let Some(watched) = candidates.find(|path| path.exists()) {
            println!("cargo::rerun-if-changed={}", watched.display());
        }
    }
    Some(commit)
}

/// Returns what git prints. Names the repository, because git would also find an unrelated one around the sources.
fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").arg("--git-dir=../.git").args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

const SETTINGS: &str = "src/allocator.c";
/// The name of C23 that the compiler of Debian 12 knows, too.
const C23: &str = "gnu2x";
