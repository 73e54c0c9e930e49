//! Bugs that the simulator plants in the state machine, to prove that its checks detect them. They exist only with the
//! feature `planted`, which no node enables. Without it, each hook is the constant `false`.

use std::cell::Cell;

/// A bug that can be planted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// Acknowledges an append before the store has reported it durable.
    AcknowledgedBeforeDurable,
    /// Confirms batches from a peer while they are still being stored.
    HeldBeforeDurable,
    /// Never sends a batch again, although no confirmation arrived.
    NeverSentAgain,
    /// Omits the last number of a long interval from the difference of two sets.
    OffByOne,
    /// Plans a query as if the first holder of a segment had all its batches.
    WrongSource,
    /// Lets two nodes scan the same batch for one query.
    AssignedTwice,
    /// Does not announce heads.
    HeadsUntold,
    /// Continues a segment after a batch that could not be stored, which leaves a gap.
    HoleInPart,
    /// Applies a confirmation to batches that were written after it.
    RootCachedTooLong,
    /// Never hands over the batches of a stand-in.
    StandInKeeps,
    /// Drops surplus copies although not all holders are up.
    DroppedTooEarly,
    /// Ignores a member forever after it was down once.
    ViewIgnored,
    /// Considers a node stopped although it has restarted after its clean stop.
    CleanForEver,
    /// Forgets at a restart which batches were quarantined.
    QuarantineForgotten,
    /// Expires segments an hour early.
    ExpiredEarly,
    /// Expires segments by the wall clock alone.
    ExpiredByOneClock,
    /// Computes the digest of a window from its first segment only.
    DigestOfTheFirst,
    /// Leaves members that are down out of the placement.
    MovedByLiveness,
    /// Refuses writes on a node that has no live peers.
    RefusesAlone,
    /// Never runs the scrub.
    NeverScrubbed,
    /// Restores a cancelled deletion when a peer sends the old row.
    CancellationUndone,
    /// A value from a node that missed its removal replaces the tombstone.
    RemovalUndone,
    /// The shorter retention of a class applies without a notice period.
    NoticeSkipped,
    /// Sends messages at the newest level, even to peers that do not know it.
    NewestVersionAlways,
    /// Treats an unreadable segment as empty, so the segment can be dropped.
    UnreadableTakenForEmpty,
    /// Treats a value as durable although persisting it failed.
    FailedPersistIgnored,
    /// Sends member rows to peers before they are durable.
    ToldBeforePersisted,
    /// Stores batches of a segment that the disk is still deleting.
    DropUnguarded,
    /// Does not check after a scan which batches were quarantined during it.
    ScanUnchecked,
    /// Evicts for all nodes although only one exceeds the budget, with copies for others.
    EvictedByOne,
    /// Counts copies against a budget as soon as a change of the placement has moved them.
    MoveUnannounced,
    /// Calls answers complete without a node that was given up.
    GivenUpIgnored,
    /// Forgets at a restart how long members have been away.
    AbsenceForgotten,
    /// Keeps members that have stopped cleanly forever.
    StoppedStay,
    /// Lets a node that has just returned scan before it knows the deletions that it has missed.
    MissedDeletionServed,
    /// Takes the confirmation of a class for that of its later changes, too.
    ConfirmationReused,
    /// Does not check batches for erased records when they arrive after the erasure.
    ErasedOnlyOnce,
    /// Treats records as erased although the store could not remove them.
    FailedErasureIgnored,
    /// Erases the records of deletions that can still be cancelled.
    CancellableErased,
    /// Announces an erasure while files still have the bytes of its records.
    PurgeSkipped,
    /// Ends the cancellation period of a delete request by the wall clock.
    PeriodByWallClock,
    /// Erases a deletion without asking whether most nodes know of a cancellation.
    ErasedByMinority,
    /// Forgets an erasure while a node that is away has its records.
    ForgottenUnfinished,
    /// Forgets a deletion after `mesh.retention`, although its tenant has a longer class.
    TenantClassIgnored,
    /// Keeps a deletion as long as the class of any other tenant.
    OtherClassesCounted,
    /// Lets a node of weight 0 leave as soon as one other node has its records.
    LeftTooEarly,
    /// Keeps a node of weight 0 in the mesh when it is stopped.
    ShortLivedStay,
    /// Never gives up a node of weight 0 that was killed.
    KilledShortLivedStay,
    /// Considers only the first of the hours that a stopped node could not hand over.
    UnsentHoursUntold,
    /// Answers for its own segments although it has released them.
    ReleasedVouches,
    /// Never drops its own segments after their release.
    OriginKeeps,
    /// Ignores how many segments a holder scans already.
    SearchUnshared,
    /// Keeps its share although it is short of space and others have room.
    NeverSheds,
    /// Takes shed segments back without room for them.
    TakenBackEarly,
    /// Calls answers complete without a stopped node as soon as it departs, although a disk was lost since its stop.
    RetiredAtOnce,
    /// Retires a stopped node while a member is away that may have lost its disk.
    RetiredDuringAbsence,
    /// Keeps stopped nodes in reserve forever.
    NeverRetired,
    /// Relies on the leader of a duty for as long as gossip finds it live.
    LeaderUnwatched,
    /// Keeps leading a duty although a node ahead leads it, too.
    LeaderNeverStepsDown,
    /// Does not copy the state of a duty after a turn.
    DutyStateUncopied,
    /// Leads a duty without asking other nodes for its state.
    DutyStateUnfetched,
    /// Forgets the states of duties at a restart.
    DutyStateUnsaved,
    /// Keeps only one of the states that have grown apart.
    RivalStateDropped,
    /// Waits for the due time after the last turn, however far ahead the clock of that turn was.
    FutureTurnAwaited,
    /// Lets a node lead duties although its clock contradicts all others.
    WrongClockLeads,
    /// Never ends a turn that hangs.
    HungTurnAwaited,
    /// Offloads a segment that the archive lists, without reading it back.
    ListingTrusted,
    /// Offloads a segment that has grown since it was read back.
    LateBatchOffloaded,
    /// Leaves all uploads to the origin.
    OnlyOriginUploads,
    /// Offloads without an entry in the register.
    RegisterSkipped,
    /// Does not tell the coordinator of a query which hours are in the archive.
    OffloadsUntold,
    /// Deletes expired objects without telling the nodes whose notice periods end later.
    ExpiryUnannounced,
    /// Deletes objects when their time on the nodes is over.
    ArchiveExpiredEarly,
    /// Deletes objects by the wall clock of one node.
    ArchiveExpiredByOneClock,
    /// Uploads batches that were not checked for erased records.
    UncheckedUploaded,
    /// Calls the archive clean before all nodes have confirmed an erasure.
    ErasurePassFinal,
    /// Leaves the earlier journals to a restarted origin, without comparing them.
    RollbackVouched,
    /// Lets a peer drop its copy without reading the own one.
    DamagedCopyConfirmed,
    /// Accepts the finished parts of a moved scan together with the result of that scan.
    MovedPartKept,
    /// Asks each holder to confirm one page of segments per tick, always beginning with the oldest.
    OldestAskedFirst,
    /// A forwarder takes refused records for confirmed.
    RefusedConfirmed,
    /// Settles a receipt before a second member has its batches.
    SettledWithOneCopy,
    /// A forwarder keeps its confirmations after a restore.
    ResendSkipped,
    /// Takes the copies of a forwarder for one host.
    CloneUnnoticed,
    /// Awaits nothing from a forwarder that has stopped cleanly.
    StoppedUnmissed,
    /// Does not report that the store was lost.
    LostStoreUntold,
}

