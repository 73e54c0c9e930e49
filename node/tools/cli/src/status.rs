//! `logmesh status`: the members of the mesh, its copies and its problems, as one node sees them.

mod alerts;
pub(super) mod archive;
mod balance;
mod collect;
mod cuts;
mod forwarders;
mod jobs;
mod level;
mod problems;
mod rules;
mod secrets;
mod sockets;
mod times;

use std::io::Write;
use std::thread;
use std::time::Duration;

use clap::Args;
use logmesh_api::manual::Topic;
use logmesh_api::problems::short;
use logmesh_api::status::{self, Member, MemberState, Repair, SegmentTotals, Status as Mesh};

use super::client::{Answer, Client, ClientError, Target};
use super::output::{Colour, Paint, human_bytes, human_count, human_duration, printable, stdout, table, warn};
use super::{Exit, Failure};

/// Shows the nodes of the mesh and any problems, as one node sees them.
#[derive(Debug, Args)]
pub(super) struct Status {
    #[command(flatten)]
    target: Target,
    /// Print the node's response as JSON
    #[arg(long)]
    json: bool,
    /// Exit with code 1 if there is any problem
    #[arg(long)]
    check: bool,
    /// With --check, accept that members lack this node's private secret, as between the steps of an upgrade
    #[arg(long, requires = "check")]
    upgrading: bool,
}

impl Status {
    /// Prints the state of the mesh.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        let client = self.target.client(ANSWER_TIMEOUT)?;
        let (mut mesh, mut answer) = ask(&client)?;
        // While records arrive, copies of the latest are always on their way. That is a problem only if it lasts.
        for _ in 1..CHECKS {
            if !self.check || !problems::is_only_copying(&mesh) {
                break;
            }
            thread::sleep(CHECK_PAUSE);
            (mesh, answer) = ask(&client)?;
        }
        let mut out = stdout().with_colours(!self.json);
        let problems = problems::problems(&mesh).0;
        if self.json {
            out.write_all(&answer.body)?;
            writeln!(out)?;
            // The standard output contains only the JSON response, so print the problems to the standard error.
            problems.iter().filter(|_| self.check).for_each(|(_, problem)| warn(problem));
        } else {
            out.write_all(show(&mesh, Paint::stdout()).as_bytes())?;
            // Older tokens fail no check, but they still need the operator.
            if !problems.is_empty() || mesh.older_tokens.is_empty() {
                out.write_all(show_problems(&problems, client.base(), Paint::stdout()).as_bytes())?;
            }
        }
        let fails = problems.iter().any(|(topic, _)| !(self.upgrading && *topic == Topic::Secret));
        Ok(if self.check && fails { Exit::Failed } else { Exit::Done })
    }
}

/// Requests the state of the mesh. Also returns the answer as the node sent it.
pub(super) fn ask(client: &Client) -> Result<(Mesh, Answer), ClientError> {
    let answer = client.get(status::PATH, &[], &[])?.accepted(client)?;
    Ok((answer.json(client)?, answer))
}

/// Says what this node waits for while it leaves the mesh.
pub(super) fn leaving_progress(mesh: &Mesh) -> String {
    let away = Vec::from_iter(mesh.remaining().filter(|member| member.state == MemberState::Away && member.weight > 0));
    let names = Vec::from_iter(away.iter().map(|member| called(member))).join(", ");
    if away.is_empty() {
        let owed: u64 = mesh.remaining().map(|member| member.owed_batches).sum();
        let left = match owed.max(mesh.balance.unconfirmed_batches) {
            0 => return "copying data to the other nodes".to_owned(),
            left => human_count(left),
        };
        return format!(
            "copying data to the other nodes; {left} batches remain{}",
            time_left(mesh.balance.remaining_seconds)
        );
    }
    if blocking_leave(mesh).is_empty() {
        return format!("copying data to the other nodes; {names} is away, and is skipped after mesh.standin_after");
    }
    let argument = if let [one] = away[..] { printable(short(&one.node)) } else { "NAME".to_owned() };
    format!(
        "waiting for {names}, which should have copies but is away: start it again, or run `logmesh forget {argument}` if its \
         disk is lost"
    )
}

