//! `logmesh token`: creates, lists and revokes the tokens of clients.

use std::io::Write;
use std::iter::repeat;
use std::time::{Duration, Instant};

use backon::BlockingRetryable;
use clap::{Args, Subcommand};
use jiff::Timestamp;
use logmesh_api::tokens::{Grant, NewToken, PATH};
use logmesh_settings::config::parse_duration;

use super::client::{ClientError, Target};
use super::keygen::print_secret;
use super::output::{printable, stderr, stdout, table};
use super::{Exit, Failure};

/// Creates, lists and revokes tokens.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Token {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Create a token that is valid on all nodes, and print it
    Create(Create),
    /// List all tokens, without their secrets
    List(Target),
    /// Revoke a token on all nodes
    Revoke(Revoke),
}

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
struct Create {
    /// A right of the token. Can be repeated. An admin has all rights for all tenants
    #[arg(long, required = true, value_delimiter = ',', value_parser = ["push", "read", "save", "alert", "delete", "metrics", "admin"])]
    right: Vec<String>,
    /// A tenant for which the token is valid. Can be repeated [default: default]
    #[arg(long, value_delimiter = ',', value_name = "NAME")]
    tenant: Vec<String>,
    /// Make the token valid for all tenants
    #[arg(long, conflicts_with = "tenant")]
    all_tenants: bool,
    /// Restrict a read token to the streams that match, such as '{namespace="shop"}'
    #[arg(long)]
    selector: Option<String>,
    /// How long the token is valid [default: 30d]
    #[arg(long, value_name = "DURATION")]
    expires: Option<String>,
    /// The person or program that uses the token, for the list and the audit trail
    #[arg(long)]
    name: Option<String>,
    /// Print a link that signs in to the page at this address with the token, instead of the token alone
    #[arg(long, value_name = "URL")]
    link: Option<String>,
    /// Wait this long for a node that is starting, and for its file admin.token
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = parse_duration)]
    wait: Duration,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Args)]
struct Revoke {
    /// The id that `logmesh token list` shows, or the whole token
    id: String,
    #[command(flatten)]
    target: Target,
}

impl Token {
    /// Sends the request to one node, which informs the others.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        match self.action {
            Action::Create(create) => create.run(),
            Action::List(target) => list(&target),
            Action::Revoke(revoke) => revoke.run(),
        }
    }
}

impl Create {
    /// Prints only the token to the standard output, so that it can be redirected to a file.
    fn run(self) -> Result<Exit, Failure> {
        let mut parameters = vec![("all_tenants", if self.all_tenants { "true" } else { "false" })];
        for (name, values) in [
            ("right", self.right.as_slice()),
            ("tenant", self.tenant.as_slice()),
            ("selector", self.selector.as_slice()),
            ("expires", self.expires.as_slice()),
            ("name", self.name.as_slice()),
        ] {
            parameters.extend(values.iter().map(|value| (name, value.as_str())));
        }
        let created = self.send(&parameters).map_err(Failure::of_arguments)?;
        // Browsers do not send the fragment, so no proxy can log it.
        let page = self.link.map(|page| format!("{}/#token=", page.trim_end_matches('/'))).unwrap_or_default();
        print_secret(&format!("{page}{}", printable(&created.token)))?;
        let expires = printable(&expiry(&created.grant));
        writeln!(stderr(), "Save this token now; it cannot be shown again. It expires on {expires}.")?;
        Ok(Exit::Done)
    }

    /// Waits for a starting node, which may not have written its admin token or its certificate yet.
    fn send(&self, parameters: &[(&str, &str)]) -> Result<NewToken, ClientError> {
        use ClientError::{Credentials, Refused, Unreachable};
        let deadline = Instant::now() + self.wait;
        let send = || {
            let client = self.target.client(ANSWER_TIMEOUT)?;
            client.post(PATH, parameters, &[], b"")?.accepted(&client)?.json(&client)
        };
        let is_starting =
            |error: &_| matches!(error, Credentials(_) | Unreachable { .. } | Refused { status: 503, .. });
        send.retry(repeat(WAIT_PAUSE)).when(|error| is_starting(error) && Instant::now() < deadline).call()
    }
}

impl Revoke {
    fn run(self) -> Result<Exit, Failure> {
        // The secret part of a whole token must not reach the audit trail.
        let id = self.id.split('_').nth(1).unwrap_or(&self.id);
        let client = self.target.client(ANSWER_TIMEOUT)?;
        client.delete(PATH, &[("id", id)], &[])?.accepted(&client)?;
        let note = "a node that is away accepts it until it reaches another node";
        let note = if crate::scope::is_one_host() { crate::scope::others() } else { note };
        writeln!(stdout(), "token {} is revoked; {note}", printable(id))?;
        Ok(Exit::Done)
    }
}

fn list(target: &Target) -> Result<Exit, Failure> {
    let client = target.client(ANSWER_TIMEOUT)?;
    let tokens: Vec<Grant> = client.get(PATH, &[], &[])?.accepted(&client)?.json(&client)?;
    let mut rows = vec![["ID", "NAME", "RIGHTS", "TENANTS", "EXPIRES", "SELECTOR"].map(str::to_owned).to_vec()];
    rows.extend(tokens.into_iter().map(row));
    write!(stdout(), "{}", table(&rows))?;
    Ok(Exit::Done)
}

fn row(grant: Grant) -> Vec<String> {
    let (expiry, rights) = (expiry(&grant), grant.rights.join(","));
    let tenants = grant.tenants.map_or("(all)".to_owned(), |tenants| tenants.join(","));
    let cells = [grant.id.unwrap_or_default(), grant.name, rights, tenants, expiry, grant.selector.unwrap_or_default()];
    cells.iter().map(|cell| printable(cell)).collect()
}

fn expiry(grant: &Grant) -> String {
    let expires = grant.expires.as_deref().unwrap_or("-");
    let Ok(time) = expires.parse::<Timestamp>() else { return expires.to_owned() };
    format!("{}{}", time.strftime("%F %R UTC"), if time < Timestamp::now() { " (expired)" } else { "" })
}

const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
const WAIT_PAUSE: Duration = Duration::from_millis(200);
const EXAMPLES: &str = "\
Examples:
  export LOGMESH_TOKEN=$(cat data/admin.token)    # a node that requires tokens writes one for its admin
  logmesh token create --name vector --tenant shop --right push --expires 90d
  logmesh token create --name anna --tenant shop --right read --selector '{namespace=\"cart\"}'";
