//! `logmesh dashboard`: lists, shows and changes dashboards, and takes them from files.

pub(super) mod file;
mod grafana;

use std::collections::BTreeSet;
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use logmesh_api::dashboards::{self as api, LIST_PATH, PATH, Save, Saved, UNDO_PATH};

use super::alerts::read_bytes;
use super::client::{Answer, Client};
use super::history::local_time;
use super::output::{counted, printable, stderr, stdout, table};
use super::place::Place;
use super::versions::{change_of, warn_of_lost};
use super::{Exit, Failure};

/// Manages dashboards.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Dashboard {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the dashboards of a tenant
    List {
        /// List the removed dashboards that `logmesh dashboard undo` can bring back
        #[arg(long)]
        removed: bool,
        /// Print JSON
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        place: Place,
    },
    /// Print a dashboard as a file for `logmesh dashboard apply`
    #[command(visible_alias = "export")]
    Show {
        /// Print this version of its history
        #[arg(long, value_name = "VERSION")]
        at: Option<String>,
        /// Print JSON instead of YAML
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        one: One,
    },
    /// Create or replace the dashboards of files, by their names. Nothing is saved unless all files are right
    Apply {
        /// Files in YAML or JSON. - is the standard input
        #[arg(required = true, value_name = "FILE")]
        files: Vec<PathBuf>,
        /// Only check the files. This needs no node
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        place: Place,
    },
    /// Take the Loki panels and variables of Grafana dashboards, and list what is left out
    Import(Import),
    /// Let readers whose tokens have selectors see a dashboard, each with its own data. This needs an admin
    Share {
        /// Stop sharing it
        #[arg(long)]
        stop: bool,
        #[command(flatten)]
        one: One,
    },
    /// Remove a dashboard on all nodes
    Remove {
        /// Also remove its history, so that `logmesh dashboard undo` cannot bring it back
        #[arg(long)]
        forever: bool,
        #[command(flatten)]
        one: One,
    },
    /// List the versions of a dashboard, the newest first
    History {
        /// Print JSON
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        one: One,
    },
    /// Take back your last change, or the removal of a dashboard. Run it again for the change before
    Undo {
        /// Go back to this version of its history
        #[arg(long, value_name = "VERSION")]
        to: Option<String>,
        #[command(flatten)]
        one: One,
    },
}

#[derive(Debug, Args)]
struct Import {
    /// Dashboards as Grafana exports them or its API returns them, or ConfigMaps and other YAML that contain them. - is the
    /// standard input
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// The name of the dashboard [default: its title]
    #[arg(long)]
    name: Option<String>,
    /// Put this text into the queries in place of a variable
    #[arg(long, value_name = "VARIABLE=TEXT", value_parser = parse_setting)]
    set: Vec<(String, String)>,
    /// Replace a dashboard with the same name
    #[arg(long)]
    replace: bool,
    /// Print the result as a file for `logmesh dashboard apply`, and save nothing. This needs no node
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    place: Place,
}

#[derive(Debug, Args)]
struct One {
    /// The name or the id of the dashboard
    name: String,
    #[command(flatten)]
    place: Place,
}

/// Sends requests for one tenant.
struct Remote<'a> {
    client: Client,
    headers: Vec<(&'static str, &'a str)>,
}

impl Dashboard {
    pub(super) fn run(self) -> Result<Exit, Failure> {
        match self.action {
            Action::List { removed, json, place } => list(&place, removed, json),
            Action::Show { at, json, one } => show(&one, at.as_deref(), json),
            Action::Apply { files, dry_run, place } => apply(&files, dry_run, &place),
            Action::Import(import) => import.run(),
            Action::Share { stop, one } => share(&one, !stop),
            Action::Remove { forever, one } => remove(&one, forever),
            Action::History { json, one } => history(&one, json),
            Action::Undo { to, one } => undo(&one, to.as_deref()),
        }?;
        Ok(Exit::Done)
    }
}

fn list(place: &Place, removed: bool, json: bool) -> Result<(), Failure> {
    let all = connect(place)?.list(removed)?;
    if all.is_empty() && !json {
        let hint =
            "no dashboards; make one on the page, or with `logmesh dashboard apply` or `logmesh dashboard import`";
        return say(if removed { "no removed dashboards" } else { hint });
    }
    print_all(&all, json, ["NAME", "PANELS", "READERS", "SAVED", "WHO", "ID"], |one| {
        let readers =
            if one.shared { "all".to_owned() } else { one.selector.clone().unwrap_or_else(|| "-".to_owned()) };
        [one.name.clone(), one.panels.to_string(), readers, local_time(&one.saved), author_of(one), one.id.clone()]
    })
}

