//! Generates the references of the manual from the binary, and fails if a committed page differs.

mod commands;
mod metrics;

use std::fs;

pub(crate) use self::commands::pages_of_commands;

/// Fails if the page `name` of the manual differs from `text`, and says how to update it.
pub(crate) fn assert_current(name: &str, text: &str) {
    let generated = format!("{}/{name}", env!("CARGO_TARGET_TMPDIR"));
    fs::write(&generated, text).expect("the page can be written");
    let page = format!("deploy/manual/reference/{name}");
    let committed = fs::read_to_string(format!("{}/../{page}", env!("CARGO_MANIFEST_DIR"))).unwrap_or_default();
    assert!(committed == text, "{page} is outdated. Run `cp {generated} {page}`, and review the difference");
}
