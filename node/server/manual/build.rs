//! Lists the files that become part of the binary: the pages of the manual, and the documents, examples and pictures to which they link.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

fn main() -> io::Result<()> {
    let root = Path::new("../../..").canonicalize()?;
    println!("cargo::rerun-if-changed=../../../{MANUAL}");
    let mut files = BTreeSet::new();
    for page in pages(&root.join(MANUAL))? {
        files.extend(linked(&page)?.into_iter().filter(|file| is_for_users(&root, file)));
        files.insert(page);
    }
    let entry = |file: &PathBuf| {
        let path = file.strip_prefix(&root).expect("the file is in the repository").display();
        format!("(\"{path}\", include_bytes!(concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/../../../{path}\"))),\n")
    };
    let directory = PathBuf::from(env::var_os("OUT_DIR").expect("Cargo sets it"));
    fs::write(directory.join("files.rs"), format!("&[\n{}]\n", files.iter().map(entry).collect::<String>()))
}

fn pages(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            found.extend(pages(&path)?);
        } else if is_markdown(&path) {
            found.push(path);
        }
    }
    Ok(found)
}

/// Returns the existing targets of the links of a page.
fn linked(page: &Path) -> io::Result<Vec<PathBuf>> {
    let text = fs::read_to_string(page)?;
    let targets = text.split("](").skip(1).filter_map(|rest| rest.split([')', '#']).next());
    Ok(targets.filter_map(|target| page.parent()?.join(target).canonicalize().ok()).collect())
}

/// Leaves out directories and source code.
fn is_for_users(root: &Path, file: &Path) -> bool {
    file.is_file() && file.starts_with(root) && (file.starts_with(root.join("deploy")) || is_markdown(file))
}

fn is_markdown(file: &Path) -> bool {
    file.extension().is_some_and(|extension| extension == "md")
}

const MANUAL: &str = "deploy/manual";
