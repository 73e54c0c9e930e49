//! Keeps the modules of some crates in layers, so that they form no cycle.

use std::collections::BTreeSet;

use super::{imports, module_files, read, read_path, root, within};

/// A crate whose modules have layers.
struct Layered {
    /// The directory with its manifest. If it has a README, a table there must list the layers.
    path: &'static str,
    layers: Layers,
    /// The types to which several modules add methods.
    shared_types: &'static [&'static str],
    /// Minimum number of their methods. With fewer, the search for them is broken.
    methods_min: usize,
}

/// The layers with their modules, the lowest first. A module may use only those before it.
type Layers = &'static [(&'static str, &'static str)];

#[test]
fn all_modules_have_a_layer() {
    for Layered { path, layers, .. } in CRATES {
        let lib = read(&format!("{path}/src/lib.rs"));
        let items = lib.lines().map(|line| line.trim_start_matches("pub ").trim_start_matches("pub(crate) "));
        let declared = items.filter_map(|item| item.strip_prefix("mod "));
        let mut declared: Vec<&str> =
            declared.map(|rest| rest.trim_end_matches([';', '{', ' '])).filter(|name| *name != "tests").collect();
        let mut listed: Vec<&str> = modules(layers).map(|(_, module)| module).collect();
        declared.sort_unstable();
        listed.sort_unstable();
        assert_eq!(declared, listed, "each module of {path} needs one place in its layers");
    }
}

#[test]
fn readmes_list_the_layers() {
    for Layered { path, layers, .. } in CRATES.iter().filter(|it| root().join(it.path).join("README.md").exists()) {
        let readme = read(&format!("{path}/README.md"));
        for (layer, _) in *layers {
            assert!(readme.contains(&format!("\n| {layer} | ")), "{path}/README.md lacks the layer {layer}");
        }
    }
}

#[test]
fn modules_import_only_lower_modules() {
    CRATES.iter().for_each(check_imports);
}

#[test]
fn modules_call_no_methods_of_higher_modules() {
    CRATES.iter().for_each(check_calls);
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
    assert!(calls("self.service.scan()", "QueryService", "scan"));
    let text = "\nimpl<'a> Db<'a> {\n    pub(crate) fn a() {}\n    fn b<T>() {}\n}\n\nimpl Dbs {\n    fn c() {}\n}\n";
    assert_eq!(Vec::from_iter(impl_blocks(text, "Db").flat_map(methods)), ["a", "b"]);
}

fn check_imports(Layered { path, layers, .. }: &Layered) {
    let sources = format!("{path}/src");
    let mut allowed = BTreeSet::new();
    for (layer, module) in modules(layers) {
        allowed.insert(module);
        for file in module_files(&sources, module) {
            let depth = within(&sources, &file).iter().count();
            for used in imports::used_modules(&read_path(&file), depth) {
                assert!(
                    allowed.contains(used.as_str()),
                    "{} ({layer}) uses crate::{used}, which is not a module before it in the layers",
                    file.display()
                );
            }
        }
    }
}

/// A call of a method needs no import of the module with its `impl`. This check recognises calls by the name of the
/// receiver: `self`, or the last word of the type's name in lower case.
fn check_calls(Layered { path, layers, shared_types, methods_min }: &Layered) {
    let sources = format!("{path}/src");
    let (mut lower, mut checked) = (Vec::<(&str, String)>::new(), 0);
    for (_, module) in modules(layers) {
        let text: String = module_files(&sources, module).iter().map(|file| read_path(file)).collect();
        for owner in *shared_types {
            for method in impl_blocks(&text, owner).flat_map(methods) {
                for (caller, code) in &lower {
                    assert!(!calls(code, owner, method), "{caller} calls {owner}::{method} of the higher {module}");
                }
                checked += 1;
            }
        }
        lower.push((module, text));
    }
    assert!(checked >= *methods_min, "only {checked} methods were found in {path}");
}

/// Returns all modules with their layers, the lowest first.
fn modules(layers: Layers) -> impl Iterator<Item = (&'static str, &'static str)> {
    layers.iter().flat_map(|(layer, modules)| modules.split_whitespace().map(move |module| (*layer, module)))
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
    let last_word = &owner[owner.rfind(char::is_uppercase).unwrap_or(0)..];
    let (name, path) = (last_word.to_lowercase(), format!("{owner}::{method}"));
    has_call(text, &name)
        || has_call(text, &format!("{name}()"))
        || impl_blocks(text, owner).any(|block| has_call(block, "self"))
        || text.contains(&path) && super::uses(text, &path)
}

const CRATES: &[Layered] = &[
    Layered { path: "node/storage/store", layers: STORE, shared_types: &["Db", "View", "Store"], methods_min: 51 },
    Layered {
        path: "node/search/query",
        layers: QUERY,
        shared_types: &["Coordinator", "Local", "QueryService", "ScanResults"],
        methods_min: 80,
    },
    Layered { path: "node/server/access", layers: ACCESS, shared_types: &[], methods_min: 0 },
    Layered { path: "node/input/intake", layers: INTAKE, shared_types: &[], methods_min: 0 },
    Layered { path: "node/server/admin", layers: ADMIN, shared_types: &[], methods_min: 0 },
];

const ACCESS: Layers =
    &[("rights", "failures grant lost socket"), ("credentials", "token files oidc users private_secret")];
const INTAKE: Layers =
    &[("basics", "pace rules"), ("forwarders", "forwarders forwarding"), ("entrances", "intake listen")];
const ADMIN: Layers = &[
    ("state", "forecast views versions dashboards rules quotes archive services saving"),
    ("work", "changes objects tables transfer jobs"),
];

const STORE: Layers = &[
    ("basics", "settings cores reads stats period keys options directory disk error"),
    (
        "encoding",
        "columns sort_rows block spans twins tally sections layout header escaped_rows batch notes row_order searchable old
         rollups numbers counts ledger cuts slices id_stripes opened extent object",
    ),
    (
        "caches",
        "footprints label_index shared_labels catalog ticks tail_run known_extents known_indexes tail_cache tail_times unsummarized
         unindexed scattered stale upkeep",
    ),
    ("database", "format readers foreign db files held tail pieces read_extents index partial window_index contents marks drop"),
    (
        "operations",
        "summaries index_builder window_ids indexing frames verify quarantine commit writer seal coalesce convert adopt idle merge sweep
         reclaim pack vital salvage rebuild_ledger recover open erase scan",
    ),
    ("interface", "store tenants gather restore damage"),
];

const QUERY: Layers = &[
    ("basics", "error completeness admit turns locked_out fields volume"),
    ("state", "mask archive feed pacing compared matched discards baselines saved_fields"),
    ("requests", "wire tenants unshared explain listing"),
    ("node", "effort workers run cache local"),
    ("mesh", "coordinate archived drive older_nodes open_streams tail"),
    ("service", "horizon service tables passes discarded repeated slices"),
    (
        "queries",
        "evaluate fitting overview ahead counts largest line grafana costs matching words drift export missed join experiment quality
         question",
    ),
];
