//! Collects the names that documents may use. Commands, flags, settings, metrics and routes come from the generated
//! references, which other tests compare with the binary.

use std::collections::{BTreeMap, BTreeSet};

use regex::Regex;

use crate::read;

/// Everything that exists.
pub(super) struct Names {
    /// Each command, such as `logmesh token list`, with its flags.
    pub(super) commands: BTreeMap<String, BTreeSet<String>>,
    /// The settings and the limits of tenants, each as `section.name`.
    pub(super) settings: BTreeSet<String>,
    /// The metrics, and the labels and annotations of alerts, which have the same prefix.
    pub(super) metrics: BTreeSet<String>,
    /// Paths in which `{name}` stands for any segment.
    pub(super) routes: BTreeSet<String>,
    pub(super) make_targets: BTreeSet<String>,
    pub(super) test_binaries: BTreeSet<String>,
    /// The flags of `logmesh-sim`.
    pub(super) simulator_flags: BTreeSet<String>,
    /// The paths of all files, each with a leading slash.
    pub(super) paths: Vec<String>,
    /// The words in all sources and in the references of commands and metrics.
    pub(super) words: BTreeSet<String>,
}

impl Names {
    pub(super) fn read<'a>(files: &[String], sources: impl Iterator<Item = (&'a String, String)>) -> Self {
        let (commands_page, metrics_page) =
            (read("deploy/manual/reference/commands.md"), read("deploy/manual/reference/metrics.md"));
        let mut words = BTreeSet::new();
        for text in sources.map(|(_, text)| text).chain([commands_page.clone(), metrics_page.clone()]) {
            let all = text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
            words.extend(all.filter(|word| word.contains('_')).map(str::to_owned));
        }
        let mut settings = toml_keys(&read("deploy/logmesh.toml").replace("\n#", "\n"));
        settings.extend(captures(r#": "(\w+\.\w+)", "#, &read("node/mesh/runtime/src/limits/limit.rs")));
        let mut test_binaries = captures(r#"\[\[test\]\]\nname = "(\w+)""#, &read("tests/Cargo.toml"));
        test_binaries.extend(captures(r"(?m)/tests/(\w+)\.rs$", &files.join("\n")));
        let simulator = files.iter().filter(|path| *path == "sim/src/main.rs" || path.starts_with("sim/src/cli"));
        let simulator: String = simulator.map(|path| read(path)).collect();
        let simulator_fields = captures(r"#\[arg\(.*long.*\n +(?:pub\S* )?(\w+):", &simulator);
        let mut metrics = captures(r"(?m)^\| `(logmesh_\w+)`", &metrics_page);
        let alerts =
            files.iter().filter(|path| path.starts_with("node/server/alerts/src/") && !path.ends_with("tests.rs"));
        metrics.extend(alerts.flat_map(|path| captures(r#""(logmesh_\w+)""#, &read(path))));
        // The condition `quality` has an annotation for each parameter of its question.
        let parameters =
            captures(r#"\(\s*"(\w+)",\s*"[\w|=]+",\s*"[A-Z]"#, &read("node/search/experiment/src/quality/question.rs"));
        metrics.extend(parameters.iter().map(|name| format!("logmesh_{name}")));
        Self {
            commands: commands(&commands_page),
            settings,
            metrics,
            routes: captures(r"(?m)^\| `(/[^`]*)`", &read("deploy/manual/reference/routes.md")),
            make_targets: captures(r"(?m)^([a-z][a-z0-9 -]*):", &crate::suites::makefiles())
                .iter()
                .flat_map(|targets| targets.split(' ').map(str::to_owned))
                .collect(),
            test_binaries,
            simulator_flags: simulator_fields.iter().map(|field| format!("--{}", field.replace('_', "-"))).collect(),
            paths: files.iter().map(|path| format!("/{path}")).collect(),
            words,
        }
    }
}

/// Returns the keys of a TOML text as `section.name`. Skips those in arrays of tables and before the first section.
pub(super) fn toml_keys(text: &str) -> BTreeSet<String> {
    let (mut keys, mut section) = (BTreeSet::new(), None);
    for line in text.lines() {
        if let Some(head) = line.strip_prefix('[') {
            section = head.strip_suffix(']').filter(|name| !name.starts_with('['));
        } else if let (Some(section), Some((name, _))) = (section, line.split_once(" = "))
            && !name.contains(' ')
        {
            keys.insert(format!("{section}.{name}"));
        }
    }
    keys
}

/// Reads the reference of commands. A command that links to the connection flags has these, too.
fn commands(page: &str) -> BTreeMap<String, BTreeSet<String>> {
    let flags = |section: &str| captures(r"(?m)^\| `(?:-\w, )?(--[a-z0-9-]+)", section);
    let sections: BTreeMap<&str, &str> = page.split("\n## ").filter_map(|section| section.split_once('\n')).collect();
    let mut commands = BTreeMap::new();
    for (title, section) in sections.iter().filter(|(title, _)| title.starts_with("logmesh")) {
        let mut own = flags(section);
        if section.contains("(#connection-flags)") {
            own.extend(flags(sections["Connection flags"]));
        }
        own.insert("--help".to_owned());
        commands.insert((*title).to_owned(), own);
    }
    commands
}

/// Returns the first group of each match.
fn captures(pattern: &str, text: &str) -> BTreeSet<String> {
    let regex = Regex::new(pattern).expect("the pattern is valid");
    regex.captures_iter(text).map(|groups| groups[1].to_owned()).collect()
}
