//! `logmesh versions`: lists the versions of views, saved fields and groups of rules, and takes their changes back.

use std::collections::BTreeSet;
use std::io::Write;

use clap::{Args, Subcommand};
use logmesh_api::objects::Kind;
use logmesh_api::versions::{GROUP_UNDO_PATH, LIST_PATH, Saved, UNDO_PATH};

use super::client::Client;
use super::consent::ANSWER_TIMEOUT;
use super::history::local_time;
use super::output::{printable, stdout, table, warn};
use super::place::Place;
use super::{Exit, Failure};

/// Manages versions.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Versions {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the versions, also those of removed things, the newest first
    List {
        /// The name or the id of a view, a saved field or a group [default: all]
        name: Option<String>,
        /// Print JSON. With a name, it has the content of each version
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        place: Place,
    },
    /// Take back your last change, or a removal. Run it again for the change before
    Undo {
        /// The name or the id of a view, a saved field or a group
        name: String,
        /// Go back to this version of its history
        #[arg(long, value_name = "VERSION")]
        to: Option<String>,
        #[command(flatten)]
        place: Place,
    },
}

impl Versions {
    pub(super) fn run(self) -> Result<Exit, Failure> {
        match self.action {
            Action::List { name, json, place } => list(&place, name.as_deref(), json),
            Action::Undo { name, to, place } => undo(&place, &name, to.as_deref()),
        }?;
        Ok(Exit::Done)
    }
}

/// Returns the change of a version in a list, with a mark if another version says that it is lost.
pub(super) fn change_of(one: &Saved, all: &[Saved]) -> String {
    let is_lost = all.iter().any(|other| other.id == one.id && other.lost.contains(&one.version));
    format!("{}{}", one.change, if is_lost { " (lost)" } else { "" })
}

/// Warns of the lost versions that the latest ones still name. `command` restores one.
pub(super) fn warn_of_lost(all: &[Saved], command: &str) {
    let mut seen = BTreeSet::new();
    for Saved { id, name, version, lost, .. } in all.iter().filter(|it| seen.insert(&it.id) && !it.lost.is_empty()) {
        warn(&printable(&format!(
            "{name} was changed on two nodes at once, and lacks changes of version {}. `{command} {id} --to {}` restores \
             that, and `--to {version}` keeps the present one",
            lost.join(", "),
            lost[0]
        )));
    }
}

fn list(place: &Place, name: Option<&str>, json: bool) -> Result<(), Failure> {
    let client = place.client(ANSWER_TIMEOUT)?;
    let id = name.map(|name| find(place, &client, name)).transpose()?.map(|latest| latest.id);
    let all = read(place, &client, id.as_deref())?;
    warn_of_lost(&all, "logmesh versions undo");
    let row = |it: &Saved| {
        let (author, id) = (it.author.as_deref().unwrap_or("-"), it.id.get(..ID_CHARACTERS).unwrap_or(&it.id));
        [id, &it.name, &it.version, &local_time(&it.saved), author, &change_of(it, &all)].map(printable).to_vec()
    };
    let head = ["ID", "NAME", "VERSION", "SAVED", "WHO", "CHANGE"].map(str::to_owned).to_vec();
    let text = match all.is_empty() {
        _ if json => format!("{:#}\n", serde_json::json!(all)),
        true => "no versions\n".to_owned(),
        false => table(&Vec::from_iter([head].into_iter().chain(all.iter().map(row)))),
    };
    Ok(stdout().write_all(text.as_bytes())?)
}

fn undo(place: &Place, name: &str, to: Option<&str>) -> Result<(), Failure> {
    let client = place.client(ANSWER_TIMEOUT)?;
    let Saved { kind, id, .. } = find(place, &client, name)?;
    let parameters = Vec::from_iter([("id", &*id)].into_iter().chain(to.map(|to| ("to", to))));
    let path = if kind == Kind::Group { GROUP_UNDO_PATH } else { UNDO_PATH };
    let now: Saved = client.post(path, &parameters, &place.headers(), &[])?.accepted(&client)?.json(&client)?;
    let removed = if now.removed { ", in which it is removed" } else { "" };
    Ok(writeln!(stdout(), "{}", printable(&format!("the {} {} {}{removed}", kind.word(), now.name, now.change)))?)
}

/// Returns the latest version of the only thing with this name or id.
fn find(place: &Place, client: &Client, name: &str) -> Result<Saved, Failure> {
    let mut all = read(place, client, None)?;
    all.retain(|it| it.name == name || (name.len() >= ID_CHARACTERS && it.id.starts_with(name)));
    let count = if all.is_empty() { "nothing with a history is" } else { "several things are" };
    let only = all.first().filter(|first| all.iter().all(|it| it.id == first.id)).cloned();
    only.ok_or_else(|| Failure::NotDone(format!("{count} named {name:?}; `logmesh versions list` shows the ids")))
}

fn read(place: &Place, client: &Client, id: Option<&str>) -> Result<Vec<Saved>, Failure> {
    let parameters = Vec::from_iter(id.map(|id| ("id", id)));
    Ok(client.get(LIST_PATH, &parameters, &place.headers())?.accepted(client)?.json(client)?)
}

/// The length of an id in the list.
const ID_CHARACTERS: usize = 14;
const EXAMPLES: &str = "\
Examples:
  logmesh versions list
  logmesh versions undo 'Slow checkouts'";
