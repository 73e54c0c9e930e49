//! Checks rules that the compiler cannot: dependencies between crates and modules, length of files, references in
//! documents.

#[path = "tidy/documents.rs"]
mod documents;
#[path = "tidy/imports.rs"]
mod imports;
#[path = "tidy/layers.rs"]
mod layers;
#[path = "tidy/levels.rs"]
mod levels;
#[path = "tidy/reading.rs"]
mod reading;
#[path = "tidy/suites.rs"]
mod suites;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

#[test]
fn protocol_has_only_the_listed_dependencies() {
    let of = |path: &str| dependencies(&read(&format!("{path}/Cargo.toml")), "dependencies");
    assert_eq!(
        &of("protocol") | &of("protocol/base"),
        set(PROTOCOL_DEPENDENCIES),
        "protocol must stay free of I/O; change this list only for a good reason"
    );
}

#[test]
fn crates_depend_only_on_listed_crates() {
    assert_ordered(CRATES);
    for (path, allowed) in CRATES {
        let manifest = read(&format!("{path}/Cargo.toml"));
        for section in ["dependencies", "dev-dependencies", "build-dependencies"] {
            // A crate may depend on itself, to enable a feature in its tests.
            let may_use = |name: &str| name == last_name(path) || allowed.contains(&name);
            let mut others = dependencies(&manifest, section);
            others.retain(|name| name.strip_prefix("logmesh-").is_some_and(|name| !may_use(name)));
            assert!(!manifest.contains("\nlogmesh = "), "{path} must not depend on the server");
            assert!(others.is_empty(), "{path} depends on {others:?}");
        }
    }
}

#[test]
fn all_workspace_crates_are_checked() {
    let manifest = read("Cargo.toml");
    let (_, members) = manifest.split_once("\nmembers = [").expect("the workspace names its members");
    let members = members.split(']').next().unwrap_or_default();
    let named: BTreeSet<&str> = members.split('"').skip(1).step_by(2).collect();
    assert_eq!(named, CRATES.iter().map(|(path, _)| *path).chain(["node"]).collect());
}

#[test]
fn node_modules_import_only_listed_modules() {
    for (directory, modules) in MODULES {
        assert_ordered(modules);
        for (module, allowed) in *modules {
            for file in module_files(directory, module) {
                let name = within(directory, &file);
                for used in imports::used_modules(&read_path(&file), name.iter().count()) {
                    let fine = used == *module || allowed.contains(&&*used) || (used == "http" && name == STARTS_HTTP);
                    assert!(fine, "{} uses crate::{used}; {module} may use {allowed:?} only", file.display());
                }
            }
        }
    }
}

#[test]
fn all_modules_of_the_node_are_checked() {
    for (directory, modules) in MODULES {
        let first_name =
            |file: &PathBuf| Some(within(directory, file).iter().next()?.to_str()?.trim_end_matches(".rs").to_owned());
        let mut found: BTreeSet<String> = sources(&root().join(directory)).iter().filter_map(first_name).collect();
        found.remove("lib");
        let text = read(&format!("{directory}/lib.rs"));
        let declared = text.lines().filter(|line| !line.starts_with("//")).filter_map(|line| line.split_once("mod "));
        found.extend(declared.map(|(_, rest)| rest.trim_end_matches([';', '{', ' ']).to_owned()));
        let known = modules.iter().map(|(name, _)| (*name).to_owned()).collect();
        assert_eq!(found, known, "each module of {directory} needs a row in MODULES");
    }
}

#[test]
fn the_server_stays_small() {
    let lines: usize = sources(&root().join("node/src")).iter().map(|file| read_path(file).lines().count()).sum();
    assert!(
        lines <= SERVER_LINES_MAX,
        "node/src has {lines} lines, more than {SERVER_LINES_MAX}. It is only for handlers and the shell. Move what takes logs in \
         to node/input/intake, credentials to node/server/access, shared objects and backups to node/server/admin, and queries to node/search/query"
    );
}

#[test]
fn only_the_server_knows_http() {
    for (path, _) in CRATES {
        let used = dependencies(&read(&format!("{path}/Cargo.toml")), "dependencies");
        assert!(used.is_disjoint(&set(&["axum", "hyper"])), "{path} must work without a request");
    }
}

