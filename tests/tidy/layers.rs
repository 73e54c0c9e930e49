//! Keeps the modules of the store in layers, so that they form no cycle.

use std::collections::BTreeSet;

use super::{imports, module_files, read, read_path, root};

#[test]
fn all_modules_of_the_store_have_a_layer() {
    let lib = read("node/store/src/lib.rs");
    let declared = lib.lines().filter_map(|line| line.trim_start_matches("pub ").strip_prefix("mod "));
    let mut declared: Vec<&str> =
        declared.map(|rest| rest.trim_end_matches([';', '{', ' '])).filter(|name| *name != "tests").collect();
    let mut listed: Vec<&str> = modules().map(|(_, module)| module).collect();
    declared.sort_unstable();
    listed.sort_unstable();
    assert_eq!(declared, listed, "each module of the store needs one place in LAYERS");
}

#[test]
fn the_readme_of_the_store_lists_its_layers() {
    let readme = read("node/store/README.md");
    for (layer, _) in LAYERS {
        assert!(readme.contains(&format!("\n| {layer} | ")), "node/store/README.md lacks the layer {layer}");
    }
}

#[test]
fn modules_of_the_store_import_only_lower_modules() {
    let mut allowed = BTreeSet::new();
    for (layer, module) in modules() {
        allowed.insert(module);
        for file in module_files(SOURCES, module) {
            let depth = file.strip_prefix(root().join(SOURCES)).expect("the file belongs to the store").iter().count();
            for used in imports::used_modules(&read_path(&file), depth) {
                assert!(
                    allowed.contains(used.as_str()),
                    "{} ({layer}) uses crate::{used}, which is not a module before it in LAYERS",
                    file.display()
                );
            }
        }
    }
}

/// A call of a method needs no import of the module with its `impl`. This test recognises calls by the name of the
/// receiver: `self`, or the name of the type in lower case.
#[test]
fn modules_of_the_store_call_no_methods_of_higher_modules() {
    let (mut lower, mut checked) = (Vec::<(&str, String)>::new(), 0);
    for (_, module) in modules() {
        let text: String = module_files(SOURCES, module).iter().map(|file| read_path(file)).collect();
        for owner in SHARED_TYPES {
            for method in impl_blocks(&text, owner).flat_map(methods) {
                for (caller, code) in &lower {
                    assert!(!calls(code, owner, method), "{caller} calls {owner}::{method} of the higher {module}");
                }
                checked += 1;
            }
        }
        lower.push((module, text));
    }
    assert!(checked > 50, "only {checked} methods were found");
}

#[test]
fn calls_of_methods_are_found() {
    for (text, expected) in [
        ("db.pack()", true),
        ("self.db()\n    .pack()", true),
        ("files.map(Db::pack)", true),
        ("\nimpl Db {\n    fn tidy(&self) { self.pack() }\n}\n", true),
        ("\nimpl Other {\n    fn tidy(&self) { self.pack() }\n}\n", false),
        ("db.packed(); other.pack(); Db::packed", false),
        ("/// See [`Db::pack`].", false),
    ] {
        assert_eq!(calls(text, "Db", "pack"), expected, "{text}");
    }
    let text = "\nimpl<'a> Db<'a> {\n    pub(crate) fn a() {}\n    fn b<T>() {}\n}\n\nimpl Dbs {\n    fn c() {}\n}\n";
    assert_eq!(Vec::from_iter(impl_blocks(text, "Db").flat_map(methods)), ["a", "b"]);
}

/// Returns all modules with their layers, the lowest first.
fn modules() -> impl Iterator<Item = (&'static str, &'static str)> {
    LAYERS.iter().flat_map(|(layer, modules)| modules.split_whitespace().map(move |module| (*layer, module)))
}

/// Returns the bodies of all `impl` blocks for `owner`. Relies on the layout of rustfmt.
fn impl_blocks<'a>(text: &'a str, owner: &'a str) -> impl Iterator<Item = &'a str> {
    text.split("\nimpl").skip(1).filter_map(move |block| {
        let (head, rest) = block.split_once(" {\n")?;
        let name = head.rsplit(' ').next()?.split('<').next()?;
        rest.split("\n}\n").next().filter(|_| name == owner)
    })
}

fn methods(block: &str) -> impl Iterator<Item = &str> {
    let lines = block.lines().filter(|line| !line.trim_start().starts_with("//"));
    lines.filter_map(|line| line.split_once(" fn ")?.1.split(['(', '<']).next())
}

/// Returns whether `text` calls a method of `owner`.
fn calls(text: &str, owner: &str, method: &str) -> bool {
    let has_call = |text: &str, receiver: &str| {
        let joined = || text.lines().map(str::trim).filter(|line| !line.starts_with("//")).collect::<String>();
        text.contains(&format!(".{method}(")) && joined().contains(&format!("{receiver}.{method}("))
    };
    let (name, path) = (owner.to_lowercase(), format!("{owner}::{method}"));
    has_call(text, &name)
        || has_call(text, &format!("{name}()"))
        || impl_blocks(text, owner).any(|block| has_call(block, "self"))
        || text.contains(&path) && super::uses(text, &path)
}

const SOURCES: &str = "node/store/src";

/// The layers with their modules, the lowest first. A module may use only those before it.
const LAYERS: &[(&str, &str)] = &[
    ("basics", "settings cores reads stats keys options directory disk error"),
    (
        "encoding",
        "columns sort_rows block spans twins tally sections layout header escaped_rows batch notes row_order searchable old
         value_counts ledger cuts slices id_stripes opened extent object",
    ),
    ("caches", "footprints label_index catalog tail_run known_extents tail_cache tail_times unsummarized unindexed scattered stale"),
    ("database", "format readers foreign db files held tail pieces read_extents index partial window_index contents marks drop"),
    (
        "operations",
        "summaries index_builder window_ids indexing frames verify quarantine commit writer seal coalesce adopt idle merge sweep
         reclaim pack vital salvage rebuild_ledger recover open erase scan",
    ),
    ("interface", "store tenants gather restore damage"),
];

/// The types to which several modules add methods.
const SHARED_TYPES: [&str; 3] = ["Db", "View", "Store"];
