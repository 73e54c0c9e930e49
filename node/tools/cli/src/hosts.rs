//! `logmesh hosts`: lists members and forwarders, and revokes the credential of a forwarder.

mod orders;

use std::io::Write;
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use logmesh_api::hosts::{Host, HostState, PATH, REVOKE_PATH};

use self::orders::{Discard, Resend};
use super::client::Target;
use super::output::{Colour, Paint, human_bytes, human_duration, printable, stdout, table, warn};
use super::{Exit, Failure};

/// Lists the hosts of the mesh.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES, args_conflicts_with_subcommands = true, disable_help_subcommand = true)]
pub(super) struct Hosts {
    #[command(subcommand)]
    action: Option<Action>,
    /// List only the hosts that have all these words in their name, id, role, state, version, key or labels
    #[arg(value_name = "WORD")]
    words: Vec<String>,
    /// The order of the list. Numbers begin with the largest, and states with the worst
    #[arg(long, value_enum, default_value_t = Order::Name, value_name = "COLUMN")]
    sort: Order,
    /// Print the listed hosts as JSON, with all their fields
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Revoke the credential of a forwarder on all members. Its stored logs stay
    Revoke(Revoke),
    /// Give up the records of a forwarder that members refuse or that it has lost, and end the warnings about them
    Discard(Discard),
    /// After a restore, make all forwarders send the records that the backup lacks
    Resend(Resend),
}

#[derive(Debug, Args)]
struct Revoke {
    /// The name or the id that `logmesh hosts` shows
    host: String,
    #[command(flatten)]
    target: Target,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Order {
    Name,
    Role,
    State,
    Version,
    Lag,
    Rate,
    Contact,
}

impl Hosts {
    /// Prints the hosts, or runs the subcommand.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        match self.action {
            Some(Action::Revoke(revoke)) => return revoke.run(),
            Some(Action::Discard(discard)) => return discard.run(),
            Some(Action::Resend(resend)) => return resend.run(),
            None => {}
        }
        let client = self.target.client(ANSWER_TIMEOUT)?;
        let hosts = select(client.get(PATH, &[], &[])?.accepted(&client)?.json(&client)?, &self.words, self.sort);
        if self.json {
            writeln!(stdout(), "{}", serde_json::json!(hosts))?;
        } else if hosts.is_empty() {
            warn("no host has all these words");
        } else {
            stdout().with_colours(true).write_all(show(&hosts, Paint::stdout()).as_bytes())?;
        }
        Ok(Exit::Done)
    }
}

impl Revoke {
    fn run(self) -> Result<Exit, Failure> {
        let client = self.target.client(ANSWER_TIMEOUT)?;
        let answer = client.post(REVOKE_PATH, &[("host", &self.host)], &[], b"")?.accepted(&client)?;
        for Host { name, id, .. } in answer.json::<Vec<Host>>(&client)? {
            let note = "a member that is away accepts it until it reaches another member";
            writeln!(stdout(), "forwarder {} ({}) is revoked; {note}", printable(&name), printable(&id))?;
        }
        Ok(Exit::Done)
    }
}

fn select(mut hosts: Vec<Host>, words: &[String], order: Order) -> Vec<Host> {
    let words = words.join(" ").to_lowercase();
    hosts.retain(|host| {
        let labels = host.labels.iter().map(|(name, value)| format!(" {name}={value}")).collect::<String>();
        let key = host.key.as_deref().unwrap_or_default();
        let text = [&host.name, &host.id, host.role.word(), host.state.word(), &host.version, key, &labels];
        let text = text.join(" ").to_lowercase();
        words.split_whitespace().all(|word| text.contains(word))
    });
    let largest_first = |one: Option<f64>, other: Option<f64>| other.unwrap_or(-1.0).total_cmp(&one.unwrap_or(-1.0));
    hosts.sort_by(|one, other| {
        let by_name = one.name.cmp(&other.name);
        let chosen = match order {
            Order::Name => by_name,
            Order::Role => other.role.word().cmp(one.role.word()),
            Order::State => appearance(&one.state).0.cmp(&appearance(&other.state).0),
            Order::Version => numbers(&one.version).cmp(numbers(&other.version)),
            Order::Lag => largest_first(one.lag_seconds, other.lag_seconds),
            Order::Rate => largest_first(one.bytes_per_second, other.bytes_per_second),
            Order::Contact => largest_first(one.contact_seconds_ago, other.contact_seconds_ago),
        };
        chosen.then(by_name)
    });
    hosts
}

fn numbers(version: &str) -> impl Iterator<Item = Option<u64>> {
    version.split(['.', '-', '+']).map(|part| part.parse().ok())
}