/// The check that the requests of a node may only push relies on the name that `node/mesh/http` gives each client.
#[test]
fn http_clients_are_set_up_in_one_place() {
    let is_exempt = |name: &Path| ["mesh/http", "benches", "src/shell/tests"].iter().any(|path| name.starts_with(path));
    for file in sources(&root().join("node")).iter().filter(|file| !is_exempt(within("node", file))) {
        let text = read_path(file);
        let found = SETS_UP_CLIENTS.iter().find(|call| text.contains(**call));
        assert_eq!(found, None, "{}: use logmesh_http::Destination", file.display());
    }
}

#[test]
fn background_jobs_are_supervised() {
    let directories = [
        "",
        "server/api",
        "mesh/runtime",
        "search/query",
        "server/alerts",
        "server/access",
        "input/intake",
        "server/admin",
    ];
    for file in directories.iter().flat_map(|directory| sources(&root().join("node").join(directory).join("src"))) {
        let (text, name) = (read_path(&file), within("node", &file));
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        let spawns =
            ["tokio::spawn", "task::spawn", "thread::spawn", "thread::Builder"].iter().any(|spawn| uses(code, spawn));
        let may_spawn = name.ends_with("tests.rs") || SPAWNS_TASKS.iter().any(|path| name.starts_with(path));
        assert!(may_spawn || !spawns, "{} starts a task that nothing watches; use Jobs::spawn", name.display());
    }
}

/// `node/tools/client/src/output.rs` keeps control characters from terminals.
#[test]
fn commands_print_only_through_their_streams() {
    for file in sources(&root().join("node/tools")).iter().filter(|file| !file.ends_with("output.rs")) {
        let text = read_path(file).replace("().is_terminal()", "");
        let direct = ["io::stdout()", "io::stderr()"].into_iter().find(|call| text.contains(call));
        assert_eq!(direct, None, "{}: use output::stdout or output::stderr", file.display());
    }
}

#[test]
fn protocol_does_no_io() {
    let files = ["protocol/src", "protocol/base/src"].map(|path| sources(&root().join(path))).concat();
    assert!(files.len() > 10, "only {} files were found", files.len());
    for file in files {
        let text = read_path(&file);
        for word in FORBIDDEN_IN_PROTOCOL {
            assert!(!uses(&text, word), "{} uses {word}", file.display());
        }
    }
}

#[test]
fn parts_of_the_state_machine_cannot_change_each_other() {
    let files = sources(&root().join("protocol/src/replica"));
    assert!(files.len() > 30, "only {} files were found", files.len());
    for file in files {
        let name = file.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        let is_route = name.starts_with("on_") || REPLICA_VIEWS.contains(&name.as_str());
        let text = read_path(&file);
        let code = text.split("#[cfg(test)]").next().unwrap_or_default();
        assert!(is_route || !uses(code, "Replica"), "{} uses Replica; only on_*.rs may connect parts", file.display());
    }
}

#[test]
fn files_are_short_and_state_their_purpose() {
    let files: Vec<PathBuf> =
        ["protocol", "node", "sim", "tests"].iter().flat_map(|path| sources(&root().join(path))).collect();
    assert!(files.len() > 50, "only {} files were found", files.len());
    for file in files {
        let text = read_path(&file);
        let lines = text.lines().count();
        assert!(lines <= LINES_MAX, "{} has {lines} lines, more than {LINES_MAX}; split it", file.display());
        assert!(text.starts_with("//! "), "{} does not begin with its purpose (//!)", file.display());
        assert!(file.file_name() != Some("mod.rs".as_ref()), "{}: use the name of the module instead", file.display());
    }
}

#[test]
fn the_parsers_of_this_test_work() {
    let manifest = "[package]\nname = \"x\"\n[dependencies]\na.workspace = true\nb = \"1\" # c\n# d = \"1\"\n[dependencies.e]\nversion = \"1\"\n[lints]\nf = 1\n";
    assert_eq!(dependencies(manifest, "dependencies"), set(&["a", "b", "e"]));
    for (text, expected) in [
        ("use crate::shell::Mesh;", true),
        ("    crate::shell::run()", true),
        ("use crate::shells::Mesh;", false),
        ("// crate::shell is not used", false),
        ("/// See [`crate::shell`].", false),
    ] {
        assert_eq!(uses(text, "crate::shell"), expected, "{text}");
    }
}

/// Returns the names in a section of a manifest.
fn dependencies(manifest: &str, section: &str) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    let mut within = false;
    for line in manifest.lines().map(str::trim) {
        if let Some(head) = line.strip_prefix('[') {
            let head = head.trim_end_matches(']');
            within = head == section;
            names.extend(head.strip_prefix(section).and_then(|rest| rest.strip_prefix('.')).map(str::to_owned));
        } else if within && !line.starts_with('#') && !line.is_empty() {
            let end = line.find(['.', '=', ' ']).unwrap_or(line.len());
            names.insert(line[..end].to_owned());
        }
    }
    names
}

