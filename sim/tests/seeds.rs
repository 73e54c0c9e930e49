//! Runs random simulations and checks that they violate no guarantee and are deterministic.

use logmesh_sim::spec::Fault;
use logmesh_sim::{swarm, trial};

#[test]
#[ignore = "takes minutes: make soak-random"]
fn two_hundred_random_simulations_keep_all_promises() {
    let (mut claims, mut reads, mut expiries) = ((0, 0), (0, 0), 0);
    for seed in 0..200 {
        let outcome = trial::run(&swarm::draw(seed), false);
        assert_eq!(outcome.broken, Vec::<String>::new(), "repeat: logmesh-sim fuzz --seeds 1 --from {seed} --log");
        claims = (claims.0 + outcome.claims.0, claims.1 + outcome.claims.1);
        reads = (reads.0 + outcome.reads.stable, reads.1 + outcome.reads.stale);
        expiries += u64::from(outcome.expired > 0);
    }
    // The simulations prove little unless they include incomplete answers, and batches that some queries missed.
    assert!(claims.0 > 500 && claims.1 > 100, "{claims:?}");
    assert!(reads.0 > 10_000 && reads.1 > 100, "{reads:?}");
    assert!(expiries > 10, "segments expire in only {expiries} simulations");
}

#[test]
fn simulations_with_policies_and_retention_classes_keep_all_promises() {
    let mut expiries = 0;
    for seed in (swarm::POLICY_SEEDS_FROM..).take(40) {
        let outcome = trial::run(&swarm::draw(seed), false);
        assert_eq!(outcome.broken, Vec::<String>::new(), "repeat: logmesh-sim fuzz --seeds 1 --from {seed} --log");
        expiries += u64::from(outcome.expired > 0);
    }
    assert!(expiries > 10, "segments expire in only {expiries} simulations");
}

#[test]
fn simulations_of_a_changing_fleet_keep_all_promises() {
    for seed in (swarm::FLEET_SEEDS_FROM..).take(40) {
        let outcome = trial::run(&swarm::draw(seed), false);
        assert_eq!(outcome.broken, Vec::<String>::new(), "repeat: logmesh-sim fuzz --seeds 1 --from {seed} --log");
    }
}

#[test]
fn simulations_with_erasures_keep_all_promises() {
    let mut erased = 0;
    for seed in (swarm::ERASURE_SEEDS_FROM..).take(20) {
        let outcome = trial::run(&swarm::draw(seed), false);
        assert_eq!(outcome.broken, Vec::<String>::new(), "repeat: logmesh-sim fuzz --seeds 1 --from {seed} --log");
        erased += u64::from(outcome.erased > 0);
    }
    assert!(erased >= 4, "records are erased in only {erased} simulations");
}

#[test]
fn simulations_in_which_cancellation_periods_end_keep_all_promises() {
    let mut erased = 0;
    for seed in swarm::REQUEST_SEEDS.take(12) {
        let outcome = trial::run(&swarm::draw(seed), false);
        assert_eq!(outcome.broken, Vec::<String>::new(), "repeat: logmesh-sim fuzz --seeds 1 --from {seed} --log");
        erased += u64::from(outcome.erased > 0);
    }
    assert!(erased >= 4, "records are erased in only {erased} simulations");
}

#[test]
fn simulations_with_short_lived_hosts_keep_all_promises() {
    for seed in (swarm::SHORT_LIVED_SEEDS_FROM..).take(40) {
        let outcome = trial::run(&swarm::draw(seed), false);
        assert_eq!(outcome.broken, Vec::<String>::new(), "repeat: logmesh-sim fuzz --seeds 1 --from {seed} --log");
    }
}

#[test]
fn simulations_in_which_the_level_rises_keep_all_promises() {
    let rises = |plan: &swarm::Plan| plan.spec.config.rise_after.as_secs() < 60;
    for plan in swarm::LEVEL_SEEDS.map(swarm::draw).filter(rises).take(20) {
        let (outcome, seed) = (trial::run(&plan, false), plan.spec.seed);
        assert_eq!(outcome.broken, Vec::<String>::new(), "repeat: logmesh-sim fuzz --seeds 1 --from {seed} --log");
    }
}

