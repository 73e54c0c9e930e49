//! `logmesh labels`: lists the labels of streams, or the values of one.

use std::io::{self, Write};

use clap::Args;
use logmesh_analysis::words::foreign_label;
use logmesh_settings::config::nearest;
use serde::Deserialize;

use super::client::{Client, Target};
use super::node_names::warn_with_names;
use super::output::{printable, stdout, warn};
use super::period::Period;
use super::query::error::located;
use super::query::{ANSWER_TIMEOUT, get_when_ready};
use super::{Exit, Failure};

/// Lists the labels of streams, or the values of one.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Labels {
    /// List the values of this label instead of the names of all labels
    #[arg(value_name = "NAME", value_parser = label_name)]
    name: Option<String>,
    /// Look only at the streams that match this selector, such as '{app="web"}'
    #[arg(long, value_name = "SELECTOR")]
    query: Option<String>,
    #[command(flatten)]
    period: Period,
    /// List the labels of this tenant, or of several tenants separated by |
    #[arg(long, env = "LOGMESH_TENANT")]
    tenant: Option<String>,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Reply {
    data: Vec<String>,
    warnings: Vec<String>,
}

impl Labels {
    /// Prints one name or value on each line.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        let client = self.target.client(ANSWER_TIMEOUT)?;
        let Reply { data, warnings } = self.list(&client, self.name.as_deref())?;
        let mut out = io::BufWriter::new(stdout());
        data.iter().try_for_each(|text| writeln!(out, "{}", printable(text)))?;
        out.flush()?;
        match &self.name {
            _ if !data.is_empty() => {}
            Some(name) => {
                let names = self.list(&client, None)?.data;
                let advice = nearest(name, names.iter().map(String::as_str)).map_or_else(
                    || format!("`logmesh top {name}` also finds metadata and fields"),
                    |near| format!("did you mean {}?", printable(near)),
                );
                warn(&format!("no stream has the label {name} in this time range; {advice}"));
            }
            None => warn("there are no streams in this time range"),
        }
        warn_with_names(&client, self.tenant.as_deref(), &warnings);
        Ok(Exit::Done)
    }

    fn list(&self, client: &Client, name: Option<&str>) -> Result<Reply, Failure> {
        let name = name.map(|name| foreign_label(name).unwrap_or_else(|| name.to_owned()));
        let path = name.map_or("/loki/api/v1/labels".to_owned(), |name| format!("/loki/api/v1/label/{name}/values"));
        let (range, selector) = (self.period.parameters(), self.query.as_deref().unwrap_or_default());
        let range = range.iter().map(|(name, value)| (*name, value.as_str()));
        let parameters: Vec<_> = range.chain([("query", selector)]).collect();
        let answer = get_when_ready(client, &path, &parameters, self.tenant.as_deref())?;
        Ok(answer.accepted(client).map_err(|error| located(selector, error))?.json(client)?)
    }
}

/// Reads the name of a label or field. Dots and dashes become `_`, as in the names that parsers give. A name in another script
/// stays.
pub(super) fn label_name(typed: &str) -> Result<String, String> {
    if foreign_label(typed).is_some() {
        return Ok(typed.to_owned());
    }
    let name = typed.replace(['.', '-'], "_");
    let is_valid = name.starts_with(|first: char| !first.is_ascii_digit())
        && name.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_');
    if is_valid { Ok(name) } else { Err("expected a name of letters, digits and _, such as service_name".to_owned()) }
}

const EXAMPLES: &str = "\
Examples:
  logmesh labels                                  # the labels of the last hour
  logmesh labels service_name --since 1w          # the services of the last week
  logmesh labels host --query '{app=\"web\"}'";