/// Returns whether the code, without comments, contains `path` as a whole word.
fn uses(text: &str, path: &str) -> bool {
    let word = |c: char| c.is_alphanumeric() || c == '_';
    text.lines().filter(|line| !line.trim_start().starts_with("//")).any(|line| {
        line.match_indices(path)
            .any(|(at, _)| !line[..at].ends_with(word) && !line[at + path.len()..].starts_with(word))
    })
}

/// Asserts that each part uses only parts above it in the list, so that there is no cycle.
fn assert_ordered(parts: Uses) {
    for (at, (part, allowed)) in parts.iter().enumerate() {
        let is_earlier = |name: &&str| parts[..at].iter().any(|(earlier, _)| last_name(earlier) == *name);
        assert!(allowed.iter().all(is_earlier), "{part} may use only what is above it in the list");
    }
}

fn last_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// Returns the path of a file within a directory of the repository.
fn within<'a>(directory: &str, file: &'a Path) -> &'a Path {
    file.strip_prefix(root().join(directory)).expect("the file was found there")
}

/// Returns `MODULE.rs` and all files in `MODULE/`.
fn module_files(directory: &str, module: &str) -> Vec<PathBuf> {
    let directory = root().join(directory);
    let mut files = sources(&directory.join(module));
    files.push(directory.join(format!("{module}.rs")));
    files
}

/// Returns all Rust files in a directory and its subdirectories. A missing directory counts as empty.
fn sources(directory: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(directory) else { return Vec::new() };
    let mut files = Vec::new();
    for path in entries.map(|entry| entry.expect("a directory can be listed").path()) {
        if path.is_dir() && path.file_name() != Some("target".as_ref()) {
            files.extend(sources(&path));
        } else if path.extension() == Some("rs".as_ref()) {
            files.push(path);
        }
    }
    files
}

fn read(path: &str) -> String {
    read_path(&root().join(path))
}

fn read_path(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn set(names: &[&str]) -> BTreeSet<String> {
    names.iter().map(|&name| name.to_owned()).collect()
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the node lies within the workspace").to_owned()
}

const LINES_MAX: usize = 600;

/// Files other than `on_*.rs` that may use [`Replica`](logmesh_protocol::replica::Replica), because they report its
/// whole state.
const REPLICA_VIEWS: &[&str] = &["status", "footprint"];

/// The dependencies that `protocol` may have. None of them may read a clock or do I/O, because `protocol` also runs in
/// the simulator.
const PROTOCOL_DEPENDENCIES: &[&str] = &[
    "bincode",
    "blake3",
    "bs58",
    "bytes",
    "data-encoding",
    "jiff",
    "logmesh-base",
    "memchr",
    "rand",
    "rand_chacha",
    "serde",
    "serde_bytes",
    "smallvec",
    "thiserror",
];

/// Crates or modules, each with those that it may use. These must be further up in the list.
type Uses = &'static [(&'static str, &'static [&'static str])];