fn show(one: &One, version: Option<&str>, json: bool) -> Result<(), Failure> {
    let (remote, saved) = one.find()?;
    let dashboard = remote.read(&saved, version)?;
    Ok(writeln!(stdout(), "{}", if json { to_json(&dashboard) } else { file::to_yaml(&dashboard) })?)
}

fn apply(files: &[PathBuf], dry_run: bool, place: &Place) -> Result<(), Failure> {
    let mut dashboards = Vec::new();
    for path in files {
        let read = file::read(&read_bytes(path)?);
        dashboards.extend(read.map_err(|why| not_saved(&format!("{}: {why}", path.display())))?);
    }
    refuse_twins(&dashboards)?;
    if dry_run {
        return dashboards
            .iter()
            .try_for_each(|it| say(&format!("{}: {}, valid", it.name, counted(it.panels.len(), "panel"))));
    }
    connect(place)?.save_all(dashboards, None)
}

impl Import {
    fn run(self) -> Result<(), Failure> {
        let mut dashboards = Vec::new();
        for path in &self.files {
            let in_file = |why: String| not_saved(&format!("{}: {why}", path.display()));
            for board in grafana::find(&read_bytes(path)?).map_err(in_file)? {
                let (parts, report) = grafana::translate(&board, self.name.as_deref(), &self.set).map_err(in_file)?;
                report.iter().try_for_each(|line| writeln!(stderr(), "{}", printable(line)))?;
                dashboards.extend(parts);
            }
        }
        if dashboards.is_empty() {
            return Err(not_saved("no Loki panel can be imported"));
        }
        if self.dry_run {
            return Ok(writeln!(stdout(), "{}", Vec::from_iter(dashboards.iter().map(file::to_yaml)).join("\n---\n"))?);
        }
        refuse_twins(&dashboards)?;
        let remote = connect(&self.place)?;
        let known = if self.replace { Vec::new() } else { remote.list(false)? };
        if let Some(taken) = known.iter().find(|it| it.editable && dashboards.iter().any(|new| new.name == it.name)) {
            return Err(not_saved(&format!("there is a dashboard {:?} already; use --replace or --name", taken.name)));
        }
        remote.save_all(dashboards, (!self.replace).then_some(""))
    }
}

fn share(one: &One, shared: bool) -> Result<(), Failure> {
    let (remote, saved) = one.find()?;
    let dashboard = api::Dashboard { shared, ..remote.read(&saved, None)? };
    let saved =
        remote.save(&Save { dashboard, id: Some(saved.id), version: Some(saved.version), ..Save::default() })?;
    let readers = if shared { "is shared with" } else { "is not shared with" };
    say(&format!("{} {readers} readers whose tokens have selectors", saved.name))
}

fn remove(one: &One, forever: bool) -> Result<(), Failure> {
    let (remote, saved) = one.find()?;
    let parameters = [("id", &*saved.id), ("forever", &forever.to_string())];
    remote.client.delete(PATH, &parameters, &remote.headers)?.accepted(&remote.client)?;
    say(&format!("removed {}{}", saved.name, if forever { "" } else { "; `logmesh dashboard undo` brings it back" }))
}

fn history(one: &One, json: bool) -> Result<(), Failure> {
    let (remote, saved) = one.find()?;
    let path = format!("{LIST_PATH}/{}/history", saved.id);
    let versions: Vec<Saved> = remote.parse(remote.client.get(&path, &[], &remote.headers)?)?;
    print_all(&versions, json, ["VERSION", "SAVED", "WHO", "PANELS", "CHANGE"], |one| {
        [one.version.clone(), local_time(&one.saved), author_of(one), one.panels.to_string(), change_of(one, &versions)]
    })
}

fn undo(one: &One, to: Option<&str>) -> Result<(), Failure> {
    let (remote, saved) = one.find()?;
    let parameters = [("id", &*saved.id), ("version", &saved.version)].into_iter().chain(to.map(|to| ("to", to)));
    let now: Saved =
        remote.parse(remote.client.post(UNDO_PATH, &Vec::from_iter(parameters), &remote.headers, &[])?)?;
    say(&format!("{} {}{}", now.name, now.change, if now.removed { ", in which it is removed" } else { "" }))
}

