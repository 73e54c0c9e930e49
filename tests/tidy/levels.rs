//! Keeps the checks of releases in the module of the level. All other code asks whether a feature is on.

use regex::Regex;

use crate::{read_path, root, sources, within};

#[test]
fn only_the_level_knows_which_releases_run() {
    let checks = Regex::new(CHECKS).expect("the pattern is valid");
    let mut checking = Vec::new();
    for file in ["node", "protocol"].into_iter().flat_map(|directory| sources(&root().join(directory))) {
        let (text, name) = (read_path(&file), within("", &file).to_string_lossy().into_owned());
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        let is_product = !["tests", "benches/", "examples/"].iter().any(|part| name.contains(part));
        let is_check = |line: &&str| checks.is_match(line) && !line.trim_start().starts_with("//");
        let Some(line) = code.lines().find(is_check).filter(|_| is_product) else { continue };
        let is_listed = ALLOWED.iter().any(|(path, _)| name.starts_with(path));
        assert!(is_listed, "{name} has `{}`; add a Feature to protocol/src/level, and ask the level", line.trim());
        checking.push(name);
    }
    for (path, why) in ALLOWED {
        assert!(checking.iter().any(|name| name.starts_with(path)), "{path} no longer {why}; remove it from ALLOWED");
    }
}

#[test]
fn the_usual_checks_of_releases_are_recognised() {
    let checks = Regex::new(CHECKS).expect("the pattern is valid");
    for (line, is_check) in [
        ("if mesh.level() == Level::PRESENT {", true),
        ("seen.level_with(node)?.number() >= 8", true),
        ("peer.said.levels.next().is_none()", true),
        (r#"facts.contains_key("version")"#, true),
        (r#"member.version != env!("CARGO_PKG_VERSION")"#, true),
        ("mesh.level().require(Feature::TypedOptions)?;", false),
        ("codec::encode(level.number(), &request)", false),
    ] {
        assert_eq!(checks.is_match(line), is_check, "{line}");
    }
}

/// The ways to tell releases apart: by a level, or by their names.
const CHECKS: &str = r#"(?x)
    Level::(PREVIOUS|PRESENT) | Levels::(KNOWN|PREVIOUS|NONE) | said\.levels | level[\w().?]*\.number\(\)\ (<|>|==|!=)
    | (get|contains_key)\("(message_)?versions?"\) | (<|>|[<>=!]=)\ env!\("CARGO_PKG_VERSION"#;
/// The files and directories that may do so, each with the reason.
const ALLOWED: &[(&str, &str)] = &[
    ("protocol/src/level.rs", "compares levels"),
    ("protocol/src/config.rs", "gives the state machine the levels of this release"),
    ("protocol/src/replica/context.rs", "has the level before the disk is read"),
    ("protocol/src/replica/interface.rs", "compares announcements"),
    ("protocol/src/replica/members/peer.rs", "keeps the levels of a peer"),
    ("protocol/src/replica/on_members.rs", "counts a refused peer as away"),
    ("protocol/src/replica/on_rise.rs", "raises the level"),
    ("node/mesh/runtime/src/announce.rs", "refuses peers"),
    ("node/mesh/runtime/src/mesh.rs", "has the level before the state machine runs"),
    ("node/src/shell/tasks.rs", "passes the level to the reader of gossip"),
    ("node/search/query/src/wire/previous.rs", "encodes the requests of the previous level"),
];