/// All crates except the server, which connects them. Few depend on `protocol`, so that a change there rebuilds little.
const CRATES: Uses = &[
    ("protocol/base", &[]),
    ("protocol", &["base"]),
    ("sim", &["protocol"]),
    ("node/search/experiment", &[]),
    ("node/tools/generate", &[]),
    ("node/server/manual", &[]),
    ("node/storage/blocks", &["base"]),
    ("node/storage/store", &["base", "blocks"]),
    ("node/input/text", &[]),
    ("node/input/ingest", &["base", "text"]),
    ("node/mesh/http", &["base", "text"]),
    ("node/storage/bucket", &["http", "text"]),
    ("node/input/kubernetes", &["http", "text"]),
    ("node/input/collect", &["base", "ingest", "kubernetes"]),
    ("node/search/template", &["base"]),
    ("node/search/logql", &["base", "template"]),
    ("node/search/analysis", &["base", "logql", "template"]),
    ("node/storage/export", &["base"]),
    ("node/mesh/gossip", &["base"]),
    ("node/mesh/net", &["base"]),
    ("node/server/api", &["analysis", "base", "collect", "experiment", "logql", "protocol"]),
    (
        "node/server/settings",
        &["bucket", "collect", "gossip", "http", "ingest", "kubernetes", "logql", "protocol", "template"],
    ),
    ("node/mesh/runtime", &["bucket", "collect", "gossip", "ingest", "logql", "protocol", "settings", "store"]),
    (
        "node/search/query",
        &[
            "analysis",
            "api",
            "bucket",
            "experiment",
            "export",
            "generate",
            "gossip",
            "ingest",
            "logql",
            "net",
            "protocol",
            "runtime",
            "settings",
            "store",
            "template",
        ],
    ),
    (
        "node/server/alerts",
        &[
            "analysis",
            "api",
            "experiment",
            "http",
            "logql",
            "protocol",
            "query",
            "runtime",
            "settings",
            "store",
            "template",
        ],
    ),
    ("node/server/mcp", &["analysis", "api", "base", "logql"]),
    ("node/server/access", &["api", "gossip", "http", "ingest", "logql", "protocol", "runtime", "settings"]),
    (
        "node/input/intake",
        &[
            "access",
            "analysis",
            "api",
            "collect",
            "http",
            "ingest",
            "kubernetes",
            "logql",
            "protocol",
            "runtime",
            "settings",
            "store",
        ],
    ),
    (
        "node/server/admin",
        &[
            "access", "alerts", "analysis", "api", "bucket", "gossip", "ingest", "intake", "logql", "net", "protocol",
            "query", "runtime", "settings", "store",
        ],
    ),
    ("node/tools/client", &["api", "bucket", "http", "ingest", "protocol", "settings"]),
    ("node/tools/backup", &["api", "bucket", "client", "protocol", "query", "runtime", "store"]),
    ("node/tools/import", &["analysis", "api", "client", "collect", "http", "ingest", "logql", "settings", "template"]),
    (
        "node/tools/cli",
        &[
            "access",
            "alerts",
            "analysis",
            "api",
            "backup",
            "bucket",
            "client",
            "collect",
            "experiment",
            "export",
            "generate",
            "gossip",
            "http",
            "import",
            "ingest",
            "intake",
            "kubernetes",
            "logql",
            "mcp",
            "protocol",
            "query",
            "runtime",
            "settings",
            "template",
        ],
    ),
    (
        "tests",
        &[
            "api", "base", "bucket", "collect", "export", "ingest", "logql", "protocol", "runtime", "settings",
            "store", "template",
        ],
    ),
];

/// The crates whose modules have an order.
const MODULES: &[(&str, Uses)] = &[("node/mesh/runtime/src", RUNTIME_MODULES), ("node/src", SERVER_MODULES)];

const RUNTIME_MODULES: Uses = &[
    ("budget", &[]),
    ("clock", &[]),
    ("facts", &[]),
    ("jobs", &[]),
    ("signals", &[]),
    ("snapshot", &[]),
    ("user_work", &[]),
    ("metrics", &["clock", "jobs"]),
    ("announce", &["facts"]),
    ("mesh", &["budget"]),
    ("policies", &["mesh"]),
    ("recorder", &["budget", "clock", "mesh", "policies"]),
    ("shared_settings", &["announce", "mesh"]),
    ("limits", &["budget", "metrics", "policies"]),
];

const SERVER_MODULES: Uses = &[("app", &[]), ("http", &["app"]), ("shell", &["app"]), ("main", &[])];

/// Maximum lines of Rust in `node/src`.
const SERVER_LINES_MAX: usize = 21_200;

const SETS_UP_CLIENTS: &[&str] =
    &["Agent::", "ureq::agent(", "ureq::get(", "ureq::post(", "Client::builder", "reqwest::Client::", ".user_agent("];

/// The only file that may import `http`. Everything else, and so every background job, works without it.
const STARTS_HTTP: &str = "shell/server.rs";

/// The files and directories of `node` that may start tasks: the supervisor, and those whose tasks serve one request or output.
const SPAWNS_TASKS: &[&str] = &[
    "mesh/runtime/src/jobs.rs",
    "server/alerts/src/notifier/sending.rs",
    "search/query/src/matching.rs",
    "search/query/src/tail.rs",
    "search/query/src/workers.rs",
    "input/intake/src/forwarding/link.rs",
    "src/http",
    "src/shell/cluster_events.rs",
    "src/shell/perform.rs",
    "src/shell/standby.rs",
    "src/shell/tasks.rs",
];

/// Names that the code of `protocol` must not contain. Clippy also rejects clocks, randomness and hash maps there.
const FORBIDDEN_IN_PROTOCOL: &[&str] =
    &["std::fs", "std::net", "std::process", "std::thread", "std::env", "std::io", "tokio", "async", "Mutex", "RwLock"];
