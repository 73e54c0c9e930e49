//! The operations. Each returns when the mesh has finished it.

use std::thread::sleep;
use std::time::{Duration, Instant};

use super::month::{HOURS, LEAVER, SELECTOR};
use super::site::Site;
use super::waiting::{Outcome, require, wait};
use crate::harness::{Node, NodePlan, now_nanos};

/// An operation.
pub(super) type Step = fn(&mut Site) -> Outcome;

/// The effect of a step on the old records. It decides when the test counts them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    /// Single hours are counted during the step, and the last day after it.
    Keeps,
    /// Single hours are counted during the step, and all days after it.
    Moves,
    /// All days are counted after the step.
    Changes,
}

/// The steps in their order. Only `restore` needs another one, `backup`.
pub(super) const ALL: [(&str, Step, Effect); 12] = [
    ("upgrade", upgrade, Effect::Keeps),
    ("migration", migrate, Effect::Moves),
    ("restart", restart, Effect::Keeps),
    ("kill", kill, Effect::Keeps),
    ("idle", idle, Effect::Keeps),
    ("join", join, Effect::Moves),
    ("leave", leave, Effect::Moves),
    ("disk", replace_disk, Effect::Moves),
    ("erasure", erase, Effect::Changes),
    ("expiry", expire, Effect::Changes),
    ("backup", back_up, Effect::Keeps),
    ("restore", restore, Effect::Changes),
];

fn upgrade(site: &mut Site) -> Outcome {
    for at in 0..site.nodes.len() {
        site.stop(at)?;
        let NodePlan { name, http, mesh, .. } = site.nodes[at].plan.clone();
        site.nodes[at].plan = NodePlan { http, mesh, ..site.plan(&name, false) };
        start(site, at)?;
    }
    Ok(())
}

/// Waits for the summaries and indexes of the month.
fn migrate(site: &mut Site) -> Outcome {
    for node in &site.nodes {
        let ask = || node.client().metric(UNSUMMARIZED);
        let count = || ask().ok_or(format!("{} lacks {UNSUMMARIZED}", node.plan.name));
        count()?;
        wait(|| {
            let (count, new) = (count()?, site.statuses()?[0].segments.count.saturating_sub(site.month.segments()));
            require(count <= new as f64, format!("{} has {count} segments without a summary", node.plan.name))
        })?;
        // The hours of the new records keep changing.
        let unindexed = || node.client().metric(UNINDEXED).unwrap_or(f64::NAN);
        wait(|| require(unindexed() <= 2.0, format!("{} has {} hours to index", node.plan.name, unindexed())))?;
    }
    Ok(())
}

fn restart(site: &mut Site) -> Outcome {
    site.stop(0)?;
    start_in_time(site, 0)
}

fn kill(site: &mut Site) -> Outcome {
    site.withdraw(1);
    site.nodes[1].kill9();
    start_in_time(site, 1)
}

/// The measured time includes that of the scrub.
fn idle(site: &mut Site) -> Outcome {
    let targets = std::mem::take(&mut *site.targets.lock());
    for node in &site.nodes {
        // The whole month can take longer than one wait.
        for tenths in 1..=10 {
            wait(|| {
                let count = node.client().metric(CROSS_CHECKED).unwrap_or(0.0) as u64;
                require(count >= site.month.batches() * tenths / 10, format!("{count} batches are cross-checked"))
            })?;
        }
    }
    sleep(IDLE_AFTER);
    let before = Vec::from_iter(site.nodes.iter().map(Node::cpu_seconds));
    sleep(IDLE_TIME);
    for (node, before) in site.nodes.iter().zip(before) {
        let percent = 100.0 * (node.cpu_seconds() - before) / IDLE_TIME.as_secs_f64();
        let sentence = format!("{} takes {percent:.2} % of a core", node.plan.name);
        eprintln!("  {sentence}");
        site.misses.extend(require(percent <= IDLE_PERCENT_MAX, sentence).err());
    }
    *site.targets.lock() = targets;
    Ok(())
}

fn join(site: &mut Site) -> Outcome {
    let plan = site.plan("d", false);
    add(site, plan)
}

/// A founder leaves, so that a third of the month has no origin afterwards. A leaving node is not ready, and gets no requests.
fn leave(site: &mut Site) -> Outcome {
    site.withdraw(2);
    site.command(2, &["leave", "--wait"])?;
    site.stop(2)?;
    site.destroy(2);
    wait_copied(site)
}

fn replace_disk(site: &mut Site) -> Outcome {
    // A push can be acknowledged with one copy, which must not be on this disk.
    site.withdraw(1);
    wait_copied(site)?;
    let NodePlan { name, http, mesh, .. } = site.destroy(1);
    let arguments = vec!["--replace".to_owned(), name.clone()];
    let plan = NodePlan { http, mesh, arguments, ..site.plan(&name, false) };
    add(site, plan)
}

