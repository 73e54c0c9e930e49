//! The reference of commands, from the help texts of the binary.

use std::process::Command;

use logmesh_api::manual::PATH;

use super::assert_current;
use crate::harness::{Weight, binary};

#[test]
fn the_reference_of_commands_is_current() {
    let _turn = Weight::Light.turn();
    let mut commands = Vec::new();
    read_commands(&[], &mut commands);
    assert!(commands.len() > 20, "only {} commands were found", commands.len());
    let connection = connection_flags(&commands);
    let sections: String = commands.iter().map(|command| command.section(&connection)).collect();
    assert_current("commands.md", &format!("{HEAD}{sections}{CONNECTION}{}", table(connection.iter())));
}

/// Returns the name of each command, and the address of its page in the manual.
pub(crate) fn pages_of_commands() -> Vec<(String, String)> {
    let mut commands = Vec::new();
    read_commands(&[], &mut commands);
    commands.into_iter().map(|help| (help.name, help.page)).collect()
}

/// The help text of one command.
#[derive(Default)]
struct Help {
    /// The whole name, such as `logmesh token list`.
    name: String,
    about: Vec<String>,
    usage: String,
    commands: Vec<Entry>,
    /// The arguments and the flags.
    entries: Vec<Entry>,
    /// The paragraphs after the flags, such as examples.
    notes: Vec<String>,
    /// The address of its page in the manual.
    page: String,
}

/// A command, an argument or a flag.
#[derive(Clone, PartialEq)]
struct Entry {
    name: String,
    meaning: String,
}

/// Appends the help of the command with these `words`, and that of its subcommands.
fn read_commands(words: &[&str], commands: &mut Vec<Help>) {
    // The help shows the values of variables, and adapts to the width of the terminal.
    let mut command = Command::new(binary());
    let output = command.env_clear().env("COLUMNS", "120").args(words).arg("--help").output();
    let text = String::from_utf8(output.expect("the binary starts").stdout).expect("the help is text");
    let help = Help::parse([&["logmesh"], words].concat().join(" "), &text);
    let subcommands = help.commands.clone();
    commands.push(help);
    for subcommand in &subcommands {
        read_commands(&[words, &[subcommand.name.as_str()]].concat(), commands);
    }
}

/// Returns the flags that two unrelated clients of a node have in common.
fn connection_flags(commands: &[Help]) -> Vec<Entry> {
    let [status, set] = ["logmesh status", "logmesh set"]
        .map(|name| &commands.iter().find(|command| command.name == name).expect("the command exists").entries);
    status.iter().filter(|entry| set.contains(entry)).cloned().collect()
}

impl Help {
    fn parse(name: String, text: &str) -> Self {
        let (about, rest) = text.split_once("Usage: ").unwrap_or_else(|| panic!("{name} has no usage: {text}"));
        let (usage, rest) = rest.split_once("\n\n").expect("flags follow the usage");
        let about = about.split("\n\n").map(one_line).filter(|paragraph| !paragraph.is_empty()).collect();
        let mut help = Self { name, about, usage: usage.replace("\n       ", "\n"), ..Self::default() };
        // Each part begins with a line that is not indented. Paragraphs within a description are indented.
        let mut parts: Vec<String> = Vec::new();
        for paragraph in rest.trim_end().split("\n\n") {
            match parts.last_mut() {
                Some(part) if paragraph.starts_with(' ') => *part += &format!("\n\n{paragraph}"),
                _ => parts.push(paragraph.to_owned()),
            }
        }
        for part in parts {
            let (title, list) = part.split_once('\n').unwrap_or((&part, ""));
            if let Some((_, address)) = part.strip_prefix("Manual").and_then(|url| url.split_once(PATH)) {
                help.page = address.to_owned();
            } else if title == "Commands:" || (help.name == "logmesh" && help.entries.is_empty() && title != "Options:")
            {
                help.commands.extend(entries(list));
            } else if list.trim_start().starts_with(['-', '<', '[']) {
                help.entries.extend(entries(list));
            } else {
                help.notes.push(part);
            }
        }
        help
    }

    fn section(&self, connection: &[Entry]) -> String {
        let mut text = format!("\n## {}\n\n", self.name);
        for paragraph in &self.about {
            text += &format!("{}.\n\n", escape(paragraph).trim_end_matches('.'));
        }
        text += &format!("```text\n{}\n```\n", self.usage);
        if !self.commands.is_empty() {
            text += "\n| command | purpose |\n|---|---|\n";
        }
        for Entry { name, meaning } in &self.commands {
            text += &format!("| [{name}](#{}-{name}) | {} |\n", self.name.replace(' ', "-"), escape(meaning));
        }
        let connects = connection.iter().all(|flag| self.entries.contains(flag));
        text += &table(self.entries.iter().filter(|entry| !connects || !connection.contains(entry)));
        if connects {
            text += "\nIt takes the [connection flags](#connection-flags).\n";
        }
        if !self.notes.is_empty() {
            text += &format!("\n```text\n{}\n```\n", self.notes.join("\n\n"));
        }
        match self.page.strip_prefix("files/") {
            _ if self.page.is_empty() => text,
            Some(path) => text + &format!("\nSee [{path}](../../../{path}).\n"),
            None => text + &format!("\nSee [{0}](../{0}.md).\n", self.page),
        }
    }
}

/// Parses a list of names whose descriptions follow on the same line or on lines with more indentation. Omits `help`.
fn entries(list: &str) -> Vec<Entry> {
    let mut entries: Vec<Entry> = Vec::new();
    for line in list.lines() {
        match entries.last_mut() {
            Some(last) if line.is_empty() || line.starts_with(DESCRIPTION_INDENT) => {
                last.meaning += &format!(" {line}")
            }
            _ => {
                let (name, meaning) = line.trim().split_once("  ").unwrap_or((line.trim(), ""));
                entries.push(Entry { name: name.to_owned(), meaning: meaning.to_owned() });
            }
        }
    }
    entries.retain(|entry| !["help", "-h, --help"].contains(&entry.name.as_str()));
    entries.iter_mut().for_each(|entry| entry.meaning = one_line(&entry.meaning).replace("=]", "]"));
    entries
}

/// Returns a table with an empty line before it, or nothing if there are no entries.
fn table<'a>(entries: impl Iterator<Item = &'a Entry>) -> String {
    let rows: String = entries
        .map(|entry| format!("| `{}` | {} |\n", entry.name.replace('|', "\\|"), escape(&entry.meaning)))
        .collect();
    if rows.is_empty() { rows } else { format!("\n| argument | meaning |\n|---|---|\n{rows}") }
}

fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Escapes the characters that Markdown would interpret. Keeps code spans.
fn escape(text: &str) -> String {
    let escape = |(at, part): (usize, &str)| match at % 2 {
        0 => part.replace('\\', "\\\\").replace('*', "\\*").replace('<', "\\<"),
        _ => part.to_owned(),
    };
    text.split('`').enumerate().map(escape).collect::<Vec<_>>().join("`").replace('|', "\\|")
}

/// More than the indentation of any name in a list.
const DESCRIPTION_INDENT: &str = "       ";
const HEAD: &str = "# Commands

Every command prints its part of this page with `--help`. [`logmesh.toml`](../../logmesh.toml) has the settings that are not flags.
`tests/e2e/interface/references/commands.rs` generates this page from the binary.
";
const CONNECTION: &str = "
## Connection flags

These flags select the node, and give the client's credentials.
";