impl One {
    /// Returns the latest version. A removed dashboard counts only if no other has its name.
    fn find(&self) -> Result<(Remote<'_>, Saved), Failure> {
        let (remote, name) = (connect(&self.place)?, &self.name);
        for removed in [false, true] {
            let mut found = remote.list(removed)?;
            found.retain(|one| one.id == *name || one.name == *name);
            if found.len() > 1 {
                let ids = Vec::from_iter(found.iter().map(|one| printable(&one.id))).join(", ");
                return Err(Failure::Usage(format!("several dashboards have this name; use one of the ids {ids}")));
            }
            if let Some(saved) = found.pop() {
                return Ok((remote, saved));
            }
        }
        Err(Failure::NotDone(format!("there is no dashboard {name:?}; `logmesh dashboard list` shows all")))
    }
}

fn connect(place: &Place) -> Result<Remote<'_>, Failure> {
    Ok(Remote { client: place.client(ANSWER_TIMEOUT)?, headers: place.headers() })
}

impl Remote<'_> {
    fn list(&self, removed: bool) -> Result<Vec<Saved>, Failure> {
        let answer = self.client.get(LIST_PATH, &[("removed", &removed.to_string())], &self.headers)?;
        self.parse(answer)
    }

    fn read(&self, saved: &Saved, version: Option<&str>) -> Result<api::Dashboard, Failure> {
        let parameters = Vec::from_iter(version.map(|version| ("version", version)));
        let saved: Saved =
            self.parse(self.client.get(&format!("{LIST_PATH}/{}", saved.id), &parameters, &self.headers)?)?;
        saved.dashboard.ok_or_else(|| Failure::NotDone("this version is a removal, and has no content".to_owned()))
    }

    fn save(&self, save: &Save) -> Result<Saved, Failure> {
        let body = serde_json::to_vec(save).expect("all maps have text as keys");
        self.parse(self.client.post(PATH, &[], &self.headers, &body)?)
    }

    /// Saves dashboards by their names, and says what has changed.
    fn save_all(&self, dashboards: Vec<api::Dashboard>, version: Option<&str>) -> Result<(), Failure> {
        let known = self.list(false)?;
        for dashboard in dashboards {
            let saved = self.save(&Save { dashboard, version: version.map(str::to_owned), ..Save::default() })?;
            let is_unchanged = known.iter().any(|old| old.id == saved.id && old.version == saved.version);
            let change = if is_unchanged { "unchanged" } else { &saved.change };
            let tenant: String = form_urlencoded::byte_serialize(saved.tenant.as_bytes()).collect();
            say(&format!(
                "{}: {change}; {}/dashboards?id={}&tenant={tenant}",
                saved.name,
                self.client.base(),
                saved.id
            ))?;
        }
        Ok(())
    }

    fn parse<T: serde::de::DeserializeOwned>(&self, answer: Answer) -> Result<T, Failure> {
        Ok(answer.accepted(&self.client)?.json(&self.client)?)
    }
}

fn refuse_twins(dashboards: &[api::Dashboard]) -> Result<(), Failure> {
    let mut names = BTreeSet::new();
    let twin = dashboards.iter().find(|dashboard| !names.insert(&dashboard.name));
    twin.map_or(Ok(()), |twin| Err(not_saved(&format!("two dashboards have the name {:?}", twin.name))))
}

fn not_saved(why: &str) -> Failure {
    Failure::NotDone(printable(&format!("{why}; nothing was saved")))
}

fn print_all<const N: usize>(
    all: &[Saved],
    json: bool,
    head: [&str; N],
    row: impl Fn(&Saved) -> [String; N],
) -> Result<(), Failure> {
    warn_of_lost(all, "logmesh dashboard undo");
    let rows = [head.map(str::to_owned)].into_iter().chain(all.iter().map(row));
    let rows = Vec::from_iter(rows.map(|row| row.map(|cell| printable(&cell)).to_vec()));
    Ok(stdout().write_all(if json { to_json(&all) + "\n" } else { table(&rows) }.as_bytes())?)
}

fn author_of(saved: &Saved) -> String {
    saved.author.clone().unwrap_or_else(|| "-".to_owned())
}

fn to_json(value: &impl serde::Serialize) -> String {
    serde_json::to_string_pretty(value).expect("all maps have text as keys")
}

fn say(text: &str) -> Result<(), Failure> {
    Ok(writeln!(stdout(), "{}", printable(text))?)
}

fn parse_setting(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("write VARIABLE=TEXT, such as label_name=job")?;
    Ok((name.to_owned(), value.to_owned()))
}

const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);
const EXAMPLES: &str = "\
Examples:
  logmesh dashboard import nginx.json
  logmesh dashboard show Shop > shop.yaml
  logmesh dashboard apply shop.yaml
  logmesh dashboard undo Shop";