fn erase(site: &mut Site) -> Outcome {
    let [from, to] =
        [0, HOURS].map(|hour| jiff::Timestamp::from_second(site.month.second_of(hour) as i64).unwrap().to_string());
    let query = format!("{SELECTOR} |= `user={LEAVER}`");
    site.command(0, &["delete", &query, "--from", &from, "--to", &to, "--now", "--yes"])?;
    site.month.is_erased = true;
    wait(|| site.command(0, &["delete", "--status"]).and_then(|status| require(status.contains("  erased  "), status)))
}

/// A fifth of the month expires. The step ends when the segments are dropped; their space may be freed later.
fn expire(site: &mut Site) -> Outcome {
    let before = site.month.segments();
    site.month.expired_hours = HOURS / 5;
    // Nodes keep a segment ten minutes longer, because their clocks may differ.
    let minutes = (now_nanos() / 1_000_000_000 - site.month.second_of(site.month.expired_hours)) / 60 - 11;
    let dropped = |site: &Site| site.nodes.iter().filter_map(|node| node.client().metric(DROPPED)).sum::<f64>() as u64;
    let wanted = dropped(site) + (before - site.month.segments()) * site.nodes.len().min(COPIES) as u64;
    site.command(0, &["set", "mesh.retention", &format!("{minutes}m"), "--yes"])?;
    site.command(0, &["retention", "apply", "default", "--yes"])?;
    wait(|| {
        let left = wanted.saturating_sub(dropped(site));
        require(left == 0, format!("{left} copies of expired segments remain"))
    })
}

fn back_up(site: &mut Site) -> Outcome {
    site.command(0, &["backup", "--to", "backup"]).map(drop)
}

/// The site is lost, and three new nodes get the backup.
fn restore(site: &mut Site) -> Outcome {
    site.targets.lock().clear();
    (0..site.nodes.len()).for_each(|_| drop(site.destroy(0)));
    site.pushed.retain(|(step, _)| *step != "backup");
    site.found(["x", "y", "z"], false)?;
    site.command(0, &["restore", "--from", "backup", "--yes"])?;
    wait_copied(site)
}

fn start_in_time(site: &mut Site, at: usize) -> Outcome {
    let time = start(site, at)?;
    site.misses.extend(require(time <= READY_TIME_MAX, format!("the node was ready after {time:.1?}")).err());
    Ok(())
}

/// Starts a node again, and waits until all see it. Returns the time until it was ready.
fn start(site: &mut Site, at: usize) -> Outcome<Duration> {
    let begun = Instant::now();
    site.nodes[at].start();
    site.wait_ready(at)?;
    let time = begun.elapsed();
    eprintln!("  {} is ready after {time:.1?}", site.nodes[at].plan.name);
    wait(|| site.statuses()).map(|_| time)
}

fn add(site: &mut Site, plan: NodePlan) -> Outcome {
    site.nodes.push(plan.start());
    site.wait_ready(site.nodes.len() - 1)?;
    wait_copied(site)
}

/// Waits until the holders have all copies, and no other node has one.
fn wait_copied(site: &Site) -> Outcome {
    let wanted = site.month.batches() * site.nodes.len().min(COPIES) as u64;
    let held = || {
        let statuses = site.statuses()?;
        let held = Vec::from_iter(statuses.iter().map(|status| status.segments.batches));
        let moving: u64 = statuses.iter().map(|status| status.balance.moving_bytes).sum();
        let has_shares = held.iter().all(|held| *held > site.month.batches() / 2);
        let sentence = format!("the nodes have {held:?} of {wanted} old batches, and {moving} bytes to move");
        require(has_shares && held.iter().sum::<u64>() >= wanted && moving == 0, sentence).map(|()| held)
    };
    wait(|| {
        held()?;
        // New batches could hide the lack of a few old ones, so the nodes must also agree while no push arrives.
        let _paused = site.targets.lock();
        let held = held()?;
        require(
            held.len() > COPIES || held.iter().all(|count| *count == held[0]),
            format!("the nodes have {held:?} batches"),
        )
    })
}

const COPIES: usize = 3;
const READY_TIME_MAX: Duration = Duration::from_secs(5);
/// Maximum share of a core that an idle node takes.
const IDLE_PERCENT_MAX: f64 = 1.0;
/// The time after the last request from which a node counts as idle.
const IDLE_AFTER: Duration = Duration::from_secs(5);
/// Includes the jobs that run once a minute. Linux counts CPU time in steps of a sixtieth of the limit then.
const IDLE_TIME: Duration = Duration::from_secs(60);
const UNSUMMARIZED: &str = "logmesh_store_unsummarized_segments";
const UNINDEXED: &str = "logmesh_store_unindexed_hours";
const CROSS_CHECKED: &str = "logmesh_query_cross_checked_batches";
const DROPPED: &str = "logmesh_dropped_segments_total";