#[test]
fn simulations_with_an_archive_keep_all_promises() {
    let mut offloads = 0;
    for seed in (swarm::ARCHIVE_SEEDS_FROM..).take(20) {
        let outcome = trial::run(&swarm::draw(seed), false);
        assert_eq!(outcome.broken, Vec::<String>::new(), "repeat: logmesh-sim fuzz --seeds 1 --from {seed} --log");
        offloads += u32::from(outcome.offloaded > 0);
    }
    assert!(offloads >= 5, "segments are offloaded in only {offloads} simulations");
}

#[test]
fn usual_simulations_keep_all_promises() {
    let (mut rollbacks, mut periods) = (0, 0);
    for seed in (swarm::USUAL_SEEDS_FROM + 1_000..).take(20) {
        let plan = swarm::draw(seed);
        let outcome = trial::run(&plan, false);
        assert_eq!(outcome.broken, Vec::<String>::new(), "repeat: logmesh-sim fuzz --seeds 1 --from {seed} --log");
        rollbacks += u32::from(plan.spec.timeline.iter().any(|(_, fault)| matches!(fault, Fault::SwapImage { .. })));
        periods += u32::from(plan.spec.config.cancel_period < plan.healed_at && outcome.erased > 0);
    }
    assert!(rollbacks >= 5 && periods >= 1, "{rollbacks} have rollbacks, and {periods} erase after a period");
}

#[test]
fn seeds_that_found_a_bug_keep_all_promises() {
    for (seed, bug) in FIXED {
        assert_eq!(trial::run(&swarm::draw(*seed), false).broken, Vec::<String>::new(), "{seed}: {bug}");
    }
}

/// The trace of a simulation is a hash of all its events. It is equal on all platforms and in all builds. A change of
/// the protocol or of the random simulations changes the traces. The failing test then prints the new values.
#[test]
fn equal_seeds_give_equal_traces_everywhere() {
    let traces: Vec<(u64, u64)> =
        TRACES.iter().map(|(seed, _)| (*seed, trial::run(&swarm::draw(*seed), false).trace)).collect();
    assert_eq!(traces, TRACES, "{traces:#x?}");
    let again = trial::run(&swarm::draw(TRACES[0].0), true).trace;
    assert_eq!(again, TRACES[0].1, "logging does not change the trace");
}

/// Seeds and the hashes of all events in their simulations.
const TRACES: &[(u64, u64)] = &[
    (1, 0x72f1_8c62_3915_6535),
    (2, 0x9247_5c4d_602b_127a),
    (3, 0xf0b9_8d64_5693_72c1),
    (5, 0xeb37_7cd4_f30c_1755),
    (8, 0x4240_afd1_962a_4779),
    (13, 0x9faa_c8e5_5036_eac3),
    (21, 0x0c52_fba3_cdf9_748f),
    (34, 0x68c9_1351_da64_6386),
];

