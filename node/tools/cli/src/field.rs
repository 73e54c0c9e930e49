//! `logmesh field`: saves, lists and removes the fields that a regular expression finds in plain lines.

use std::io::Write;

use clap::{Args, Subcommand};
use logmesh_analysis::words::all_streams;
use logmesh_api::fields::{LIST_PATH, PATH, SavedField};
use logmesh_logql::{Stage, parse_selector};

use super::client::Client;
use super::output::{printable, stdout, table};
use super::place::Place;
use super::query::ANSWER_TIMEOUT;
use super::words::warn_unless_matching;
use super::{Exit, Failure};

/// Manages saved fields.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Field {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Save a field for all readers of a tenant, or replace the one with this name and selector
    #[command(after_help = EXAMPLES)]
    Save {
        /// The name of the field
        name: String,
        /// The streams whose lines have the field, or {} for all
        selector: String,
        /// A regular expression with one named group, which has the name of the field
        expression: String,
        /// Give the field to the tokens with this selector. It then applies only to their streams
        #[arg(long, value_name = "SELECTOR")]
        team: Option<String>,
        #[command(flatten)]
        place: Place,
    },
    /// List the saved fields
    List {
        /// Print the fields as JSON, with the LogQL that extracts them
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        place: Place,
    },
    /// Remove a saved field. Rules that were made with it keep their copy
    Remove {
        /// The name, or the id that `logmesh field list` shows
        name: String,
        #[command(flatten)]
        place: Place,
    },
}

impl Field {
    /// Sends the request to one node, which informs the others.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        match self.action {
            Action::Save { name, selector, expression, team, place } => save(
                &place,
                vec![("name", &name), ("selector", &selector), ("expression", &expression)],
                team.as_deref(),
            ),
            Action::List { json, place } => list(&place, json),
            Action::Remove { name, place } => remove(&place, &name),
        }?;
        Ok(Exit::Done)
    }
}

fn save<'a>(place: &Place, mut parameters: Vec<(&str, &'a str)>, wanted: Option<&'a str>) -> Result<(), Failure> {
    parameters.extend(wanted.map(|team| ("team", team)));
    let client = place.client(ANSWER_TIMEOUT)?;
    let answer = client.post(PATH, &parameters, &place.headers(), &[])?.accepted(&client);
    let SavedField { name, selector, expression, .. } = answer.map_err(Failure::of_arguments)?.json(&client)?;
    writeln!(stdout(), "saved the field {name} for {}", printable(&selector))?;
    let mut query = all_streams();
    query
        .selector
        .matchers
        .extend(parse_selector(&selector).iter().flat_map(|parsed| parsed.selector().matchers.clone()));
    query.stages.push(Stage::Regexp(expression));
    warn_unless_matching(&client, place.tenant.as_deref(), &format!("{query} | {name}!=\"\""), false);
    Ok(())
}

fn list(place: &Place, as_json: bool) -> Result<(), Failure> {
    let fields = saved(place, &place.client(ANSWER_TIMEOUT)?)?;
    if as_json {
        return Ok(writeln!(stdout(), "{}", serde_json::json!(fields))?);
    }
    let mut rows = vec![["ID", "NAME", "SELECTOR", "AUTHOR", "EXPRESSION"].map(str::to_owned).to_vec()];
    for SavedField { id, name, selector, expression, author, .. } in fields {
        let id = id.get(..ID_DIGITS).unwrap_or(&id);
        rows.push([id, &name, &selector, author.as_deref().unwrap_or("-"), &expression].map(printable).to_vec());
    }
    Ok(write!(stdout(), "{}", table(&rows))?)
}

fn remove(place: &Place, name: &str) -> Result<(), Failure> {
    let client = place.client(ANSWER_TIMEOUT)?;
    let mut fields = saved(place, &client)?;
    fields.retain(|field| field.name == name || (name.len() >= ID_DIGITS && field.id.starts_with(name)));
    let [field] = &fields[..] else {
        let count = if fields.is_empty() { "no saved field is" } else { "several saved fields are" };
        return Err(Failure::NotDone(format!("{count} named {name:?}; `logmesh field list` shows the ids")));
    };
    client.delete(PATH, &[("id", &field.id)], &place.headers())?.accepted(&client)?;
    Ok(writeln!(stdout(), "removed the field {} for {}", field.name, printable(&field.selector))?)
}

fn saved(place: &Place, client: &Client) -> Result<Vec<SavedField>, Failure> {
    Ok(client.get(LIST_PATH, &[], &place.headers())?.accepted(client)?.json(client)?)
}

/// The length of an id in the list.
const ID_DIGITS: usize = 8;
const EXAMPLES: &str = "\
Examples:
  logmesh field save user '{service_name=\"sshd\"}' 'Failed password for (?P<user>\\S+)'
  logmesh top user --since 1w
  logmesh field remove user";
