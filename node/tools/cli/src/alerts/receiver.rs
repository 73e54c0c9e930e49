//! `logmesh alerts receiver`: adds, lists and removes the receivers of alerts and of recorded samples.

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use logmesh_api::alerts::receivers::{Kind, ListedReceiver, NewReceiver, PATH};
use logmesh_ingest::text::read_all;

use crate::client::Target;
use crate::output::{printable, stdout, table};
use crate::{Exit, Failure};

/// Manages receivers.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Receiver {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Add a receiver on all nodes
    Add(Box<Add>),
    /// List the receivers and their failures, without their secrets
    List(Target),
    /// Remove a receiver on all nodes
    Remove(Remove),
}

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
struct Add {
    /// The name of the receiver
    name: String,
    #[command(flatten)]
    address: Address,
    /// With --email: the server, like smtp://USER:PASSWORD@HOST for STARTTLS. smtps:// begins with TLS, and smtp+plain:// has none
    #[arg(long, value_name = "URL", conflicts_with_all = OTHER_THAN_EMAIL)]
    smtp: Option<String>,
    /// With --email: the sender [default: the user of --smtp]
    #[arg(long, value_name = "ADDRESS")]
    from: Option<String>,
    /// With --pagerduty: the address of its Events API [default: events.pagerduty.com]
    #[arg(long, value_name = "URL", conflicts_with_all = OTHER_THAN_PAGERDUTY)]
    pagerduty_url: Option<String>,
    /// Send only the alerts or samples of this tenant. Can be repeated [default: all tenants, and the mesh itself]
    #[arg(long, value_delimiter = ',', value_name = "NAME")]
    tenant: Vec<String>,
    /// Send only the alerts or series whose labels match, such as '{severity="page"}'
    #[arg(long = "match", value_name = "MATCHERS")]
    matchers: Option<String>,
    /// Repeat a message after this time while its alerts fire. Not for Alertmanager and remote write [default: 4h]
    #[arg(long, value_name = "DURATION")]
    repeat: Option<String>,
    /// Add a header such as 'X-Scope-OrgID: shop' to each request, or each line of @FILE. Can be repeated
    #[arg(long)]
    header: Vec<String>,
    /// The token that the receiver requires, or @FILE
    #[arg(long, value_name = "TOKEN")]
    bearer_token: Option<String>,
    /// Verify the receiver with the certificates in this PEM file, instead of those of each node's system
    #[arg(long, value_name = "FILE")]
    receiver_ca: Option<PathBuf>,
    /// Do not add the usual path of Alertmanager, PagerDuty or remote write to the URL
    #[arg(long)]
    exact_url: bool,
    /// Replace the receiver with this name, if there is one
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct Address {
    /// Send alerts to this Alertmanager
    #[arg(long, value_name = "URL")]
    alertmanager: Option<String>,
    /// Send alerts to this webhook, with the body that Alertmanager would send
    #[arg(long, value_name = "URL")]
    webhook: Option<String>,
    /// Send alerts to this incoming webhook of Slack
    #[arg(long, value_name = "URL")]
    slack: Option<String>,
    /// Send alerts to this topic of ntfy
    #[arg(long, value_name = "URL")]
    ntfy: Option<String>,
    /// Send alerts to this e-mail address, through the server of --smtp. Can be repeated
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',', requires = "smtp")]
    email: Vec<String>,
    /// Open and resolve incidents in PagerDuty with this integration key
    #[arg(long, value_name = "KEY")]
    pagerduty: Option<String>,
    /// Send the samples of recording rules to this Prometheus, or to another server that takes remote write
    #[arg(long, value_name = "URL")]
    remote_write: Option<String>,
}

#[derive(Debug, Args)]
struct Remove {
    /// The name of the receiver
    name: String,
    #[command(flatten)]
    target: Target,
}

impl Receiver {
    /// Sends the request to one node, which informs the others.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        match self.action {
            Action::Add(add) => add.run(),
            Action::List(target) => list(&target),
            Action::Remove(remove) => remove.run(),
        }
    }
}

impl Add {
    fn run(self) -> Result<Exit, Failure> {
        let (to, routing_key) = (self.address.email.clone(), self.address.pagerduty.clone());
        let (kind, url) = self.address.chosen(self.smtp, self.pagerduty_url);
        let mut headers = Vec::new();
        for header in &self.header {
            headers.extend(read_secret(header)?.lines().filter(|line| !line.trim().is_empty()).map(str::to_owned));
        }
        if let Some(token) = &self.bearer_token {
            headers.push(format!("Authorization: Bearer {}", read_secret(token)?.trim_start_matches("Bearer ")));
        }
        let new = NewReceiver {
            name: self.name,
            kind,
            url: url.as_deref().map(read_secret).transpose()?.unwrap_or_default(),
            exact_url: self.exact_url,
            headers,
            ca: self.receiver_ca.as_deref().map(read_file).transpose()?,
            tenants: self.tenant,
            matchers: self.matchers,
            repeat: self.repeat,
            to,
            from: self.from,
            routing_key: routing_key.as_deref().map(read_secret).transpose()?,
        };
        let body = serde_json::to_vec(&new).expect("plain fields can be written as JSON");
        let client = self.target.client(ANSWER_TIMEOUT)?;
        let replace = [("replace", if self.replace { "true" } else { "false" })];
        let answer = client.post(PATH, &replace, &[("content-type", "application/json")], &body)?;
        let added: ListedReceiver = answer.accepted(&client).map_err(Failure::of_arguments)?.json(&client)?;
        let name = printable(&added.name);
        writeln!(stdout(), "receiver {name} is added; `logmesh alerts trial {name}` tries it")?;
        Ok(Exit::Done)
    }
}

