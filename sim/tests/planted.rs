//! Checks that the simulator detects bugs that are planted in the state machine. `logmesh-sim planted` starts at seed 0
//! and counts the seeds until each bug is detected. To save time, these tests start shortly before the seed that
//! detects the bug.

use std::fs;
use std::path::Path;

use logmesh_protocol::planted::Bug;
use logmesh_sim::catch::{catch, story_of};
use logmesh_sim::swarm::{
    ARCHIVE_SEEDS_FROM, BALANCE_SEEDS_FROM, ERASURE_SEEDS_FROM, FLEET_SEEDS_FROM, FORWARDER_SEEDS_FROM,
    PAGE_SEEDS_FROM, POLICY_SEEDS_FROM, REQUEST_SEEDS, SHORT_LIVED_SEEDS_FROM,
};

/// First seed to try for each bug.
const FROM: [(Bug, u64); 79] = [
    (Bug::AcknowledgedBeforeDurable, 0),
    (Bug::HeldBeforeDurable, 0),
    (Bug::NeverSentAgain, 1),
    (Bug::OffByOne, 0),
    (Bug::WrongSource, 1),
    (Bug::AssignedTwice, 1),
    (Bug::HeadsUntold, 0),
    (Bug::HoleInPart, 6),
    (Bug::RootCachedTooLong, 370),
    (Bug::StandInKeeps, 1),
    (Bug::DroppedTooEarly, 40),
    (Bug::ViewIgnored, 1),
    (Bug::CleanForEver, 1_092),
    (Bug::ExpiredEarly, 1),
    (Bug::ExpiredByOneClock, 23),
    (Bug::DigestOfTheFirst, 7),
    (Bug::MovedByLiveness, 1),
    (Bug::RefusesAlone, 1),
    (Bug::NeverScrubbed, 796),
    (Bug::CancellationUndone, 3),
    (Bug::RemovalUndone, POLICY_SEEDS_FROM),
    (Bug::NoticeSkipped, POLICY_SEEDS_FROM),
    (Bug::NewestVersionAlways, 0),
    (Bug::UnreadableTakenForEmpty, 900),
    (Bug::FailedPersistIgnored, 60),
    (Bug::ToldBeforePersisted, 1),
    (Bug::DropUnguarded, 10),
    (Bug::ScanUnchecked, 124),
    (Bug::EvictedByOne, FLEET_SEEDS_FROM),
    (Bug::MoveUnannounced, FLEET_SEEDS_FROM + 27),
    (Bug::GivenUpIgnored, FLEET_SEEDS_FROM),
    (Bug::AbsenceForgotten, FLEET_SEEDS_FROM),
    (Bug::StoppedStay, FLEET_SEEDS_FROM),
    (Bug::MissedDeletionServed, FLEET_SEEDS_FROM + 27),
    (Bug::ConfirmationReused, POLICY_SEEDS_FROM + 73),
    (Bug::ErasedOnlyOnce, ERASURE_SEEDS_FROM),
    (Bug::FailedErasureIgnored, ERASURE_SEEDS_FROM),
    (Bug::CancellableErased, ERASURE_SEEDS_FROM),
    (Bug::PurgeSkipped, REQUEST_SEEDS.start),
    (Bug::PeriodByWallClock, REQUEST_SEEDS.start),
    (Bug::ErasedByMinority, REQUEST_SEEDS.start + 10),
    (Bug::ForgottenUnfinished, REQUEST_SEEDS.start),
    (Bug::TenantClassIgnored, REQUEST_SEEDS.start),
    (Bug::OtherClassesCounted, REQUEST_SEEDS.start),
    (Bug::LeftTooEarly, SHORT_LIVED_SEEDS_FROM),
    (Bug::ShortLivedStay, SHORT_LIVED_SEEDS_FROM),
    (Bug::KilledShortLivedStay, SHORT_LIVED_SEEDS_FROM),
    (Bug::UnsentHoursUntold, SHORT_LIVED_SEEDS_FROM),
    (Bug::ReleasedVouches, BALANCE_SEEDS_FROM + 3),
    (Bug::OriginKeeps, BALANCE_SEEDS_FROM + 3),
    (Bug::SearchUnshared, BALANCE_SEEDS_FROM + 1),
    (Bug::NeverSheds, BALANCE_SEEDS_FROM + 32),
    (Bug::TakenBackEarly, BALANCE_SEEDS_FROM + 6),
    (Bug::RetiredAtOnce, FLEET_SEEDS_FROM + 16),
    (Bug::RetiredDuringAbsence, FLEET_SEEDS_FROM + 31),
    (Bug::NeverRetired, FLEET_SEEDS_FROM + 4),
    (Bug::LeaderUnwatched, 26),
    (Bug::LeaderNeverStepsDown, 0),
    (Bug::DutyStateUncopied, 26),
    (Bug::DutyStateUnfetched, 0),
    (Bug::DutyStateUnsaved, 0),
    (Bug::RivalStateDropped, 0),
    (Bug::FutureTurnAwaited, 55),
    (Bug::WrongClockLeads, 0),
    (Bug::HungTurnAwaited, 299),
    (Bug::ListingTrusted, ARCHIVE_SEEDS_FROM + 2),
    (Bug::LateBatchOffloaded, ARCHIVE_SEEDS_FROM + 3),
    (Bug::OnlyOriginUploads, ARCHIVE_SEEDS_FROM + 2),
    (Bug::RegisterSkipped, ARCHIVE_SEEDS_FROM + 2),
    (Bug::ArchiveExpiredEarly, ARCHIVE_SEEDS_FROM + 2),
    (Bug::ArchiveExpiredByOneClock, ARCHIVE_SEEDS_FROM + 7),
    (Bug::ErasurePassFinal, ARCHIVE_SEEDS_FROM + 4),
    (Bug::MovedPartKept, 0),
    (Bug::OldestAskedFirst, PAGE_SEEDS_FROM + 12),
    (Bug::RefusedConfirmed, FORWARDER_SEEDS_FROM),
    (Bug::SettledWithOneCopy, FORWARDER_SEEDS_FROM),
    (Bug::ResendSkipped, FORWARDER_SEEDS_FROM),
    (Bug::CloneUnnoticed, FORWARDER_SEEDS_FROM),
    (Bug::StoppedUnmissed, FORWARDER_SEEDS_FROM),
];