impl Bug {
    /// All bugs.
    pub const ALL: [Bug; 86] = [
        Bug::AcknowledgedBeforeDurable,
        Bug::HeldBeforeDurable,
        Bug::NeverSentAgain,
        Bug::OffByOne,
        Bug::WrongSource,
        Bug::AssignedTwice,
        Bug::HeadsUntold,
        Bug::HoleInPart,
        Bug::RootCachedTooLong,
        Bug::StandInKeeps,
        Bug::DroppedTooEarly,
        Bug::ViewIgnored,
        Bug::CleanForEver,
        Bug::QuarantineForgotten,
        Bug::ExpiredEarly,
        Bug::ExpiredByOneClock,
        Bug::DigestOfTheFirst,
        Bug::MovedByLiveness,
        Bug::RefusesAlone,
        Bug::NeverScrubbed,
        Bug::CancellationUndone,
        Bug::RemovalUndone,
        Bug::NoticeSkipped,
        Bug::NewestVersionAlways,
        Bug::UnreadableTakenForEmpty,
        Bug::FailedPersistIgnored,
        Bug::ToldBeforePersisted,
        Bug::DropUnguarded,
        Bug::ScanUnchecked,
        Bug::EvictedByOne,
        Bug::MoveUnannounced,
        Bug::GivenUpIgnored,
        Bug::AbsenceForgotten,
        Bug::StoppedStay,
        Bug::MissedDeletionServed,
        Bug::ConfirmationReused,
        Bug::ErasedOnlyOnce,
        Bug::FailedErasureIgnored,
        Bug::CancellableErased,
        Bug::PurgeSkipped,
        Bug::PeriodByWallClock,
        Bug::ErasedByMinority,
        Bug::ForgottenUnfinished,
        Bug::TenantClassIgnored,
        Bug::OtherClassesCounted,
        Bug::LeftTooEarly,
        Bug::ShortLivedStay,
        Bug::KilledShortLivedStay,
        Bug::UnsentHoursUntold,
        Bug::ReleasedVouches,
        Bug::OriginKeeps,
        Bug::SearchUnshared,
        Bug::NeverSheds,
        Bug::TakenBackEarly,
        Bug::RetiredAtOnce,
        Bug::RetiredDuringAbsence,
        Bug::NeverRetired,
        Bug::LeaderUnwatched,
        Bug::LeaderNeverStepsDown,
        Bug::DutyStateUncopied,
        Bug::DutyStateUnfetched,
        Bug::DutyStateUnsaved,
        Bug::RivalStateDropped,
        Bug::FutureTurnAwaited,
        Bug::WrongClockLeads,
        Bug::HungTurnAwaited,
        Bug::ListingTrusted,
        Bug::LateBatchOffloaded,
        Bug::OnlyOriginUploads,
        Bug::RegisterSkipped,
        Bug::OffloadsUntold,
        Bug::ExpiryUnannounced,
        Bug::ArchiveExpiredEarly,
        Bug::ArchiveExpiredByOneClock,
        Bug::UncheckedUploaded,
        Bug::ErasurePassFinal,
        Bug::RollbackVouched,
        Bug::DamagedCopyConfirmed,
        Bug::MovedPartKept,
        Bug::OldestAskedFirst,
        Bug::RefusedConfirmed,
        Bug::SettledWithOneCopy,
        Bug::ResendSkipped,
        Bug::CloneUnnoticed,
        Bug::StoppedUnmissed,
        Bug::LostStoreUntold,
    ];
}

/// Plants `bug` in all state machines that the current thread runs from now on. `None` removes the planted bug.
pub fn plant(bug: Option<Bug>) {
    PLANTED.set(bug);
    logmesh_base::OFF_BY_ONE.set(bug == Some(Bug::OffByOne));
}

/// Returns whether this bug is planted.
pub(crate) fn is_planted(bug: Bug) -> bool {
    PLANTED.get() == Some(bug)
}

thread_local! {
    static PLANTED: Cell<Option<Bug>> = const { Cell::new(None) };
}
