//! `logmesh table`: saves, lists, shows and removes the tables in which questions look up rows.

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use logmesh_api::tables::{FILE_BYTES_MAX, LIST_PATH, PATH, SavedTable, UNDO_PATH};
use logmesh_ingest::text::{parse_encoding, read_all};

use super::baseline::file::Named;
use super::baseline::file::text::Text;
use super::consent::{ANSWER_TIMEOUT, say};
use super::history::local_time;
use super::output::{counted, printable, stdout, table, warn};
use super::place::Place;
use super::{Exit, Failure};

/// Manages tables.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Table {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Save a CSV file as a table on all nodes, or replace the table with this name
    Save {
        /// The name of the table, such as owners
        name: String,
        /// The file, whose first line names the columns. - is the standard input
        file: PathBuf,
        /// The encoding of the file, such as windows-1252. A byte order mark wins [default: UTF-8]
        #[arg(long, value_name = "NAME", value_parser = parse_encoding)]
        encoding: Option<Named>,
        /// Let readers whose tokens have selectors use it, too, until --shared=false. This needs an admin
        #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        shared: Option<bool>,
        #[command(flatten)]
        owner: Owner,
    },
    /// List the tables of a tenant
    List(Listing),
    /// Print a table as CSV
    Show {
        /// The name of the table
        name: String,
        /// Print this version of its history
        #[arg(long, value_name = "VERSION")]
        at: Option<String>,
        #[command(flatten)]
        owner: Owner,
    },
    /// Remove a table on all nodes. Questions that use it then fail
    Remove {
        /// The name of the table
        name: String,
        /// Also remove its history, so that `logmesh table undo` cannot bring it back
        #[arg(long)]
        forever: bool,
        #[command(flatten)]
        owner: Owner,
    },
    /// List the versions of the tables, also of removed ones, the newest first
    History(Listing),
    /// Take back your last change, or the removal of a table. Run it again for the change before
    Undo {
        /// The name of the table
        name: String,
        /// Go back to this version of its history
        #[arg(long, value_name = "VERSION")]
        to: Option<String>,
        #[command(flatten)]
        owner: Owner,
    },
}

#[derive(Debug, Args)]
struct Listing {
    /// The name of a table [default: all]
    name: Option<String>,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    owner: Owner,
}

#[derive(Debug, Args)]
struct Owner {
    /// Act for the tokens with this selector. This needs an admin
    #[arg(long, value_name = "SELECTOR")]
    team: Option<String>,
    #[command(flatten)]
    place: Place,
}

impl Table {
    pub(super) fn run(self) -> Result<Exit, Failure> {
        match self.action {
            Action::Save { name, file, encoding, shared, owner } => {
                let unreadable = |source| Failure::File { what: format!("cannot read {}", file.display()), source };
                let csv = read(&file, encoding.flatten()).map_err(unreadable)?;
                owner.change(PATH, &name, ("shared", shared.map(|it| it.to_string())), Some(&csv))
            }
            Action::List(listing) => listing.print(false),
            Action::Show { name, at, owner } => {
                let (client, parameters) =
                    (owner.place.client(ANSWER_TIMEOUT)?, [("name", Some(&*name)), ("version", at.as_deref())]);
                let answer = client.get(PATH, &owner.with_team(&parameters), &owner.place.headers())?;
                Ok(stdout().write_all(&answer.accepted(&client).map_err(Failure::of_arguments)?.body)?)
            }
            Action::Remove { name, forever, owner } => {
                owner.change(PATH, &name, ("forever", Some(forever.to_string())), None)
            }
            Action::History(listing) => listing.print(true),
            Action::Undo { name, to, owner } => owner.change(UNDO_PATH, &name, ("to", to), Some("")),
        }?;
        Ok(Exit::Done)
    }
}

