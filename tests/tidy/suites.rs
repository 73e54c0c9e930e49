//! Checks that `make` can run each test, and that each end-to-end test takes its turn.

use regex::Regex;

use crate::{read, read_path, root, sources};

#[test]
fn each_ignored_test_has_a_make_target() {
    let makefiles = makefiles().replace("\\\n", "");
    let recipes = makefiles.lines().filter(|line| line.starts_with('\t') && line.contains("-ignored"));
    let filters: Vec<&str> = recipes.flat_map(str::split_whitespace).filter(|word| word.contains([':', '_'])).collect();
    for test in ["protocol", "node", "sim", "tests"].into_iter().flat_map(tests) {
        // Other tests start `child_process`.
        let needs_target = test.text.lines().any(|line| line.trim_start().starts_with("#[ignore"))
            && !test.path.ends_with("::child_process");
        assert!(
            !needs_target || filters.iter().any(|filter| test.path.contains(filter)),
            "no target runs {}",
            test.path
        );
    }
}

#[test]
fn make_lists_each_target() {
    let target = Regex::new(r"(?m)^[a-z][a-z0-9 -]*:.*").expect("the pattern is valid");
    for line in target.find_iter(&makefiles()) {
        assert!(line.as_str().contains(" ## "), "`{}` needs a description after ##", line.as_str());
    }
}

#[test]
fn each_end_to_end_test_takes_a_turn() {
    let all = tests("tests/e2e");
    assert!(all.len() > 300, "only {} tests were found", all.len());
    for Test { path, text } in all {
        let turn = if text.contains("Namespaces::make") { "Weight::Alone.turn()" } else { ".turn()" };
        assert!(text.contains(turn), "{path} must call {turn}; see tests/harness/turns.rs");
    }
}

/// Returns the text of the Makefile and of the files that it includes.
pub(crate) fn makefiles() -> String {
    let main = read("Makefile");
    let included: String = main.lines().filter_map(|line| line.strip_prefix("include ")).map(read).collect();
    main + &included
}

struct Test {
    /// The modules below the directory, and the name.
    path: String,
    /// The attributes, and the function up to the end of its first block.
    text: String,
}

/// Returns the tests in a directory.
fn tests(directory: &str) -> Vec<Test> {
    let test = Regex::new(r"(?ms)^ *#\[(?:tokio::)?test\b.*?fn (\w+).*?^ {0,4}}").expect("the pattern is valid");
    let (directory, mut found) = (root().join(directory), Vec::new());
    for file in sources(&directory) {
        let relative = file.strip_prefix(&directory).expect("it was found there").with_extension("");
        let module = relative.to_string_lossy().replace('/', "::");
        for groups in test.captures_iter(&read_path(&file)) {
            found.push(Test { path: format!("{module}::{}", &groups[1]), text: groups[0].to_owned() });
        }
    }
    found
}
