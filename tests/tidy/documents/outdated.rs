//! Finds names in the code spans and blocks of a document that do not exist. Prose is not examined, so documents must
//! write names as code.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use regex::Regex;

use super::markdown::Document;
use super::names::{Names, toml_keys};

/// Returns one report for each name that does not exist.
pub(super) fn references(document: &Document, names: &Names) -> Vec<String> {
    let mut search = Search { names, is_simulator: document.path.starts_with("sim/"), faults: BTreeSet::new() };
    for span in &document.spans {
        search.span(span);
        search.line(span);
    }
    for block in &document.blocks {
        if block.language == "toml" && !search.is_simulator {
            toml_keys(&block.text).iter().for_each(|key| search.expect("setting", key, names.settings.contains(key)));
        }
        block.text.replace("\\\n", " ").lines().for_each(|line| search.line(line));
    }
    search.faults.into_iter().collect()
}

struct Search<'a> {
    names: &'a Names,
    /// Whether the document describes `logmesh-sim`, which has its own flags and files.
    is_simulator: bool,
    faults: BTreeSet<String>,
}

impl Search<'_> {
    fn expect(&mut self, kind: &str, name: &str, exists: bool) {
        if !exists && !FOREIGN.contains(&name) {
            self.faults.insert(format!("no {kind} {name}"));
        }
    }

    /// Checks a span that consists of flags or of one name.
    fn span(&mut self, span: &str) {
        let names = self.names;
        if span.starts_with("--") {
            for flag in flags(&span.split(' ').collect::<Vec<_>>()) {
                let is_simulator_flag = self.is_simulator && names.simulator_flags.contains(flag);
                self.expect("flag", flag, is_simulator_flag || names.commands.values().any(|own| own.contains(flag)));
            }
        } else if IDENTIFIER.is_match(span) && !span.starts_with("logmesh_") {
            self.expect("test or name", span, names.words.contains(span));
        }
    }

    /// Checks a span, or a line of a block.
    fn line(&mut self, line: &str) {
        let unquoted = QUOTED.replace_all(line, "_");
        for command in SEPARATOR.split(unquoted.split(" # ").next().unwrap_or_default()) {
            let words: Vec<&str> = command.split_whitespace().skip_while(|word| PREFIX.is_match(word)).collect();
            match words.as_slice() {
                ["logmesh", arguments @ ..] => self.logmesh(arguments),
                ["make", arguments @ ..] => self.make(arguments),
                ["cargo", "test", arguments @ ..] => self.cargo_test(arguments),
                _ => {}
            }
        }
        for word in line.split(|letter: char| letter.is_whitespace() || "'\"(),=?".contains(letter)) {
            self.setting(word);
            self.route(word);
            self.path(word);
        }
        for found in VARIABLE.find_iter(line) {
            self.expect("variable", found.as_str(), self.names.words.contains(found.as_str()));
        }
        METRIC.find_iter(line).for_each(|found| self.metric(found.as_str()));
    }

    fn logmesh(&mut self, arguments: &[&str]) {
        let commands = &self.names.commands;
        let mut command = "logmesh".to_owned();
        for word in arguments.iter().take_while(|word| PLAIN_WORD.is_match(word)) {
            if !commands.keys().any(|other| other.starts_with(&format!("{command} "))) {
                break;
            }
            command = format!("{command} {word}");
        }
        let Some(own) = commands.get(&command) else { return self.expect("command", &command, false) };
        flags(arguments).for_each(|flag| self.expect("flag", &format!("{command} {flag}"), own.contains(flag)));
    }

    fn make(&mut self, arguments: &[&str]) {
        for target in arguments.iter().filter(|word| PLAIN_WORD.is_match(word)) {
            self.expect("make target", target, self.names.make_targets.contains(*target));
        }
        self.cargo_test(&Vec::from_iter(arguments.iter().filter_map(|word| word.strip_prefix("TEST="))));
    }

    fn cargo_test(&mut self, arguments: &[&str]) {
        for pair in arguments.windows(2).filter(|pair| pair[0] == "--test") {
            self.expect("test binary", pair[1], self.names.test_binaries.contains(pair[1]));
        }
        for filter in arguments.iter().filter(|word| word.ends_with("::")) {
            let file = format!("/{}.rs", filter.trim_end_matches(':').replace("::", "/"));
            let is_module = |path: &String| path.starts_with("/tests/") && path.ends_with(&file);
            self.expect("test module", filter, self.names.paths.iter().any(is_module));
        }
    }

    fn setting(&mut self, word: &str) {
        let settings = &self.names.settings;
        let Some(groups) = SETTING.captures(word).filter(|_| !SOURCE_FILE.is_match(word)) else { return };
        if settings.iter().any(|setting| setting.starts_with(&groups[1])) {
            self.expect("setting", word, settings.iter().any(|setting| matches(word, setting)));
        }
    }

    fn metric(&mut self, name: &str) {
        let family = HISTOGRAM_SUFFIXES.iter().find_map(|suffix| name.strip_suffix(suffix)).unwrap_or(name);
        self.expect("metric", name, self.names.metrics.iter().any(|metric| matches(name, metric) || metric == family));
    }

    /// Checks a URL of a node, or an absolute path that is not one of a file. A prefix of a route counts as existing.
    fn route(&mut self, word: &str) {
        let Some(groups) = ROUTE.captures(word.trim_end_matches('.')) else { return };
        let wanted: Vec<&str> = groups[1].split('/').filter(|segment| !segment.is_empty()).collect();
        let serves = |route: &String| {
            let mut segments = route.split('/').skip(1);
            // Every path with one segment is a prefix of a route that begins with a parameter.
            (wanted.len() > 1 || !route.starts_with("/{"))
                && wanted.iter().all(|wanted| segments.next().is_some_and(|own| own == *wanted || own.starts_with('{')))
        };
        if !wanted.first().is_some_and(|first| FILE_SYSTEM.contains(first)) {
            self.expect("route", &groups[1], self.names.routes.iter().any(serves));
        }
    }

    /// Checks a path from the root, or the end of the path of a source file or a directory.
    fn path(&mut self, word: &str) {
        if !RELATIVE_PATH.is_match(word) || word.starts_with("target/") {
            return;
        }
        let (paths, wanted) = (&self.names.paths, format!("/{}/", word.trim_start_matches("./").trim_end_matches('/')));
        let is_at_root = |(first, _): (&str, &str)| paths.iter().any(|path| path.starts_with(&format!("/{first}/")));
        if word.split_once('/').is_some_and(is_at_root) || word.ends_with('/') || SOURCE_FILE.is_match(word) {
            self.expect("path", word, paths.iter().any(|path| format!("{path}/").contains(&wanted)));
        }
    }
}

