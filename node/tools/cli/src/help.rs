//! Sorts the commands into groups for `--help`, and names the page of the manual for each.

use std::ffi::OsStr;

use clap::Command;
use logmesh_api::manual::PATH;

/// Returns the definition with the pages. It also has the groups, unless the `first` argument names a command, which never shows them.
pub(super) fn complete(mut root: Command, first: Option<&OsStr>) -> Command {
    if first.is_none_or(|first| root.find_subcommand(first).is_none()) {
        root = with_groups(root);
    }
    for (name, page) in GROUPS.iter().flat_map(|(_, commands)| *commands) {
        root = root.mut_subcommand(name, |command| with_pages(command, page));
    }
    with_page(root.max_term_width(WIDTH_MAX), "")
}

fn with_groups(root: Command) -> Command {
    let styles = root.get_styles().clone();
    let (header, mut lists) = (styles.get_header(), String::new());
    for (at, (title, commands)) in GROUPS.into_iter().enumerate() {
        let listed = commands.iter().filter_map(|(name, _)| {
            let about = root.find_subcommand(name)?.get_about()?.clone();
            Some(Command::new(name).about(about))
        });
        // clap has no groups of commands, but it can list each as a whole. The last also gets the command `help`.
        let group = Command::new("")
            .subcommands(listed)
            .disable_help_subcommand(at + 1 < GROUPS.len())
            .help_template("{subcommands}");
        let list = group.max_term_width(WIDTH_MAX).render_help();
        lists += &format!("{header}{title}:{header:#}\n{}\n", list.ansi());
    }
    let options = format!("{header}Options:{header:#}\n{{options}}{{after-help}}");
    root.help_template(format!("{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{lists}{options}"))
}

fn with_pages(command: Command, page: &str) -> Command {
    let page = OWN_PAGES.iter().find(|(name, _)| *name == command.get_name()).map_or(page, |(_, own)| own);
    with_page(command.mut_subcommands(|inner| with_pages(inner, page)), page)
}

fn with_page(command: Command, page: &str) -> Command {
    let notes = command.get_after_help().map_or_else(String::new, |notes| format!("{notes}\n\n"));
    command.after_help(format!("{notes}Manual, on any node: http://127.0.0.1:3100{PATH}{page}"))
}

/// The title of each group, and the names and pages of its commands.
const GROUPS: [(&str, &[(&str, &str)]); 6] = [
    (
        "Run nodes",
        &[
            ("run", "start/first-steps"),
            ("status", "guides/troubleshooting"),
            ("hosts", "guides/forwarders"),
            ("invite", "start/setup"),
            ("join", "start/setup"),
            ("enrolment", "guides/forwarders"),
            ("leave", "guides/operating"),
            ("forget", "guides/operating"),
        ],
    ),
    (
        "Get logs in",
        &[
            ("push", "start/first-steps"),
            ("import", "guides/promtail"),
            ("generate", "guides/benchmarking"),
            ("rules", "guides/rules"),
            ("limits", "guides/limits"),
            ("costs", "guides/costs"),
        ],
    ),
    (
        "Search and watch",
        &[
            ("query", "reference/words"),
            ("tail", "reference/words"),
            ("top", "guides/charts"),
            ("patterns", "reference/words"),
            ("labels", "reference/words"),
            ("field", "reference/words"),
            ("table", "reference/tables"),
            ("alerts", "guides/alerts"),
            ("dashboard", "guides/dashboards"),
            ("mcp", "guides/assistants"),
        ],
    ),
    (
        "Compare, and judge models",
        &[
            ("compare", "guides/drift"),
            ("baseline", "guides/drift"),
            ("experiment", "guides/experiments"),
            ("quality", "guides/quality"),
            ("export", "guides/export"),
        ],
    ),
    (
        "Keep and erase logs",
        &[
            ("retention", "guides/retention"),
            ("delete", "guides/erasing"),
            ("backup", "guides/backup"),
            ("restore", "guides/restoring"),
        ],
    ),
    (
        "Configure",
        &[
            ("apply", "guides/applying"),
            ("set", "guides/configuring"),
            ("history", "guides/configuring"),
            ("undo", "guides/configuring"),
            ("versions", "guides/versions"),
            ("token", "guides/tokens"),
            ("keygen", "guides/security"),
            ("config", "files/deploy/logmesh.toml"),
            ("completions", "start/installing"),
        ],
    ),
];

/// The subcommands whose page is not that of their parent.
const OWN_PAGES: [(&str, &str); 3] =
    [("receiver", "guides/receivers"), ("trial", "guides/receivers"), ("silence", "guides/silences")];
/// Maximum columns.
const WIDTH_MAX: usize = 110;

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn groups_are_rendered_only_if_they_can_be_shown() {
        for (first, expected) in [(None, true), (Some("--help"), true), (Some("help"), true), (Some("query"), false)] {
            let help = complete(crate::Cli::command(), first.map(OsStr::new)).render_help().to_string();
            assert_eq!(help.contains("Run nodes:"), expected, "{first:?}");
        }
    }

    #[test]
    fn each_command_is_in_one_group() {
        let cli = crate::Cli::command();
        let mut all = Vec::from_iter(cli.get_subcommands().filter(|it| !it.is_hide_set()).map(Command::get_name));
        let mut grouped = Vec::from_iter(GROUPS.iter().flat_map(|(_, commands)| *commands).map(|(name, _)| *name));
        all.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, all);
    }
}
