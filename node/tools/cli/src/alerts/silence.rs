//! `logmesh alerts silence`: adds, lists and removes silences.

use std::io::Write;

use clap::{Args, Subcommand};
use jiff::Timestamp;
use logmesh_api::alerts::receivers::{DELIVERY_PATH, Delivery, Kind};
use logmesh_api::alerts::silences::{self, NewSilence, PATH};
use logmesh_logql::{MatchOp, Matcher, parse_selector};

use super::place::{Place, Ruler};
use crate::output::{printable, stdout, table, warn};
use crate::{Exit, Failure};

/// Manages silences.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Silence {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Keep alerts from all receivers except Alertmanager for some time
    Add(Add),
    /// List the silences that have not ended
    List(Place),
    /// End a silence
    Remove(Remove),
}

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
struct Add {
    /// The name of a rule, or label matchers such as '{alertname="HighErrors", host="web1"}'
    matchers: String,
    /// How long the silence lasts [default: 2h]
    #[arg(long = "for", value_name = "DURATION")]
    duration: Option<String>,
    /// The reason, for the list and the audit trail
    #[arg(long)]
    comment: Option<String>,
    #[command(flatten)]
    place: Place,
}

#[derive(Debug, Args)]
struct Remove {
    /// The id that `logmesh alerts silence list` shows
    id: String,
    #[command(flatten)]
    place: Place,
}

impl Silence {
    /// Sends the request to one node, which informs the others.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        match self.action {
            Action::Add(add) => add.run(),
            Action::List(place) => list(place),
            Action::Remove(remove) => remove.run(),
        }
    }
}

impl Add {
    fn run(self) -> Result<Exit, Failure> {
        let ruler = self.place.connect()?;
        let (client, headers) = (&ruler.client, ruler.headers());
        let new =
            NewSilence { matchers: self.matchers, duration: self.duration, comment: self.comment.unwrap_or_default() };
        let body = serde_json::to_vec(&new).expect("plain fields can be written as JSON");
        let answer = client.post(PATH, &[], &headers, &body)?.accepted(client).map_err(Failure::of_arguments)?;
        let silences::Silence { id, matchers, until, selector, .. } = answer.json(client)?;
        let rules = selector.map(|team| format!(" in the rules of the team {team}")).unwrap_or_default();
        let said = format!("silence {id} covers {matchers}{rules} until {}", show_time(&until));
        writeln!(stdout(), "{}", printable(&said))?;
        // The silence is in force even if this fails, as it does for a token that cannot read.
        let delivery = client.get(DELIVERY_PATH, &[], &headers).and_then(|answer| answer.json::<Delivery>(client));
        for receiver in delivery.unwrap_or_default().receivers.iter().filter(|one| one.kind == Kind::Alertmanager) {
            warn(&format!(
                "the Alertmanager {} still gets these alerts; use its own silences",
                printable(&receiver.name)
            ));
        }
        if let Some(name) = unknown_rule(&ruler, &matchers) {
            warn(&format!("no rule is named {}; `logmesh alerts` lists the rules", printable(&name)));
        }
        Ok(Exit::Done)
    }
}

/// Returns the name that `matchers` require of an alert, if no rule has it.
fn unknown_rule(ruler: &Ruler, matchers: &str) -> Option<String> {
    let matchers = parse_selector(matchers).ok()?;
    let is_name = |it: &&Matcher| it.name == "alertname" && it.op == MatchOp::Equal && !it.value.is_empty();
    let name = matchers.selector().matchers.iter().find(is_name)?.value.as_str();
    let groups = ruler.groups(&[("mesh", "true")]).ok()?;
    groups.iter().flat_map(|group| &group.rules).all(|rule| rule.name != name).then(|| name.to_owned())
}

impl Remove {
    fn run(self) -> Result<Exit, Failure> {
        let ruler = self.place.connect()?;
        let (client, headers) = (&ruler.client, ruler.headers());
        client.delete(PATH, &[("id", &self.id)], &headers)?.accepted(client)?;
        writeln!(stdout(), "silence {} has ended", printable(&self.id))?;
        Ok(Exit::Done)
    }
}

fn list(place: Place) -> Result<Exit, Failure> {
    let ruler = place.connect()?;
    let all: Vec<silences::Silence> = ruler.get(PATH, &[])?.json(&ruler.client)?;
    let mut rows = vec![["ID", "TENANT", "MATCH", "UNTIL", "AUTHOR", "COMMENT"].map(str::to_owned).to_vec()];
    for silences::Silence { id, tenant, matchers, until, author, comment, .. } in all {
        let cells = [id, tenant, matchers, show_time(&until), author.unwrap_or("-".to_owned()), comment];
        rows.push(cells.iter().map(|cell| printable(cell)).collect());
    }
    write!(stdout(), "{}", table(&rows))?;
    Ok(Exit::Done)
}

fn show_time(text: &str) -> String {
    text.parse::<Timestamp>().map_or(text.to_owned(), |time| time.strftime("%F %T UTC").to_string())
}

const EXAMPLES: &str = "\
Examples:
  logmesh alerts silence add HighErrors --for 1h --comment 'known, a fix is on its way'
  logmesh alerts silence add '{host=\"web1\"}' --for 2d --tenant shop";