/// Returns the end of a sentence about work in progress.
fn time_left(seconds: Option<u64>) -> String {
    let time = seconds.map(|seconds| human_duration(Duration::from_secs(seconds.max(1))));
    time.map(|time| format!(", for about {time} more")).unwrap_or_default()
}

/// Returns the absent members that can keep this node from leaving. It skips one if two other holders remain.
pub(super) fn blocking_leave(mesh: &Mesh) -> Vec<&Member> {
    let holders = || mesh.remaining().filter(|it| !it.own && it.weight > 0 && it.state != MemberState::Leaving);
    let away = Vec::from_iter(holders().filter(|member| member.state == MemberState::Away));
    if away.len() == 1 && mesh.copies.min(holders().count() as u64) > 2 { Vec::new() } else { away }
}

fn show(mesh: &Mesh, paint: Paint) -> String {
    let state = printable(mesh.state.word()) + if mesh.ready { "" } else { ", not ready" };
    let mut text = format!(
        "{} {} (version {}): {state}, {} free\n\n",
        printable(&mesh.name),
        paint.paint(Colour::Dim, &printable(&mesh.node)),
        printable(&mesh.version),
        human_bytes(mesh.disk.free_bytes),
    );
    text.push_str(&mesh.forwarding.as_ref().map_or_else(|| show_mesh(mesh, paint), forwarders::show_delivery));
    text.push_str(&secrets::show(mesh, paint));
    text.push_str(&rules::show(mesh));
    text.push_str(&alerts::show(&mesh.alerts));
    text.extend(mesh.doubtful_times.iter().map(|times| times::show(times, paint)));
    text.extend(mesh.cut_records.iter().map(|cuts| cuts::show(cuts, paint)));
    text.extend(mesh.socket_drops.iter().map(|drops| sockets::show(drops, paint)));
    text.extend(mesh.collect.iter().map(collect::show));
    text
}

/// Returns the part that only a member has.
fn show_mesh(mesh: &Mesh, paint: Paint) -> String {
    let mut text = show_members(mesh, paint);
    let under = show_copies(mesh, paint);
    let SegmentTotals { count, batches, .. } = mesh.segments;
    let batches = if mesh.restricted { String::new() } else { format!(" with {} batches", human_count(batches)) };
    text.push_str(&format!("\nsegments  {}{batches}, {under}\n", human_count(count)));
    text.extend(mesh.restricted.then_some("volume    hidden or shown as 0, because this token cannot read all logs\n"));
    text.push_str(&format!("repair    {}\n", show_repair(&mesh.repair, paint)));
    text.push_str(&match mesh.repair.oldest_check_seconds_ago {
        Some(ago) => format!("scrub     oldest check {} ago\n", human_duration(Duration::from_secs(ago.max(1)))),
        None => "scrub     oldest check unknown until a first pass over all data has ended\n".to_owned(),
    });
    text.extend(mesh.level.iter().map(level::show));
    text.push_str(&balance::show(mesh));
    text.extend(mesh.archive.iter().map(archive::show));
    text.extend(mesh.forwarders.iter().map(forwarders::show));
    if !mesh.outsiders.is_empty() {
        text.push_str(&format!("outsiders {}\n", problems::undecryptable(&mesh.outsiders.join(", "))));
    }
    text
}

/// Describes whether all segments have enough copies. Also reports a mesh with fewer members than `copies`, even if
/// it has no segments yet.
fn show_copies(mesh: &Mesh, paint: Paint) -> String {
    let (copies, members) = (mesh.copies, mesh.remaining().count());
    let too_small = usize::try_from(copies).is_ok_and(|copies| members < copies);
    let said = match mesh.segments.under_copied {
        0 if !too_small => return format!("all in full copies ({copies} wanted)"),
        0 => format!("{copies} copies wanted, but the mesh has fewer nodes"),
        count if too_small => {
            format!("{} in fewer than {copies} copies, because the mesh has fewer nodes", human_count(count))
        }
        count => format!("{} in fewer than {copies} copies", human_count(count)),
    };
    paint.paint(Colour::Yellow, &said)
}