/// Returns the rank of a state, the worst first, and its colour.
fn appearance(state: &HostState) -> (u8, Colour) {
    match state {
        HostState::Silent => (0, Colour::Red),
        HostState::Late | HostState::Other(_) => (1, Colour::Yellow),
        HostState::Live => (2, Colour::Green),
        HostState::Stopped => (3, Colour::Dim),
    }
}

fn show(hosts: &[Host], paint: Paint) -> String {
    let head = ["NAME", "ROLE", "STATE", "VERSION", "LAG", "LINES/S", "RATE", "LAST CONTACT", "KEY", "ID"];
    let mut rows = vec![head.map(str::to_owned).to_vec()];
    rows.extend(hosts.iter().map(|host| row(host, paint)));
    let notes = hosts.iter().flat_map(|host| host.notes.iter().map(|note| format!("{}: {note}", host.name)));
    let notes: String = notes.map(|note| printable(&note) + "\n").collect();
    table(&rows) + if notes.is_empty() { "" } else { "\n" } + &notes
}

fn row(host: &Host, paint: Paint) -> Vec<String> {
    let time = |seconds: Option<f64>| Duration::try_from_secs_f64(seconds?).ok().map(human_duration);
    let cell = |text: Option<String>| text.filter(|text| !text.is_empty()).map_or("-".into(), |text| printable(&text));
    // The id of a member is long, and all commands accept its end.
    let id = if host.key.is_some() { &host.id } else { logmesh_api::problems::short(&host.id) };
    vec![
        cell(Some(host.name.clone())),
        printable(host.role.word()),
        paint.paint(appearance(&host.state).1, &printable(host.state.word())),
        cell(Some(host.version.clone())),
        cell(time(host.lag_seconds)),
        cell(host.lines_per_second.map(|lines| format!("{lines:.1}"))),
        cell(host.bytes_per_second.map(|bytes| human_bytes(bytes as u64) + "/s")),
        cell(time(host.contact_seconds_ago).map(|time| time + " ago")),
        cell(host.key.clone()),
        printable(id),
    ]
}

const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
const EXAMPLES: &str = "\
Examples:
  logmesh hosts --sort lag
  logmesh hosts 'silent env=prod'
  logmesh hosts revoke web-7";

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn hosts() -> Vec<Host> {
        let hosts = json!([
            {"name": "web-2", "id": "f2", "role": "forwarder", "state": "silent", "version": "0.10.0", "key": "shop",
             "lag_seconds": 90, "contact_seconds_ago": 80, "bytes_per_second": 0, "notes": ["a \u{1b}[31m note"]},
            {"name": "a", "id": "12D3KooWabcdefgh", "role": "member", "state": "live", "version": "0.9.1"},
            {"name": "Web-1", "id": "f1", "role": "forwarder", "state": "late", "version": "0.9.0", "key": "shop",
             "lag_seconds": 3600, "contact_seconds_ago": 1, "bytes_per_second": 2048, "lines_per_second": 20,
             "labels": {"env": "prod"}},
        ]);
        serde_json::from_value(hosts).unwrap()
    }

    #[test]
    fn hosts_are_found_by_all_words_and_sorted() {
        for (words, order, names) in [
            ("", Order::Name, "Web-1 a web-2"),
            ("", Order::Role, "a Web-1 web-2"),
            ("", Order::State, "web-2 Web-1 a"),
            ("", Order::Version, "Web-1 a web-2"),
            ("", Order::Lag, "Web-1 web-2 a"),
            ("", Order::Rate, "Web-1 web-2 a"),
            ("", Order::Contact, "web-2 Web-1 a"),
            ("WEB shop", Order::Name, "Web-1 web-2"),
            ("env=prod forwarder", Order::Name, "Web-1"),
            ("silent member", Order::Name, ""),
        ] {
            let found = Vec::from_iter(select(hosts(), &[words.to_owned()], order).into_iter().map(|host| host.name));
            assert_eq!(found.join(" "), names, "{words} {order:?}");
        }
    }

    #[test]
    fn the_text_of_a_host_stays_text() {
        let expected = "\
NAME   ROLE       STATE   VERSION  LAG     LINES/S  RATE       LAST CONTACT  KEY   ID
web-2  forwarder  silent  0.10.0   1m 30s  -        0 B/s      1m 20s ago    shop  f2
a      member     live    0.9.1    -       -        -          -             -     abcdefgh
Web-1  forwarder  late    0.9.0    1h 0m   20.0     2.0 KiB/s  1.0s ago      shop  f1

web-2: a \u{fffd}[31m note
";
        assert_eq!(show(&hosts(), Paint::plain()), expected);
    }
}