/// Returns the long flags among the arguments, without their values.
fn flags<'a>(arguments: &[&'a str]) -> impl Iterator<Item = &'a str> {
    let flags = arguments.iter().filter(|word| word.starts_with("--") && word.len() > 2);
    flags.map(|flag| flag.split(['=', '[']).next().unwrap_or(flag))
}

/// Compares a name with a pattern in which a final `*` stands for any text.
fn matches(pattern: &str, name: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == name, |prefix| name.starts_with(prefix))
}

macro_rules! patterns {
    ($($name:ident = $pattern:literal;)*) => {
        $(static $name: LazyLock<Regex> = LazyLock::new(|| Regex::new($pattern).expect("the pattern is valid"));)*
    };
}

patterns! {
    QUOTED = r#"'[^']*'|"[^"]*""#;
    SEPARATOR = r"[|&;()<>]| -- ";
    PREFIX = r"^(\w*\$|sudo|[A-Z_]+=.*)$";
    PLAIN_WORD = r"^[a-z][a-z-]*$";
    IDENTIFIER = r"^[a-z]+(_[a-z0-9]+)+$";
    SETTING = r"^([a-z]+\.)[a-z_]*[a-z*]$";
    VARIABLE = r"\bLOGMESH_[A-Z_]*[A-Z]\b";
    METRIC = r"\blogmesh_[a-z][a-z_]*\*?";
    ROUTE = r"^(?:https?://[^/]+:310\d)?(/[\w./{}-]+)$";
    RELATIVE_PATH = r"^[\w.][\w./-]*$";
    SOURCE_FILE = r"\w\.(rs|tsx?|mjs|py|sh|md)$";
}

const HISTOGRAM_SUFFIXES: &[&str] = &["_bucket", "_count", "_sum"];
/// The first segments of absolute paths that name files.
const FILE_SYSTEM: &[&str] = &["etc", "home", "mnt", "srv", "tmp", "usr", "var"];
/// Names that look like those of Logmesh, but are something else.
const FOREIGN: &[&str] = &[
    // Flags of cargo.
    "--ignored",
    "--release",
    "--workspace",
    // Paths in the logs of an example.
    "/orders/123",
    "/orders/124",
    // The metadata of sampled lines.
    "logmesh_sample_rate",
    // Routes of Loki that the manual lists as missing.
    "/loki/api/v1/rules",
    "/ring",
    "/flush",
    // Files in the data directory, a label, and a setting of Fluent Bit.
    "node.id",
    "node.key",
    "node.address",
    "node.copied",
    "node.joining",
    "logmesh_moved",
    "logmesh_overflow",
    "shared_key",
    // Parts of log lines in examples.
    "http.status",
    "/healthz",
];
