//! Checks all Markdown files of the repository: sections, links, the index of the manual, and the names in their code.

#[path = "documents/markdown.rs"]
mod markdown;
#[path = "documents/names.rs"]
mod names;
#[path = "documents/outdated.rs"]
mod outdated;

use std::fs;
use std::path::Path;
use std::sync::LazyLock;

use regex::Regex;

use self::markdown::Document;
use self::names::Names;
use super::{read, read_path, root};

#[test]
fn no_section_is_empty() {
    assert_none(empty_sections);
}

#[test]
fn links_between_documents_work() {
    let count: usize = documents().iter().map(|document| document.links().len()).sum();
    assert!(count > 100, "only {count} links were found");
    assert_none(broken_links);
}

#[test]
fn the_index_lists_every_page_of_the_manual() {
    let unlisted = unlisted_pages(&Document::parse(INDEX, &read(INDEX)));
    assert!(unlisted.is_empty(), "{INDEX} does not link to {unlisted:?}");
}

#[test]
fn documents_name_only_what_exists() {
    assert_none(|document| outdated::references(document, &NAMES));
}

/// Messages of the program, the package and comments also refer to pages.
#[test]
fn other_files_name_only_pages_that_exist() {
    let page = Regex::new(r"deploy/[\w/-]+\.md").expect("the pattern is valid");
    let mut missing = Vec::new();
    for (path, text) in sources() {
        let named = page.find_iter(&text).map(|found| found.as_str());
        missing.extend(named.filter(|page| !root().join(page).exists()).map(|page| format!("{path}: {page}")));
    }
    assert!(missing.is_empty(), "these pages do not exist:\n{}", missing.join("\n"));
}

#[test]
fn every_row_of_evidence_names_a_test_that_exists() {
    let rust: String = sources().filter(|(path, _)| path.ends_with(".rs")).map(|(_, text)| text).collect();
    for page in ["deploy/manual/evidence/faults.md", "deploy/manual/evidence/attacks.md"] {
        let text = read(page);
        let rows = text.lines().filter(|line| line.starts_with("| ") && !line.ends_with("| Test |"));
        for row in rows {
            let last = row.trim_end_matches('|').rsplit('|').next().unwrap_or_default();
            let named: Vec<&str> = last.split('`').skip(1).step_by(2).collect();
            assert!(!named.is_empty(), "this row of {page} names no test: {row}");
            for name in named {
                let name = name.rsplit("::").next().unwrap_or(name);
                assert!(rust.contains(&format!("fn {name}(")), "there is no test {name}, which {page} names");
            }
        }
    }
}

#[test]
fn the_excuses_of_the_simulator_quote_the_guarantees() {
    let plain = |text: &str| {
        let text = Regex::new(r"\]\([^)]*\)|[\[*]").expect("it is valid").replace_all(text, "").into_owned();
        Vec::from_iter(text.split_whitespace()).join(" ")
    };
    let (guarantees, mut count) = (plain(&read("deploy/manual/concepts/guarantees.md")), 0);
    for (path, text) in sources().filter(|(path, _)| path.starts_with("sim/")) {
        for quote in text.split("Excuse: \"").skip(1).filter_map(|rest| rest.split('"').next()) {
            assert!(guarantees.contains(&plain(quote)), "{path} quotes what guarantees.md does not say: {quote}");
            count += 1;
        }
    }
    assert!(count > 10, "only {count} excuses were found");
}

#[test]
fn planted_faults_are_found() {
    for (sound, faulty, expected) in PLANTED {
        let faults = |text: &str| {
            let document = Document::parse("deploy/manual/reference/planted.md", text);
            [empty_sections(&document), broken_links(&document), outdated::references(&document, &NAMES)].concat()
        };
        assert_eq!(faults(sound), [""; 0], "{sound}");
        assert_eq!(faults(faulty), [*expected], "{faulty}");
    }
    let index = read(INDEX).replace("(guides/grafana.md)", "(reference/api.md)");
    assert_eq!(unlisted_pages(&Document::parse(INDEX, &index)), ["guides/grafana.md"]);
}

/// Fails with the faults that `find` reports in any document.
fn assert_none(find: impl Fn(&Document) -> Vec<String>) {
    let mut faults = Vec::new();
    for document in documents() {
        faults.extend(find(&document).iter().map(|fault| format!("{}: {fault}", document.path)));
    }
    assert!(faults.is_empty(), "\n{}", faults.join("\n"));
}

fn empty_sections(document: &Document) -> Vec<String> {
    document.empty_sections().map(|title| format!("empty section {title}")).collect()
}

fn broken_links(document: &Document) -> Vec<String> {
    let works = |link: &str| {
        let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
        if path.is_empty() {
            return document.has_anchor(anchor);
        }
        let target = root().join(document.directory()).join(path);
        target.exists() && (anchor.is_empty() || Document::parse(path, &read_path(&target)).has_anchor(anchor))
    };
    let local = document.links().into_iter().filter(|link| !link.contains("://"));
    local.filter(|link| !works(link)).map(|link| format!("broken link {link}")).collect()
}