/// Seeds that found a bug, with its description.
const FIXED: &[(u64, &str)] = &[
    (9, "a node announced a lower head after it quarantined a batch, which hid the batches above"),
    (241, "an answer relied on heads from before a member was forgotten, although copies were lost with that member"),
    (265, "an answer marked complete lacked a batch that was quarantined between survey and scan"),
    (1249, "after its clock was set back and its disk was lost, a node answered for journals that it no longer had"),
    (424_351, "an answer relied on heads although cleanly stopped holders were missing, too"),
    (92_002_340, "simulator: it expected segments that expired between survey and scan"),
    (95_001_815, "after a restart, a node combined old heads of a peer with a newer time"),
    (
        97_002_414,
        "a leaving node dropped a segment because of a confirmation from a node that had since dropped it, too",
    ),
    (98_001_646, "a node dropped a surplus copy although a holder had just reported that its own was damaged"),
    (98_007_158, "simulator: it expected a query to a forgotten node that only a stopped node knew"),
    (99_007_730, "after its disk was lost, a node claimed that its earlier batches were fully replicated"),
    (110_005_360, "after a clock was set back, sequence numbers of an expired segment were used again"),
    (110_006_808, "a new node forgot at its restart that its peers had contradicted its clock"),
    (110_007_368, "an answer claimed to include all earlier batches of a node that could not read some of them"),
    (120_005_274, "a forgotten node that returned dropped its own segments before its new member row was durable"),
    (120_007_174, "a node that had left did not look for intact copies on other nodes that had left"),
    (120_008_434, "a node considered a segment with one damaged batch fully replicated, and no longer announced it"),
    (
        140_003_462,
        "a new node remembered the wrong time of its first start after its clock was corrected, and expired data early",
    ),
    (150_002_711, "segments from the future expired as soon as a clock that had been behind was corrected"),
    (150_004_872, "the same, on nodes whose clocks had all been behind"),
    (
        170_005_893,
        "a new node whose clock was ahead took the heads of an absent node for expired, and claimed that nothing was missing",
    ),
    (170_006_144, "a new node missed a short correction of its wrong clock, and forgot a deletion"),
    (777_000_243, "a node that had left and joined again answered for earlier segments that it had dropped"),
    (777_000_700, "the same, after a clean stop"),
    (777_001_331, "an old announcement was taken for a current one when only heartbeats arrived"),
    (131_000_129, "a new node whose clock was wrong believed it once the peers that had contradicted it were away"),
    (330_049_866, "a node counted a copy that a peer had dropped before it became a holder of the segment"),
    (
        330_062_390,
        "a node lost its disk while its clock was behind, and later answered for journals that it no longer had",
    ),
    (330_096_706, "when a peer restarted, its last heads were replaced by older ones"),
    (330_067_438, "simulator: it did not know which batches a node had on disk when an acknowledgement crashed it"),
    (330_027_933, "simulator: it expected a node to accept records that a wrong clock had dated a year back"),
    (330_059_823, "simulator: it expected the cancellation of an expired deletion to reach all nodes"),
    (340_008_709, "simulator: it expected a batch whose last holder was forgotten before the query began"),
    (330_089_932, "simulator: it expected a node to leave although its clock was in doubt"),
    (350_012_434, "a node stopped cleanly because of a confirmation from a disk that had been lost since"),
    (1_000_000_000_243, "simulator: it expected a new node to accept records that were too old by its fast clock"),
    (350_093_398, "a new node with a fast clock forgot deletions that its peers had just told it"),
    (4_000_010_001_399, "short downtimes confirmed the fast clock of a new node, which then forgot a deletion"),
    (4_000_010_002_624, "simulator: it took two changes of placement in a row for one unannounced head"),
    (4_000_010_000_345, "a new node that had met no other deleted records by its fast clock in its first minutes"),
    (4_000_010_005_208, "simulator: it expected a leaving node to know of damage before the news had arrived"),
    (2_000_000_000_031, "an answer relied on heads from before a stopped member departed with its copies"),
    (4_000_001_000_025, "simulator: it did not count expiring segments when it checked that holders share a search"),
    (4_000_001_000_070, "an answer relied on heads from a time when fewer members had a weight than there are copies"),
    (4_000_010_007_446, "a node only answered a peer whose deletions differed in an expired row, and never asked back"),
    (4_000_010_001_103, "simulator: it expected a complete answer in the instant in which a node saved its new row"),
    (4_000_010_006_077, "simulator: it expected a host to leave with records whose notice was over only elsewhere"),
    (4_000_010_002_435, "simulator: the same, with records that the host kept because its clock was in doubt"),
    (4_000_010_003_472, "simulator: it expected a node with a clock in doubt to know that batches had expired"),
    (4_001_191_299_127, "a node lost a deletion in a crash, and scanned for a peer that had not noticed the restart"),
    (4_001_209_492_496, "a node that rested after a hung turn did not lead although no other candidate was left"),
    (4_001_006_120_485, "simulator: it expected an heir not to wait for the faster clock of the last leader"),
    (5_000_201_224_041, "simulator: it took a damaged object that no query needed for a missing one"),
    (5_000_226_203_703, "nodes whose notice periods ended later missed the objects that had expired"),
    (
        5_100_000_000_076,
        "simulator: it overlooked the term of the archive when it compared the retentions of two hosts",
    ),
    (5_100_000_000_269, "a node that rested after a hung turn got no states, and took over with an old one"),
    (5_100_000_000_340, "a node that had been away called an answer complete without hours that others had offloaded"),
    (5_100_000_001_610, "simulator: it did not record that the tenant used a class, so erasures were forgotten early"),
    (5_100_000_005_171, "expired objects counted as lost after their class was changed again"),
    (5_100_000_003_328, "a fifth rival displaced the only copy of a duty's state"),
    (
        5_100_000_003_706,
        "a restarted node scanned after it had compared its deletions with a peer that lacked one, too",
    ),
    (5_100_000_004_177, "simulator: it expected a resting node to lead in a partition that gossip did not show"),
    (5_100_000_010_450, "simulator: it let a host that had never joined erase the archive of the mesh"),
    (5_200_000_000_029, "simulator: it expected late records of a fast clock to stay for a whole retention"),
    (5_200_000_003_181, "an answer relied on heads that a node had withdrawn after it had given up other members"),
    (5_200_000_004_053, "simulator: it expected a damaged object to be replaced although its batches had expired"),
    (5_200_000_010_942, "a new node left with the only copy of records that had expired only by its fast clock"),
    (5_200_000_013_895, "simulator: it expected a new node with an unconfirmed clock to forget expired heads"),
    (5_200_000_014_293, "a segment was not offloaded, because its hour had left the register before its term grew"),
    (5_200_000_015_392, "simulator: a short pause ended a longer one, whose delayed timers still waited"),
    (5_200_000_016_863, "simulator: it expected a node with a clock in doubt to move expired batches"),
    (
        5_200_000_044_038,
        "a restarted node scanned with old deletions, because a peer that was not up counted as compared",
    ),
    (5_200_000_058_933, "simulator: it expected a host to hand over what the others had evicted"),
    (5_200_000_097_915, "the correction of a new node's slow clock used up the retention of a misdated segment"),
    (
        5_200_000_122_393,
        "a stopped node was retired although it had the last copy of a batch that was damaged elsewhere",
    ),
    (5_200_000_149_898, "a node left although the only holder of an offloaded hour had told it of damage"),
    (5_200_000_159_439, "simulator: it expected a lone new node to keep its records for longer than the retention"),
    (5_200_000_163_090, "simulator: it counted a start as known if only a host that had left knew of it"),
    (5_200_000_170_633, "simulator: it took the row from before the loss of a disk for the new one"),
    (5_200_000_223_035, "a restarted node scanned without a deletion that had not reached its disk"),
    (5_200_000_330_731, "a stopping node saved a register without an hour that only the archive had"),
    (5_200_000_040_929, "simulator: it expected complete answers although a damaged object had expired batches"),
    (5_200_000_049_078, "simulator: it took a state that a second leader merged one turn later for lost"),
    (5_200_000_064_320, "simulator: it measured a new node's wait for its clock by the age of the batches"),
    (5_200_000_065_423, "copies that no holder takes hid a short disk"),
    (5_200_000_133_150, "simulator: it overlooked that batches had expired on a holder"),
    (5_200_000_155_825, "an operator confirmed the wrong clock of a new node, which the command did not show"),
    (5_200_000_186_850, "a remembered head outlived its segment after a shorter retention"),
    (5_200_000_301_033, "a new node left without records after all clocks had jumped together"),
    (5_200_000_305_711, "simulator: it expected an erasure to cover uploads of a forgotten node"),
    (5_200_000_328_107, "simulator: it queried before the row of a node that had left had spread"),
    (5_200_000_331_282, "simulator: it did not wait for a far candidate for a duty"),
    (5_200_000_339_560, "an origin that doubted its clock pushed evicted windows forever"),
    (5_200_000_373_231, "the only intact copy of a damaged batch was on a host of weight 0"),
    (5_200_000_407_742, "an entry of the register with a future date outlasted its objects"),
    (5_200_000_415_705, "simulator: it expected copies that hosts had exchanged after an unheard start"),
    (5_200_000_421_574, "batches were missing in the ledger of a segment that a wrong clock had expired"),
    (5_200_000_446_278, "simulator: it expected a new host to leave without records that it may not delete yet"),
    (5_200_000_447_211, "simulator: it measured the traffic of an idle mesh while hosts offloaded"),
    (5_200_000_440_793, "an origin announced a table with a lost disk, but not the heads that had lost a copy"),
    (5_200_000_489_697, "two nodes stayed reconciled although a deletion had not crossed an unnoticed partition"),
    (5_200_000_492_943, "a node without the register relied on heads that left out offloaded segments"),
    (5_200_000_520_892, "simulator: it noticed late that hosts shed segments, and so expected a longer notice"),
    (5_200_000_631_886, "a leaving node relied on a copy that a peer had dropped while it was no holder"),
    (5_200_000_652_517, "a member never reconciled its deletions with a node that had left, and did not scan for it"),
    (5_200_000_802_010, "simulator: it overlooked a head that was announced between two checks"),
    (5_200_000_810_737, "simulator: it expected two nodes without disks to know what one fetched after they parted"),
    (5_200_000_856_946, "simulator: it expected a node to leave whose damaged batch had been evicted everywhere else"),
    (5_200_000_863_105, "simulator: it counted the messages of the last work as idle traffic"),
    (5_200_000_873_197, "simulator: it counted the messages of the last handover as idle traffic"),
    (5_200_000_875_349, "simulator: it expected a new node with an unproven clock to abandon an expired segment"),
    (5_200_000_936_902, "a node whose clock was behind vouched for a start on its lost disk"),
    (10_000_000_000_865, "a rolled-back origin answered alone for late batches of an offloaded hour"),
    (10_000_000_011_330, "simulator: it overlooked a rollback whose copy had been repaired during the query"),
    (10_000_000_011_488, "an origin was rolled back between the survey and its scan"),
    (10_000_000_012_965, "simulator: it took a row that the other disk of a host had saved for an unsaved one"),
    (10_000_000_031_730, "two nodes that had left stayed reconciled, although one lacked a later deletion"),
    (10_000_000_101_177, "the last member finished no erasure while nodes that had left were running"),
    (10_000_000_101_355, "simulator: it counted a start as known although its only witness was rolled back"),
    (10_000_000_103_289, "simulator: it expected heads to cover a copy that a rollback had taken"),
    (10_000_000_305_282, "simulator: it took a rollback for a lost disk, although the host had never started empty"),
    (10_000_000_308_302, "a late confirmation from before a rollback counted for the new run of its sender"),
    (10_001_000_005_546, "simulator: it took the row of a clean stop for that of a later start from an old disk"),
    (10_000_000_309_422, "simulator: it expected an erasure to wait for a host that had just been rolled back"),
    (
        10_000_000_309_512,
        "an answer was complete without a batch that a rolled-back origin lacked and no holder could read",
    ),
    (10_000_000_325_566, "simulator: an erasure took a step for each of more than a hundred objects"),
    (10_000_000_501_431, "simulator: it expected a lost batch that an old disk had brought back to a stopped host"),
    (
        10_001_000_009_205,
        "simulator: it applied a returning host's erasure to records that had arrived just as it ended",
    ),
    (10_003_000_004_292, "expired windows that a peer still kept filled each repair round, and hid an older one"),
    (10_003_000_006_737, "nodes sent all deletions every two seconds while their tables differed in expired rows"),
    (10_003_000_009_551, "a rolled-back node answered before it had compared its policies with a live peer"),
    (10_003_000_011_684, "simulator: it counted a handover that began and ended within one period as idle traffic"),
    (10_003_000_012_127, "simulator: it expected an old disk to know of an older release's stop once that was retired"),
    (10_003_000_017_387, "a segment without a second copy stayed finished when a member without a place returned"),
    (10_005_400_010_266, "answers left out the intact copies of a batch that its origin had given up"),
    (10_005_400_026_820, "simulator: it asked before a changed row had reached a node that had left and still ran"),
    (10_000_000_001_099, "a head ended at a batch that an operator had given up"),
    (10_000_000_000_711_272, "a batch that was damaged on its only holder blocked all later receipts"),
    (10_000_000_008_110_453, "discarding refused records also gave up the recalled ones of their batch"),
    (10_000_000_011_003_010, "a forwarder stayed forgotten on a member after clocks had jumped by months"),
    (10_000_000_013_001_825, "simulator: it allowed no repetition if the abandoned request was stored last"),
    (10_000_000_013_004_715, "a batch counted as copied because all members were leaving, and it had no holder"),
    (10_000_000_013_008_957, "a batch that was damaged while its holders changed blocked all later receipts"),
    (10_000_000_014_007_037, "simulator: it expected members to know a run whose only trace was a lost store"),
];
