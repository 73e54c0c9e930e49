//! `logmesh enrolment`: creates, lists and revokes the keys with which hosts become forwarders.

use std::io::Write;
use std::time::Duration;

use clap::{Args, Subcommand, value_parser};
use jiff::Timestamp;
use logmesh_api::forwarding::KEY_PREFIX;
use logmesh_api::hosts::{KEYS_PATH, KeyTerms, ListedKey};
use logmesh_settings::config::{parse_duration, parse_size, show_duration, show_size};

use super::client::{Client, Target};
use super::keygen::print_secret;
use super::output::{counted, human_count, printable, stderr, stdout, table, warn};
use super::{Exit, Failure};

/// Creates, lists and revokes enrolment keys.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Enrolment {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Create a key that is valid on all members, and print it
    Create(Box<Create>),
    /// List all keys, without their secrets
    List(List),
    /// Let no further host enrol with a key
    Revoke(Revoke),
}

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
struct Create {
    /// The name of the key in lists and in the audit trail [default: its id]
    #[arg(long)]
    name: Option<String>,
    /// A tenant to which its hosts may push. Can be repeated [default: default]
    #[arg(long, value_delimiter = ',', value_name = "NAME")]
    tenant: Vec<String>,
    /// A label that members put on all records of its hosts. Can be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_label)]
    label: Vec<(String, String)>,
    /// For how long hosts can enrol. Those that have enrolled keep sending afterwards [default: 30d]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    expires: Option<Duration>,
    /// Maximum hosts. With 1, the key works only once [default: 20000]
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    hosts_max: Option<u64>,
    /// Let records keep their own label `host`, as on a syslog gateway. They get the label `relayed_by`
    #[arg(long)]
    relays: bool,
    /// Let a new host take over the name of a silent or stopped one, as after a new installation
    #[arg(long)]
    takes_over: bool,
    /// Forget a host that has been silent or stopped for this time. Use it for short-lived hosts
    #[arg(long, value_name = "DURATION", value_parser = parse_seconds)]
    forget_after: Option<u64>,
    /// Maximum bytes per second of each host, before compression [default: 10MiB]
    #[arg(long, value_name = "SIZE", value_parser = parse_limit)]
    host_rate: Option<u64>,
    /// Maximum bytes of each host in a day of UTC [default: 20GiB]
    #[arg(long, value_name = "SIZE", value_parser = parse_limit)]
    host_daily: Option<u64>,
    /// Maximum bytes of all its hosts together in such a day [default: 1024GiB]
    #[arg(long, value_name = "SIZE", value_parser = parse_limit)]
    daily: Option<u64>,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Args)]
struct List {
    /// Print the node's response as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Args)]
struct Revoke {
    /// The name or the id that `logmesh enrolment list` shows, or the whole key
    key: String,
    /// Also revoke all hosts that have enrolled with the key. Their stored logs stay
    #[arg(long)]
    hosts: bool,
    #[command(flatten)]
    target: Target,
}

impl Enrolment {
    /// Sends the request to one member, which informs the others.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        match self.action {
            Action::Create(create) => create.run(),
            Action::List(list) => list.run(),
            Action::Revoke(revoke) => revoke.run(),
        }
    }
}

impl Create {
    /// Prints only the key to the standard output, so that it can be redirected to a file.
    fn run(self) -> Result<Exit, Failure> {
        let terms = KeyTerms {
            id: String::new(),
            name: self.name.unwrap_or_default(),
            tenants: self.tenant,
            labels: self.label.into_iter().collect(),
            expires: self.expires.map(expiry_in).transpose()?.unwrap_or_default(),
            hosts_max: self.hosts_max.unwrap_or(0),
            relays: self.relays,
            takes_over: self.takes_over,
            forget_after_seconds: self.forget_after,
            host_rate_bytes: self.host_rate.unwrap_or(0),
            host_daily_bytes: self.host_daily.unwrap_or(0),
            daily_bytes: self.daily.unwrap_or(0),
        };
        let client = self.target.client(ANSWER_TIMEOUT)?;
        let created = create(&client, &terms)?;
        print_secret(&printable(created.key.as_deref().unwrap_or_default()))?;
        let (expires, url) = (show_expiry(&created.terms), member_url(&client, &created));
        writeln!(
            stderr(),
            "Save this key now; it cannot be shown again. It expires on {expires}. On each new host, run:\n\n  \
             sudo logmesh join {url} --key-file FILE"
        )?;
        warn_if_local(&url);
        Ok(Exit::Done)
    }
}

impl List {
    fn run(self) -> Result<Exit, Failure> {
        let client = self.target.client(ANSWER_TIMEOUT)?;
        let answer = client.get(KEYS_PATH, &[], &[])?.accepted(&client)?;
        if self.json {
            stdout().write_all(&[&answer.body[..], b"\n"].concat())?;
            return Ok(Exit::Done);
        }
        let head = ["ID", "NAME", "STATE", "HOSTS", "TENANTS", "EXPIRES", "LIMITS", "OTHER TERMS"];
        let mut rows = vec![head.map(str::to_owned).to_vec()];
        rows.extend(answer.json::<Vec<ListedKey>>(&client)?.iter().map(row));
        write!(stdout(), "{}", table(&rows))?;
        Ok(Exit::Done)
    }
}