fn show_members(mesh: &Mesh, paint: Paint) -> String {
    let head = ["NAME", "NODE", "STATE", "SINCE", "ZONE", "WEIGHT", "ADDRESS", "VERSION", "DISK", "OWED"];
    let mut rows = vec![head.map(str::to_owned).to_vec()];
    rows.extend(mesh.members.iter().map(|member| row(member, paint)));
    table(&rows)
}

/// Names the section of the manual on `node` once after each run of problems with the same topic.
fn show_problems(problems: &[(Topic, String)], node: &str, paint: Paint) -> String {
    if problems.is_empty() {
        return format!("\n{}\n", paint.paint(Colour::Green, "no problems"));
    }
    let (scheme, rest) = node.split_once("://").unwrap_or_default();
    let node = format!("{scheme}://{}", rest.rsplit_once('@').map_or(rest, |(_credentials, host)| host));
    let mut lines = Vec::new();
    for run in problems.chunk_by(|one, other| one.0 == other.0) {
        lines.extend(run.iter().map(|(_, problem)| format!("- {problem}\n")));
        lines.push(format!("  see {}\n", run[0].0.url(&node)));
    }
    format!("\n{}\n{}", paint.paint(Colour::Red, "problems"), lines.concat())
}

/// Returns the node's name and short id, for use in a sentence.
fn called(member: &Member) -> String {
    printable(&logmesh_api::problems::called(member))
}

fn row(member: &Member, paint: Paint) -> Vec<String> {
    let colour = match member.state {
        MemberState::Live => Colour::Green,
        MemberState::Away => Colour::Red,
        MemberState::Leaving | MemberState::Departed | MemberState::Refused | MemberState::Other(_) => Colour::Yellow,
    };
    // `since_seconds` is the time since a node became live or away, so hide it for departed nodes.
    let since_seconds = member.since_seconds.filter(|_| member.state != MemberState::Departed);
    let since = since_seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    let owed = match member.owed_batches {
        0 => "nothing".to_owned(),
        batches => format!("{} batches, {}", human_count(batches), human_bytes(member.owed_bytes)),
    };
    let or_dash = |text: &str| if text.is_empty() { "-".to_owned() } else { printable(text) };
    vec![
        format!("{}{}", or_dash(&member.name), if member.own { "*" } else { "" }),
        or_dash(short(&member.node)),
        paint.paint(colour, &printable(member.state.word())),
        since.map_or_else(|| "-".to_owned(), human_duration),
        or_dash(&member.zone),
        member.weight.to_string(),
        or_dash(&member.address),
        or_dash(&member.version),
        or_dash(member.disk.word()),
        owed,
    ]
}

fn show_repair(repair: &Repair, paint: Paint) -> String {
    let ago = repair.last_round_seconds_ago.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    let last = ago.map_or_else(|| "none yet".to_owned(), |ago| format!("last {} ago", human_duration(ago)));
    let damaged = match (repair.damaged_batches, repair.unrestored_batches) {
        (0, _) => "nothing damaged".to_owned(),
        (count, 0) => {
            let found = format!("{} damaged batches were found and restored; check the disk", human_count(count));
            paint.paint(Colour::Yellow, &found)
        }
        (_, count) => paint.paint(Colour::Red, &format!("{} damaged batches", human_count(count))),
    };
    format!(
        "{} rounds, {} in sync, {last}; {} batches received ({}); {damaged}",
        human_count(repair.rounds),
        human_count(repair.in_sync),
        human_count(repair.batches_received),
        human_bytes(repair.bytes_received),
    )
}

