//! `logmesh leave`: removes a running node from the mesh. The node copies its data to the others first.

use std::io::{self, IsTerminal, Write};
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use indicatif::ProgressBar;
use logmesh_api::members::LEAVE_PATH;
use logmesh_api::status::{Member, NodeState};

use super::client::{Client, Target};
use super::output::{printable, stderr, stdout};
use super::{Exit, Failure, status};

/// Removes a running node from the mesh after copying its data to the others.
#[derive(Debug, Args)]
pub(super) struct Leave {
    #[command(flatten)]
    target: Target,
    /// Wait until all data is copied and the node can be stopped
    #[arg(long)]
    wait: bool,
    /// Let a running node that has left restart itself and join again
    #[arg(long, conflicts_with = "wait")]
    undo: bool,
}

impl Leave {
    /// Tells the node to leave. With `--wait`, returns only when it has left.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        let client = self.target.client(ANSWER_TIMEOUT)?;
        let said = if self.undo {
            client.delete(LEAVE_PATH, &[], &[])?.accepted(&client)?;
            "the node restarts and joins the mesh again"
        } else if self.wait {
            leave_and_wait(&client)?;
            "the node has left; it can be stopped and its data deleted"
        } else {
            begin(&client)?;
            "the node is copying its data to the others; do not stop it before `logmesh status` says that it has left"
        };
        writeln!(stdout(), "{said}")?;
        Ok(Exit::Done)
    }
}

/// Tells the node to leave, and returns when it can be stopped.
pub(super) fn leave_and_wait(client: &Client) -> Result<(), Failure> {
    begin(client)?;
    wait_until_left(client)?;
    wait_until_collected(client)
}

fn begin(client: &Client) -> Result<(), Failure> {
    client.post(LEAVE_PATH, &[], &[], b"")?.accepted(client)?;
    Ok(())
}

/// Waits until the node has left. Fails if it needs a member that stays away. If the command ends, the node still leaves.
fn wait_until_left(client: &Client) -> Result<(), Failure> {
    let is_terminal = io::stderr().is_terminal();
    let bar = if is_terminal { ProgressBar::new_spinner() } else { ProgressBar::hidden() };
    let (mut told, began) = (String::new(), Instant::now());
    loop {
        let (mesh, _) = status::ask(client)?;
        match &mesh.state {
            NodeState::Left => break,
            NodeState::Leaving => {
                let progress = status::leaving_progress(&mesh);
                let is_lost = |member: &&Member| member.since_seconds >= Some(ABSENCE_MAX.as_secs_f64());
                let awaited = status::blocking_leave(&mesh);
                if began.elapsed() >= STALL_MAX && !awaited.is_empty() && awaited.iter().all(is_lost) {
                    bar.finish_and_clear();
                    return Err(Failure::NotDone(format!("the node has not left, and keeps {progress}")));
                }
                if !is_terminal && progress != told {
                    writeln!(stderr(), "{progress}")?;
                }
                bar.set_message(progress.clone());
                told = progress;
            }
            NodeState::Running | NodeState::Stopping | NodeState::Other(_) => {
                let state = printable(mesh.state.word());
                let why =
                    format!("the node is {state}; if it was stopped, it continues to leave when it is started again");
                return Err(Failure::NotDone(why));
            }
        }
        bar.tick();
        thread::sleep(POLL_INTERVAL);
    }
    bar.finish_and_clear();
    Ok(())
}

/// Waits until the node has caught up with the logs of its host. Fails if it makes no progress.
fn wait_until_collected(client: &Client) -> Result<(), Failure> {
    let (mut read, mut since) = (0, Instant::now());
    loop {
        let logmesh_collect::Status { sources, blocked, .. } = status::ask(client)?.0.collect.unwrap_or_default();
        if blocked.is_none() && sources.iter().all(|source| source.lag_seconds == 0 && source.lag_bytes <= Some(0)) {
            return Ok(());
        }
        let records: u64 = sources.iter().map(|source| source.records).sum();
        if records != read {
            (read, since) = (records, Instant::now());
        } else if since.elapsed() >= STALL_MAX {
            let why = printable(blocked.as_deref().unwrap_or("`logmesh status` shows the lag"));
            return Err(Failure::NotDone(format!(
                "the node has left and has handed over its data, but some logs of its host are not collected: {why}"
            )));
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Time after which a member that is away is no longer taken to be restarting.
const ABSENCE_MAX: Duration = Duration::from_secs(60);
/// Maximum time that collection may be behind without reading a record, and that the command waits for a lost member.
const STALL_MAX: Duration = Duration::from_secs(15);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

const POLL_INTERVAL: Duration = Duration::from_millis(500);