impl Revoke {
    fn run(self) -> Result<Exit, Failure> {
        // The secret part of a whole key must not reach the audit trail.
        let parameters = [("key", id_of(&self.key).unwrap_or(&self.key)), ("hosts", &self.hosts.to_string())];
        let client = self.target.client(ANSWER_TIMEOUT)?;
        let revoked: ListedKey = client.delete(KEYS_PATH, &parameters, &[])?.accepted(&client)?.json(&client)?;
        let hosts = counted(revoked.hosts as usize, "host");
        let effect = match (self.hosts, revoked.hosts) {
            (true, _) => format!(", with its {hosts}"),
            (false, 0) => String::new(),
            (false, _) => format!("; its {hosts} can still send, unless you repeat this with --hosts"),
        };
        writeln!(stdout(), "key {} is revoked{effect}", printable(&revoked.terms.name))?;
        Ok(Exit::Done)
    }
}

/// Creates a key. The member chooses the terms that are empty or zero.
pub(super) fn create(client: &Client, terms: &KeyTerms) -> Result<ListedKey, Failure> {
    let (headers, body) = ([("content-type", "application/json")], serde_json::json!(terms).to_string());
    let answer = client.post(KEYS_PATH, &[], &headers, body.as_bytes())?;
    Ok(answer.accepted(client).map_err(Failure::of_arguments)?.json(client)?)
}

/// Returns the end of a lifetime that begins now, in RFC 3339.
pub(super) fn expiry_in(lifetime: Duration) -> Result<String, Failure> {
    let end = Timestamp::now().checked_add(lifetime);
    end.map(|end| end.to_string()).map_err(|_| Failure::Usage("--expires is too far away".to_owned()))
}

/// Returns the address at which a new host probably reaches a member.
pub(super) fn member_url(client: &Client, created: &ListedKey) -> String {
    printable(created.members.first().map_or(client.base(), String::as_str))
}

/// Warns if other hosts cannot use the address of a member.
pub(super) fn warn_if_local(url: &str) {
    if ["://127.", "://localhost", "://[::1]"].iter().any(|local| url.contains(local)) {
        warn(
            "other hosts cannot reach this address. On the members, turn on TLS, and set node.http to an address of \
             their network. Behind a proxy or NAT, set forward.advertise",
        );
    }
}

/// Returns the id of a whole key.
pub(super) fn id_of(key: &str) -> Option<&str> {
    Some(key.strip_prefix(KEY_PREFIX)?.split_once('_')?.0)
}

fn row(ListedKey { terms, closed, hosts, .. }: &ListedKey) -> Vec<String> {
    let mut others = Vec::from_iter(terms.labels.iter().map(|(name, value)| format!("{name}={value}")));
    others.extend(terms.relays.then(|| "relays".to_owned()));
    others.extend(terms.takes_over.then(|| "takes over".to_owned()));
    let forget_after = terms.forget_after_seconds.map(Duration::from_secs);
    others.extend(forget_after.map(|time| format!("forgets after {}", show_duration(time))));
    let [rate, daily, all] = [terms.host_rate_bytes, terms.host_daily_bytes, terms.daily_bytes].map(show_size);
    let cells = [
        &terms.id,
        &terms.name,
        closed.as_deref().unwrap_or("open"),
        &format!("{} of {}", human_count(*hosts), human_count(terms.hosts_max)),
        &terms.tenants.join(","),
        &show_expiry(terms),
        &format!("each {rate}/s, {daily}/day; all {all}/day"),
        &others.join(", "),
    ];
    cells.map(printable).to_vec()
}

fn show_expiry(terms: &KeyTerms) -> String {
    let time = terms.expires.parse::<Timestamp>();
    time.map_or_else(|_| printable(&terms.expires), |time| time.strftime("%F %R UTC").to_string())
}

fn parse_label(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("write it like env=prod")?;
    Ok((name.to_owned(), value.to_owned()))
}

/// Refuses zero, which a member reads as its default.
fn parse_limit(text: &str) -> Result<u64, String> {
    Some(parse_size(text)?).filter(|bytes| *bytes > 0).ok_or_else(|| "it must be more than 0".to_owned())
}

fn parse_seconds(text: &str) -> Result<u64, String> {
    let seconds = parse_duration(text)?.as_secs();
    if seconds > 0 { Ok(seconds) } else { Err("it must be at least 1s".to_owned()) }
}

/// Maximum wait for a member.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
const EXAMPLES: &str = "\
Examples:
  logmesh enrolment create --name web --tenant shop --label env=prod > web.key
  logmesh enrolment create --name spot --forget-after 1h --takes-over --expires 365d > spot.key
  logmesh enrolment revoke web --hosts";