/// Maximum time to wait for the state of a node.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// How often `--check` looks before it reports that copies are missing.
const CHECKS: u32 = 5;
const CHECK_PAUSE: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) fn mesh() -> Mesh {
        let json = r#"{"node":"12D3KooWabcdefgh","name":"a","version":"0.2.0","ready":true,"copies":2,"state":"running",
            "disk":{"free_bytes":1073741824,"state":"writable"},"members":[
            {"node":"12D3KooWabcdefgh","name":"a","state":"live","self":true,"address":"127.0.0.1:7946","zone":"",
             "weight":1,"version":"0.2.0","since_seconds":12.3,"owed_batches":0,"owed_bytes":0,"disk":"writable"},
            {"node":"12D3KooWzzzzzzzz","name":"b","state":"live","self":false,"address":"127.0.0.1:7947","zone":"r1",
             "weight":1,"version":"0.2.0","since_seconds":null,"owed_batches":0,"owed_bytes":0,"disk":"writable"}],
            "segments":{"count":1,"batches":2,"under_copied":0,"bytes":5},
            "repair":{"rounds":1,"in_sync":1,"last_round_seconds_ago":2.0,"batches_received":1,"bytes_received":1,
            "damaged_batches":0}}"#;
        serde_json::from_str(json).unwrap()
    }

    #[test]
    fn a_leave_shows_no_amount_before_it_has_counted_or_after_its_end() {
        let mut mesh = mesh();
        assert_eq!(leaving_progress(&mesh), "copying data to the other nodes");
        (mesh.balance.unconfirmed_batches, mesh.balance.moving_bytes) = (40, 900);
        assert!(leaving_progress(&mesh).contains("40 batches remain") && balance::show(&mesh).contains("move to them"));
        mesh.state = status::NodeState::Left;
        assert_eq!(balance::show(&mesh), "");
    }

    #[test]
    fn a_person_can_read_it() {
        let shown = show(&mesh(), Paint::plain());
        let expected = "\
a 12D3KooWabcdefgh (version 0.2.0): running, 1.0 GiB free

NAME  NODE      STATE  SINCE  ZONE  WEIGHT  ADDRESS         VERSION  DISK      OWED
a*    abcdefgh  live   12.3s  -     1       127.0.0.1:7946  0.2.0    writable  nothing
b     zzzzzzzz  live   -      r1    1       127.0.0.1:7947  0.2.0    writable  nothing

segments  1 with 2 batches, all in full copies (2 wanted)
repair    1 rounds, 1 in sync, last 2.0s ago; 1 batches received (1 B); nothing damaged
scrub     oldest check unknown until a first pass over all data has ended
";
        assert_eq!(shown, expected);
    }

    #[test]
    fn problems_are_listed_and_their_absence_too() {
        assert_eq!(show_problems(&[], "", Paint::plain()), "\nno problems\n");
        let problems =
            [(Topic::Tokens, "a"), (Topic::Tokens, "b"), (Topic::Retention, "c")].map(|(it, text)| (it, text.into()));
        assert_eq!(
            show_problems(&problems, "http://user:secret@n", Paint::plain()),
            "\nproblems\n- a\n- b\n  see http://n/manual/guides/tokens\n- c\n  see http://n/manual/guides/retention\n"
        );
    }

    #[test]
    fn too_few_members_for_all_copies_are_told() {
        let lonely = Mesh { copies: 3, ..mesh() };
        assert!(show(&lonely, Paint::plain()).contains("3 copies wanted, but the mesh has fewer nodes"));
    }

    #[test]
    fn an_answer_of_another_version_is_shown_as_far_as_it_goes() {
        let mesh: Mesh = serde_json::from_str(r#"{"node":"é","members":[{"node":"ééééééééé"}],"new":1}"#).unwrap();
        assert!(show(&mesh, Paint::plain()).contains("not ready"));
    }

    #[test]
    fn states_of_a_later_release_are_shown() {
        let json = r#"{"state":"resting","members":[{"state":"draining","disk":"slow","new":1}]}"#;
        let shown = show(&serde_json::from_str(json).unwrap(), Paint::plain());
        assert!(["resting", "draining", "slow"].iter().all(|word| shown.contains(word)), "{shown}");
    }
}