impl Owner {
    /// Posts `body`, or removes the table if there is none.
    fn change(
        &self,
        path: &str,
        name: &str,
        (key, value): (&str, Option<String>),
        body: Option<&str>,
    ) -> Result<(), Failure> {
        let (client, headers) = (self.place.client(ANSWER_TIMEOUT)?, self.place.headers());
        let parameters = self.with_team(&[("name", Some(name)), (key, value.as_deref())]);
        let answer = match body {
            Some(body) => client.post(path, &parameters, &headers, body.as_bytes()),
            None => client.delete(path, &parameters, &headers),
        };
        let saved: SavedTable = answer?.accepted(&client).map_err(Failure::of_arguments)?.json(&client)?;
        saved.notes.iter().for_each(|note| warn(&printable(note)));
        let names = if saved.names.is_empty() {
            String::new()
        } else {
            format!(", with the columns {}", saved.names.join(", "))
        };
        let size = format!("has {}{}", counted(saved.rows, "row"), printable(&names));
        say(&format!("the table {} {}\n", printable(name), if saved.removed { "is removed" } else { &size }));
        Ok(())
    }

    fn with_team<'a>(&'a self, parameters: &[(&'a str, Option<&'a str>)]) -> Vec<(&'a str, &'a str)> {
        let all = parameters.iter().copied().chain([("team", self.team.as_deref())]);
        all.filter_map(|(name, value)| Some((name, value?))).collect()
    }
}

impl Listing {
    fn print(&self, has_history: bool) -> Result<(), Failure> {
        let client = self.owner.place.client(ANSWER_TIMEOUT)?;
        let parameters = self.owner.with_team(&[("history", has_history.then_some("true"))]);
        let answer = client.get(LIST_PATH, &parameters, &self.owner.place.headers())?;
        let mut all: Vec<SavedTable> = answer.accepted(&client)?.json(&client)?;
        all.retain(|it| self.name.as_ref().is_none_or(|name| *name == it.name));
        for SavedTable { name, .. } in all.iter().filter(|it| it.lost && !has_history) {
            warn(&printable(&format!(
                "{name} was changed on two nodes at once; `logmesh table history` has the lost version"
            )));
        }
        let row = |it: &SavedTable| {
            let rows = if it.removed { "removed".to_owned() } else { it.rows.to_string() };
            let rows = rows + if it.incomplete { " (incomplete)" } else { "" };
            let rows = rows + if it.lost && has_history { " (lost)" } else { "" };
            let readers =
                it.team.as_deref().into_iter().chain(it.shared.then_some("all")).collect::<Vec<_>>().join(", ");
            let (size, author) = (format!("{} KiB", it.bytes >> 10), it.author.as_deref().unwrap_or_default());
            let cells = [
                &it.name,
                &rows,
                &it.columns.to_string(),
                &size,
                &readers,
                &local_time(&it.saved),
                author,
                &it.version,
            ];
            cells.map(|cell: &str| printable(if cell.is_empty() { "-" } else { cell })).to_vec()
        };
        let head =
            ["NAME", "ROWS", "COLUMNS", "QUOTA", "READERS", "SAVED", "WHO", "VERSION"].map(str::to_owned).to_vec();
        Ok(stdout().write_all(
            match all.is_empty() {
                _ if self.json => format!("{:#}\n", serde_json::json!(all)),
                true => "no tables; save one with `logmesh table save`\n".to_owned(),
                false => table(&Vec::from_iter([head].into_iter().chain(all.iter().map(row)))),
            }
            .as_bytes(),
        )?)
    }
}

/// Returns the text of a file, which may be compressed. Fails if it has another encoding, because its keys would not match.
pub(super) fn read(path: &Path, encoding: Named) -> io::Result<String> {
    let input: Box<dyn Read> = if path == Path::new("-") { Box::new(io::stdin()) } else { Box::new(File::open(path)?) };
    let mut text = Text::new(input, encoding)?;
    let csv = read_all(&mut text, FILE_BYTES_MAX as u64)?;
    text.note().map_or(Ok(csv), |_| Err(io::Error::other(MISENCODED)))
}

const MISENCODED: &str =
    "it has another encoding; save it as CSV in UTF-8, or use `logmesh table save --encoding windows-1252`";
const EXAMPLES: &str = "\
Examples:
  logmesh table save owners owners.csv
  logmesh query 'level:error | lookup owners by service | stats count() by team'
  logmesh table show owners > owners.csv
  logmesh table undo owners";