#[test]
fn every_planted_bug_is_detected() {
    let drawn = Bug::ALL.into_iter().filter(|bug| story_of(*bug).is_none());
    assert_eq!(Vec::from_iter(drawn), FROM.map(|(bug, _)| bug));
    let caught = FROM.map(|(bug, from)| (bug, catch(bug, from..from + SEEDS_MAX)));
    for (bug, caught) in &caught {
        println!("{bug:?}: {caught:?}");
    }
    let missed: Vec<Bug> = caught.iter().filter(|(_, caught)| caught.is_none()).map(|(bug, _)| *bug).collect();
    assert_eq!(missed, [], "run `logmesh-sim planted` to find the seeds that detect them now");
}

#[test]
fn stories_detect_the_rare_bugs() {
    let told = Bug::ALL.into_iter().filter_map(|bug| Some((bug, story_of(bug)?.catch())));
    let promises = told.map(|(bug, broken)| (bug, broken.and_then(|text| Some(text.split_once(':')?.0.to_owned()))));
    let expected = [
        (Bug::QuarantineForgotten, "sound completeness"),
        (Bug::OffloadsUntold, "sound completeness"),
        (Bug::ExpiryUnannounced, "a healthy mesh gives complete answers"),
        (Bug::UncheckedUploaded, "a clean archive has no erased records"),
        (Bug::RollbackVouched, "sound completeness"),
        (Bug::DamagedCopyConfirmed, "nothing is dropped too early"),
        (Bug::LostStoreUntold, "sound completeness"),
    ];
    assert_eq!(Vec::from_iter(promises), expected.map(|(bug, promise)| (bug, Some(promise.to_owned()))));
}

#[test]
fn no_node_can_be_built_with_planted_bugs() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the workspace is above");
    let parts = fs::read_dir(root.join("node")).expect("the node has a directory").flatten().map(|entry| entry.path());
    for part in parts.filter(|part| part.join("Cargo.toml").exists()).chain([root.to_owned(), root.join("node")]) {
        let manifest = fs::read_to_string(part.join("Cargo.toml")).expect("each crate has a manifest");
        assert!(!manifest.contains("planted"), "{part:?} enables planted bugs");
    }
    let sim = fs::read_to_string(root.join("sim/Cargo.toml")).expect("the simulator has a manifest");
    assert!(
        !sim.contains("default ="),
        "the tests of the whole workspace are built with the simulator's default features"
    );
}

/// Maximum number of seeds per bug.
const SEEDS_MAX: u64 = 100;
