//! `logmesh-sim planted`: checks that the simulator detects bugs planted in the state machine.

use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use clap::Args;
use logmesh_protocol::planted::Bug;
use logmesh_sim::catch::{self, Caught};
use logmesh_sim::swarm;

/// Options of `logmesh-sim planted`.
#[derive(Args)]
pub(crate) struct Planted {
    /// Maximum number of seeds per bug.
    #[arg(long, default_value_t = 2_000)]
    seeds: u64,
    /// First seed.
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// Plant only this bug, named as in protocol/src/planted.rs.
    #[arg(long)]
    only: Option<String>,
}

impl Planted {
    pub(crate) fn run(&self) -> ExitCode {
        let (next, missed) = (AtomicUsize::new(0), AtomicUsize::new(0));
        let named = |bug: &Bug| self.only.as_ref().is_none_or(|name| *name == format!("{bug:?}"));
        let bugs: Vec<Bug> = Bug::ALL.into_iter().filter(named).collect();
        if bugs.is_empty() {
            eprintln!("unknown bug; expected one of {:?}", Bug::ALL);
            return ExitCode::FAILURE;
        }
        let threads = thread::available_parallelism().map_or(1, std::num::NonZero::get);
        thread::scope(|scope| {
            for _ in 0..threads {
                scope.spawn(|| {
                    while let Some(bug) = bugs.get(next.fetch_add(1, Ordering::Relaxed)) {
                        let (name, found) = (format!("{bug:?}"), self.detect(*bug));
                        missed.fetch_add(usize::from(found.is_err()), Ordering::Relaxed);
                        println!("{name:<26} {}", found.unwrap_or_else(|why| why));
                    }
                });
            }
        });
        if missed.into_inner() == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }

    /// Says what has detected a bug, or what has missed it.
    fn detect(&self, bug: Bug) -> Result<String, String> {
        if let Some(story) = catch::story_of(bug) {
            let promise = story.catch().ok_or("NOT DETECTED by its story")?;
            return Ok(format!("detected by its story: {promise}"));
        }
        let from = self.from.max(first_seed(bug));
        let caught = catch::catch(bug, from..from + self.seeds);
        let Caught { seeds, seed, promise } = caught.ok_or_else(|| format!("NOT DETECTED in {} seeds", self.seeds))?;
        Ok(format!("detected after {seeds:>4} seeds, by seed {seed}: {promise}"))
    }
}

/// Returns the first seed whose simulation can reach a bug.
fn first_seed(bug: Bug) -> u64 {
    match bug {
        Bug::RemovalUndone | Bug::NoticeSkipped | Bug::ConfirmationReused => swarm::POLICY_SEEDS_FROM,
        Bug::EvictedByOne
        | Bug::MoveUnannounced
        | Bug::GivenUpIgnored
        | Bug::AbsenceForgotten
        | Bug::StoppedStay
        | Bug::RetiredAtOnce
        | Bug::RetiredDuringAbsence
        | Bug::NeverRetired
        | Bug::MissedDeletionServed => swarm::FLEET_SEEDS_FROM,
        Bug::ErasedOnlyOnce | Bug::FailedErasureIgnored | Bug::CancellableErased => swarm::ERASURE_SEEDS_FROM,
        Bug::PurgeSkipped
        | Bug::PeriodByWallClock
        | Bug::ErasedByMinority
        | Bug::ForgottenUnfinished
        | Bug::TenantClassIgnored
        | Bug::OtherClassesCounted => swarm::REQUEST_SEEDS.start,
        Bug::LeftTooEarly | Bug::ShortLivedStay | Bug::KilledShortLivedStay | Bug::UnsentHoursUntold => {
            swarm::SHORT_LIVED_SEEDS_FROM
        }
        Bug::ReleasedVouches | Bug::OriginKeeps | Bug::SearchUnshared | Bug::NeverSheds | Bug::TakenBackEarly => {
            swarm::BALANCE_SEEDS_FROM
        }
        Bug::ListingTrusted
        | Bug::LateBatchOffloaded
        | Bug::OnlyOriginUploads
        | Bug::RegisterSkipped
        | Bug::ArchiveExpiredEarly
        | Bug::ArchiveExpiredByOneClock
        | Bug::ErasurePassFinal => swarm::ARCHIVE_SEEDS_FROM,
        Bug::RefusedConfirmed
        | Bug::SettledWithOneCopy
        | Bug::ResendSkipped
        | Bug::CloneUnnoticed
        | Bug::StoppedUnmissed => swarm::FORWARDER_SEEDS_FROM,
        _ => 0,
    }
}