fn unlisted_pages(index: &Document) -> Vec<String> {
    let links = index.links();
    let pages = FILES.iter().filter(|path| path.ends_with(".md") && *path != INDEX);
    let pages = pages.filter_map(|path| path.strip_prefix("deploy/manual/"));
    pages.filter(|page| !links.contains(page)).map(str::to_owned).collect()
}

fn documents() -> Vec<Document> {
    let paths: Vec<&String> = FILES.iter().filter(|path| path.ends_with(".md")).collect();
    assert!(paths.len() > 20, "only {} documents were found", paths.len());
    paths.into_iter().map(|path| Document::parse(path, &read(path))).collect()
}

/// Returns the path and the text of all text files, except documents and these tests, which contain wrong names.
fn sources() -> impl Iterator<Item = (&'static String, String)> {
    let paths = FILES.iter().filter(|path| !path.ends_with(".md") && !path.starts_with("tests/tidy/documents"));
    paths.filter_map(|path| Some((path, fs::read_to_string(root().join(path)).ok()?)))
}

/// Returns the files in `directory` and below it, relative to the root. Skips what builds and the demo leave behind.
fn files(directory: &Path) -> Vec<String> {
    let mut found = Vec::new();
    for entry in fs::read_dir(root().join(directory)).expect("a directory can be listed") {
        let entry = entry.expect("a directory can be listed");
        let path = directory.join(entry.file_name());
        if !entry.path().is_dir() {
            found.push(path.to_string_lossy().into_owned());
        } else if !UNTRACKED.iter().any(|name| entry.file_name() == *name) && !entry.path().join(CACHE_TAG).exists() {
            found.extend(files(&path));
        }
    }
    found.sort();
    found
}

static FILES: LazyLock<Vec<String>> = LazyLock::new(|| files(Path::new("")));
static NAMES: LazyLock<Names> = LazyLock::new(|| Names::read(&FILES, sources()));

const INDEX: &str = "deploy/manual/README.md";
const UNTRACKED: &[&str] = &[".git", ".demo", "node_modules", "target"];
/// The file with which cargo marks a target directory of any name.
const CACHE_TAG: &str = "CACHEDIR.TAG";

/// A sound text, the same text with one fault, and the report of this fault.
const PLANTED: &[(&str, &str, &str)] = &[
    ("# A\n## B\ntext\n## C\ntext", "# A\n## B\n\n## C\ntext", "empty section B"),
    ("# A\n```sh\n# comment\n```", "# A\ntext\n### B\n", "empty section B"),
    ("[a](api.md)", "[a](apis.md)", "broken link apis.md"),
    ("[a](api.md#write)", "[a](api.md#writing)", "broken link api.md#writing"),
    ("# A `b`, c\n[a](#a-b-c)", "# A\n```sh\n# b\n```\n[a](#b)", "broken link #b"),
    ("`logmesh status`", "`logmesh state`", "no command logmesh state"),
    (
        "```sh\na | sudo logmesh token list\n```",
        "```sh\na | sudo logmesh token show\n```",
        "no command logmesh token show",
    ),
    (
        "`logmesh query '{a=\"b\"} | c' --since=1h`",
        "`logmesh query '{a=\"b\"} | c' --wait`",
        "no flag logmesh query --wait",
    ),
    (
        "```sh\nlogmesh run \\\n  --collect\n```",
        "```sh\nlogmesh run \\\n  --gather\n```",
        "no flag logmesh run --gather",
    ),
    ("`--auth tokens --insecure`", "`--auth tokens --unsafe`", "no flag --unsafe"),
    ("`mesh.copies`, `limits.burst`", "`mesh.replicas`", "no setting mesh.replicas"),
    ("```toml\n[node]\nzone = 1\n```", "```toml\n[http]\nzone = 1\n```", "no setting http.zone"),
    ("`LOGMESH_URL=a`", "`LOGMESH_URI=a`", "no variable LOGMESH_URI"),
    ("`max(logmesh_members{a})`", "`max(logmesh_nodes{a})`", "no metric logmesh_nodes"),
    ("`GET /logmesh/v1/line/1?a`", "`GET /logmesh/v1/row/1?a`", "no route /logmesh/v1/row/1"),
    ("`curl http://a:3100/ready`", "`curl http://a:3100/healthy`", "no route /healthy"),
    ("`make deb dist A=b`", "`make deb rpm A=b`", "no make target rpm"),
    ("`a_wiped_store_is_filled_again`", "`a_wiped_store_stays_empty`", "no test or name a_wiped_store_stays_empty"),
    ("`cargo test --test tidy`", "`cargo test --test tenants`", "no test binary tenants"),
    ("`cargo test --test e2e reads::`", "`cargo test --test e2e writes::`", "no test module writes::"),
    ("`protocol/src/`", "`protocol/source/`", "no path protocol/source/"),
    ("`ast/log.rs`", "`ast/logs.rs`", "no path ast/logs.rs"),
];