impl Address {
    fn chosen(self, smtp: Option<String>, pagerduty_url: Option<String>) -> (Kind, Option<String>) {
        let all = [
            (Kind::Alertmanager, self.alertmanager),
            (Kind::Webhook, self.webhook),
            (Kind::Slack, self.slack),
            (Kind::Ntfy, self.ntfy),
            (Kind::RemoteWrite, self.remote_write),
            (Kind::Email, smtp),
        ];
        all.into_iter().find_map(|(kind, url)| Some((kind, Some(url?)))).unwrap_or((Kind::PagerDuty, pagerduty_url))
    }
}

impl Remove {
    fn run(self) -> Result<Exit, Failure> {
        let client = self.target.client(ANSWER_TIMEOUT)?;
        client.delete(PATH, &[("name", &self.name)], &[])?.accepted(&client).map_err(Failure::of_arguments)?;
        writeln!(stdout(), "receiver {} is removed", printable(&self.name))?;
        Ok(Exit::Done)
    }
}

fn list(target: &Target) -> Result<Exit, Failure> {
    let client = target.client(ANSWER_TIMEOUT)?;
    let receivers: Vec<ListedReceiver> = client.get(PATH, &[], &[])?.accepted(&client)?.json(&client)?;
    let mut rows = vec![["NAME", "KIND", "HOST", "TENANTS", "MATCH", "REPEAT", "STATE"].map(str::to_owned).to_vec()];
    rows.extend(receivers.into_iter().map(row));
    write!(stdout(), "{}", table(&rows))?;
    Ok(Exit::Done)
}

fn row(receiver: ListedReceiver) -> Vec<String> {
    let ListedReceiver { name, kind, origin, to, tenants, matchers, repeat, failures } = receiver;
    let origin = origin.unwrap_or("(secret)".to_owned());
    let origin = if to.is_empty() { origin } else { format!("{origin} to {}", to.join(",")) };
    let tenants = if tenants.is_empty() { "(all)".to_owned() } else { tenants.join(",") };
    let [matchers, repeat] = [matchers, repeat].map(|cell| cell.unwrap_or("-".to_owned()));
    let state = failures.first().map_or("no failure".to_owned(), |failure| format!("fails: {}", failure.reason));
    [name, kind.into(), origin, tenants, matchers, repeat, state].iter().map(|cell| printable(cell)).collect()
}

/// Returns the argument, or the content of the file that it names like `@FILE`. `-` and `@-` read the standard input.
fn read_secret(argument: &str) -> Result<String, Failure> {
    let text = match (argument, argument.strip_prefix('@')) {
        ("-", _) | (_, Some("-")) => read_text(Ok(io::stdin()), "the standard input")?,
        (_, Some(path)) => read_file(Path::new(path))?,
        (_, None) => argument.to_owned(),
    };
    // `echo` on Windows keeps the quotes.
    let text = text.trim();
    match ['"', '\''].iter().find_map(|&quote| text.strip_prefix(quote)?.strip_suffix(quote)).unwrap_or(text) {
        "" => Err(Failure::Usage("a URL, a key, a token or a header is empty".to_owned())),
        text => Ok(text.to_owned()),
    }
}

fn read_file(path: &Path) -> Result<String, Failure> {
    read_text(File::open(path), &path.to_string_lossy())
}

fn read_text(source: io::Result<impl Read>, name: &str) -> Result<String, Failure> {
    source.and_then(|source| read_all(source, FILE_BYTES_MAX)).map_err(|source| match source.kind() {
        io::ErrorKind::FileTooLarge => Failure::Usage(format!("{name} has more than {FILE_BYTES_MAX} bytes")),
        _ => Failure::File { what: format!("cannot read {name}"), source },
    })
}

const OTHER_THAN_EMAIL: [&str; 6] = ["alertmanager", "webhook", "slack", "ntfy", "remote_write", "pagerduty"];
const OTHER_THAN_PAGERDUTY: [&str; 6] = ["alertmanager", "webhook", "slack", "ntfy", "remote_write", "email"];
/// Maximum size of a file with a secret or with certificates.
const FILE_BYTES_MAX: u64 = 256 << 10;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(40);
const EXAMPLES: &str = "\
Other users of this host can see flags. Instead of a URL, a key, a token or a header, write @FILE to
read it from a file, or - to read it from the standard input. No node ever shows these secrets again.

Examples:
  logmesh alerts receiver add main --alertmanager http://127.0.0.1:9093
  logmesh alerts receiver add team --slack @slack-url.txt --tenant shop
  logmesh alerts receiver add phone --ntfy - --match '{severity=\"page\"}' --repeat 30m
  logmesh alerts receiver add mail --email ops@example.com --smtp @smtp-url.txt
  logmesh alerts receiver add pager --pagerduty @key.txt --match severity=critical
  logmesh alerts receiver add metrics --remote-write http://127.0.0.1:9090";
