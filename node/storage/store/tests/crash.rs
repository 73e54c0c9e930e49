//! Kills a process while it changes a store, and checks that everything it acknowledged survives.

#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io::{BufRead, BufReader, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use bytes::Bytes;
use logmesh_base::id::{BatchId, Boot, JournalId, NodeId};
use logmesh_base::record::{ChunkWriter, Labels};
use logmesh_base::segment::{ExtentId, SegmentId, Window};
use logmesh_base::seq_set::SeqSet;
use logmesh_base::time::{TimeRange, Timestamp};
use logmesh_store::damage::{Target, flip, plant};
use logmesh_store::object::Object;
use logmesh_store::{Append, Commit, Frames, ScanRequest, Settings, Store, Verified};

/// Number of acknowledgements before each kill. Chosen so that kills hit the first commits, the first seals and later
/// writes.
const ROUNDS: [usize; 10] = [1, 2, 250, 5, 60, 350, 100, 17, 130, 600];

/// Number of changes before each kill. Each segment gets five changes in turn, so this number determines which kind of
/// change is interrupted: after 5 or 10 an adoption, after 2 or 7 a quarantine, after 3 or 8 a drop, and after 4 a
/// commit.
const CHANGE_ROUNDS: [usize; 16] = [5, 10, 5, 4, 2, 7, 10, 8, 2, 5, 8, 2, 3, 7, 10, 3];

#[test]
fn acknowledged_batches_survive_a_kill() {
    let directory = tempfile::tempdir().unwrap();
    let mut acknowledged = BTreeMap::<u32, BTreeMap<u32, BatchId>>::new();
    let mut sealed = 0;
    for (round, acknowledgements) in (0u32..).zip(ROUNDS) {
        let child = Child { directory: directory.path(), work: "write", round };
        for (part, seq, id) in child.run_and_kill(acknowledgements, parse_stored) {
            acknowledged.entry(part).or_default().insert(seq, id);
        }
        sealed += check(directory.path(), round, &acknowledged);
    }
    assert!(sealed > 10, "no extent was sealed before a kill");
    let (_, recovered) = Store::open(&directory.path().join("store"), settings(0)).unwrap();
    let is_coalesced = |extents: &[Range<u32>]| extents.len() > 1 && extents[0].len() > 12;
    assert!(recovered.segments.iter().any(|found| is_coalesced(&found.extents)), "no extents were coalesced");
}

#[test]
fn changes_are_atomic_when_the_process_is_killed() {
    let directory = tempfile::tempdir().unwrap();
    seal_extents(directory.path());
    let mut reported = BTreeMap::<u32, usize>::new();
    let mut interrupted = 0;
    for (round, changes) in (0u32..).zip(CHANGE_ROUNDS) {
        let child = Child { directory: directory.path(), work: "change", round };
        reported.extend(child.run_and_kill(changes, parse_change));
        let (store, recovered) = Store::open(&directory.path().join("store"), settings(round)).unwrap();
        assert!(!recovered.has_lost_data);
        for part in 0..parts(round).end {
            let last = reported.get(&part).copied().unwrap_or(0);
            let (found, states) = (State::read(&store, part), State::all(part));
            let possible = &states[last..states.len().min(last + 2)];
            assert!(
                possible.contains(&found),
                "round {round}, segment {part}: found {found:?}, expected one of {possible:?}"
            );
            interrupted += usize::from(found != states[last]);
        }
    }
    assert!(interrupted > 0, "no kill came between a write and its report");
}

#[test]
fn a_conversion_loses_nothing_when_the_process_is_killed() {
    let frozen: [&[u8]; 2] = [include_bytes!("../src/tests/format-2.bin"), include_bytes!("../src/tests/format-5.bin")];
    let mut interrupted = 0;
    for round in 0..8 {
        let directory = tempfile::tempdir().unwrap();
        let open = || Store::open(&directory.path().join("store"), settings(round)).unwrap();
        let object = Object::decode(Bytes::from_static(frozen[round as usize / 4])).unwrap();
        let (store, old) = (open().0, Vec::from_iter(object.extents().map(Result::unwrap)));
        old.iter().for_each(|extent| plant(&store, extent).unwrap());
        drop(store);
        let child = Child { directory: directory.path(), work: "convert", round };
        child.run_and_kill(1 + round as usize / 2 % 2, |line| (line == "converting.").then_some(()));
        let (store, recovered) = open();
        let copy =
            |id: &ExtentId| store.extents_for_object(&id.segment, &id.seqs(), u64::MAX).unwrap().extents.remove(0);
        interrupted += usize::from(old.iter().any(|extent| copy(&extent.id) == *extent));
        while store.convert().unwrap().is_some() {}
        assert_eq!((recovered.has_lost_data, store.stats().unconverted_segments), (false, 0));
        for extent in &old {
            let new = copy(&extent.id);
            assert!(new.bytes != extent.bytes && new.ledger == extent.ledger && new.batches().is_ok(), "round {round}");
        }
    }
    assert!(interrupted > 0, "no kill came before the end of a conversion");
}

/// The batches that the ledger of a segment lists, and the damaged ones among them.
#[derive(Debug, PartialEq)]
struct State {
    held: SeqSet,
    damaged: SeqSet,
}

impl State {
    /// Returns all states that [`change`] can leave a segment in. Each change is atomic, so no other state is possible.
    fn all(part: u32) -> [Self; CHANGES + 1] {
        let state = |held: &[u32], damaged: &[u32]| Self { held: seqs(held), damaged: seqs(damaged) };
        let damaged = damaged_seq(part);
        let sound: Vec<u32> = (0..5).filter(|seq| *seq != damaged).collect();
        [
            state(&HELD_BEFORE_ADOPTION, &[]),
            state(&[0, 1, 2, 3, 4], &[]),
            state(&[0, 1, 2, 3, 4], &[damaged]),
            state(&sound, &[]),
            state(&[], &[]),
            state(&[SEQ_AFTER_DROP], &[]),
        ]
    }

    /// Reads all batches of a segment, and checks their ids and rows.
    fn read(store: &Store, part: u32) -> Self {
        let segment = segment(part);
        let ledger = store.ledger(&segment).unwrap();
        for (seq, entry) in &ledger {
            let canonical = logmesh_base::batch::encode(&segment, *seq, "default", &[chunk(*seq)]);
            assert_eq!(entry.id, BatchId::of(&canonical), "segment {part}, batch {seq}");
        }
        let held: SeqSet = ledger.iter().map(|(seq, _)| *seq).collect();
        let Verified { damaged, unreadable } = store.verify(&segment).unwrap();
        assert!(unreadable.is_empty());
        if damaged.is_empty() {
            assert_eq!(rows(store, segment), held.len() * RECORDS, "segment {part}: each row once");
        }
        Self { held, damaged }
    }
}

fn seqs(seqs: &[u32]) -> SeqSet {
    seqs.iter().copied().collect()
}

/// Returns the batch that the child damages: one in the extent, or the only one in the tail.
fn damaged_seq(part: u32) -> u32 {
    if part.is_multiple_of(2) { 0 } else { 4 }
}

/// Seals one extent for each segment in a separate store, and writes it to a file for the child to adopt.
fn seal_extents(directory: &Path) {
    // Small blocks, so that the first block has only rows of the first batch.
    let settings = Settings { block_bytes: 500, ..settings(1) };
    let (peer, _) = Store::open(&directory.join("peer"), settings).unwrap();
    let parts = 0..parts(CHANGE_ROUNDS.len() as u32).start;
    append(&peer, parts.clone(), &[0, 1, 2, 3]);
    for part in parts {
        let extent = peer.seal(&segment(part), 0..4).unwrap();
        std::fs::write(extent_path(directory, part), peer.extent_bytes(&extent.id).unwrap()).unwrap();
    }
}

fn extent_path(directory: &Path, part: u32) -> PathBuf {
    directory.join(format!("extent-{part}"))
}

/// A process that does `work` on the store in `directory` until it is killed.
struct Child<'a> {
    directory: &'a Path,
    work: &'a str,
    round: u32,
}

impl Child<'_> {
    /// Runs the child until it has printed `count` lines that `parse` accepts, kills it, and returns all such lines.
    fn run_and_kill<T>(&self, count: usize, parse: fn(&str) -> Option<T>) -> Vec<T> {
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "child_process", "--ignored", "--nocapture", "--test-threads=1"])
            .env(DIRECTORY, self.directory)
            .env(WORK, self.work)
            .env(ROUND, self.round.to_string())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let mut read = Vec::new();
        for line in lines.by_ref().map(Result::unwrap) {
            read.extend(parse(&line));
            if read.len() >= count {
                break;
            }
        }
        assert!(read.len() >= count, "the child exited early");
        // Wait until the child writes again, so that the kill interrupts a change.
        let before = self.written_bytes();
        while self.written_bytes() == before && child.try_wait().unwrap().is_none() {}
        child.kill().unwrap();
        child.wait().unwrap();
        // Include the lines that the child printed before it died. The last one may be incomplete.
        let rest = lines.map_while(Result::ok);
        read.extend(rest.filter_map(|line| parse(&line)));
        read
    }

    /// Returns the size of the store's write-ahead logs. In every fourth round, includes the files of extents, so that
    /// the kill can interrupt the write of such a file.
    fn written_bytes(&self) -> u64 {
        let store = self.directory.join("store");
        let (logs, extents) = (store.join("rocksdb"), store.join("staging"));
        let files = logs.read_dir().unwrap().chain(extents.read_dir().unwrap()).map(Result::unwrap);
        let counts = |extension: &OsStr| extension == "log" || (extension == "sst" && self.round.is_multiple_of(4));
        let files = files.filter(|file| file.path().extension().is_some_and(counts));
        // Files can disappear at any time.
        files.filter_map(|file| Some(file.metadata().ok()?.len())).sum()
    }
}

fn parse_stored(line: &str) -> Option<(u32, u32, BatchId)> {
    let mut words = line.strip_prefix("stored ")?.strip_suffix('.')?.split(' ');
    Some((words.next()?.parse().ok()?, words.next()?.parse().ok()?, words.next()?.parse().ok()?))
}

/// Parses a line that reports a change. Returns the number of the segment, and how many of its changes are complete.
fn parse_change(line: &str) -> Option<(u32, usize)> {
    let (part, changes) = line.strip_prefix("changed ")?.strip_suffix('.')?.split_once(' ')?;
    Some((part.parse().ok()?, changes.parse().ok()?))
}

/// Opens the store and checks that it has every acknowledged batch. Returns the number of extents.
fn check(directory: &Path, round: u32, acknowledged: &BTreeMap<u32, BTreeMap<u32, BatchId>>) -> usize {
    let (store, recovered) = Store::open(&directory.join("store"), settings(round)).unwrap();
    let mut extents = 0;
    for (part, batches) in acknowledged {
        let segment = segment(*part);
        let found = recovered.segments.iter().find(|found| found.segment == segment).expect("the segment is there");
        let seqs: SeqSet = batches.keys().copied().collect();
        assert!(found.held.is_superset(&seqs), "round {round}: lost {:?}", seqs.difference(&found.held));
        let Frames { frames, damaged, .. } = store.frames(&segment, &seqs, usize::MAX).unwrap();
        assert!(damaged.is_empty());
        let ids: BTreeMap<u32, BatchId> = frames.iter().map(|frame| (frame.seq, frame.id)).collect();
        assert_eq!(&ids, batches, "round {round}");
        assert_eq!(store.verify(&segment).unwrap(), Verified::default());
        assert_eq!(rows(&store, segment), found.held.len() * RECORDS, "round {round}: each row once");
        extents += found.extents.len();
        // Only a segment without a tail is coalesced and indexed.
        let tail = found.extents.last().map_or(0, |last| last.end)..found.held.end();
        if round > 3 && !tail.is_empty() {
            store.seal(&segment, tail).unwrap();
        }
    }
    extents
}

fn rows(store: &Store, segment: SegmentId) -> u64 {
    let range = TimeRange { start: Timestamp::MIN, end: Timestamp::MAX };
    let request = ScanRequest { segments: &[segment], ..ScanRequest::new("default", range, &[]) };
    let outcome = store.scan(&request, &mut |_| std::ops::ControlFlow::Continue(())).unwrap();
    assert!(outcome.damaged.is_empty());
    outcome.rows_scanned
}

/// The child process. Works on a store until it is killed, and prints what it has completed. Ignored unless a test
/// above starts it.
#[test]
#[ignore = "runs only as the child of the tests above"]
fn child_process() {
    let (Ok(directory), Ok(work), Ok(round)) = (std::env::var(DIRECTORY), std::env::var(WORK), std::env::var(ROUND))
    else {
        return;
    };
    let (directory, round) = (PathBuf::from(directory), round.parse().unwrap());
    let (store, _) = Store::open(&directory.join("store"), settings(round)).unwrap();
    // Begins a new line, because the test harness has already written to the current one.
    say("");
    match &work[..] {
        "write" => write_and_seal(&store, round),
        "change" => {
            append(&store, parts(round), &HELD_BEFORE_ADOPTION);
            parts(round).for_each(|part| change(&store, part, std::fs::read(extent_path(&directory, part)).unwrap()));
        }
        "convert" => {
            say("converting.");
            std::iter::from_fn(|| store.convert().unwrap()).for_each(|_| say("converting."));
        }
        other => panic!("unknown work: {other}"),
    }
}

/// Adopts an extent, damages a batch, quarantines it, drops the segment, and stores a new batch in it. Reports each
/// change.
fn change(store: &Store, part: u32, extent: Vec<u8>) {
    let segment = segment(part);
    let id = ExtentId { segment, from: 0, to: 4 };
    assert_eq!(store.adopt(&id, &extent.into()).unwrap().len(), 4);
    say(&format!("changed {part} 1."));
    let damaged = damaged_seq(part);
    let target = if damaged < id.to { Target::Block(id, 0) } else { Target::Tail(segment, damaged) };
    flip(store, target, 30).unwrap();
    say(&format!("changed {part} 2."));
    assert_eq!(store.quarantine(&segment, &SeqSet::from_range(0..5)).unwrap(), seqs(&[damaged]));
    say(&format!("changed {part} 3."));
    store.begin_drop(&segment);
    store.drop_segment(&segment).unwrap();
    say(&format!("changed {part} 4."));
    append(store, part..part + 1, &[SEQ_AFTER_DROP]);
    say(&format!("changed {part} {CHANGES}."));
}

/// Stores the batches `seqs` of each segment durably.
fn append(store: &Store, parts: Range<u32>, seqs: &[u32]) {
    let batch = |part, seq| Append {
        segment: segment(part),
        seq,
        tenant: "default".to_owned(),
        chunks: vec![chunk(seq)],
        accepted: None,
    };
    let batches = parts.flat_map(|part| seqs.iter().map(move |seq| batch(part, *seq))).collect();
    let (sender, answer) = mpsc::channel();
    store.commit(Commit::Append(batches), Box::new(move |result| sender.send(result).unwrap()));
    assert!(answer.recv().unwrap().unwrap().refused.is_empty());
}

/// Prints a line without buffering, so that the parent receives it before a kill.
fn say(line: &str) {
    let mut out = std::io::stdout().lock();
    writeln!(out, "{line}").unwrap();
    out.flush().unwrap();
}

/// Stores batches, seals them, and merges the files of extents. Later rounds also coalesce and index earlier segments.
fn write_and_seal(store: &Store, round: u32) {
    let seal = |part, range| {
        store.seal(&segment(part), range).unwrap();
        store.tidy().unwrap();
        if round > 6 {
            store.summarize(Duration::ZERO).unwrap();
            store.coalesce().unwrap();
            store.index(Duration::ZERO).unwrap();
        }
    };
    std::thread::scope(|scope| {
        for part in [round * 2, round * 2 + 1] {
            let (sender, to_seal) = mpsc::sync_channel::<Range<u32>>(2);
            scope.spawn(move || write(store, part, &sender));
            scope.spawn(move || to_seal.iter().for_each(|range| seal(part, range)));
        }
    });
}

fn write(store: &Store, part: u32, seal: &mpsc::SyncSender<Range<u32>>) {
    let (sender, answers) = mpsc::channel();
    for seq in 0..60_000 {
        let append = Append {
            segment: segment(part),
            seq,
            tenant: "default".to_owned(),
            chunks: vec![chunk(seq)],
            accepted: None,
        };
        let sender = sender.clone();
        let done = move |result: Result<logmesh_store::Committed, _>| {
            for stored in result.unwrap().stored {
                say(&format!("stored {part} {} {}.", stored.seq, stored.entry.id));
            }
            sender.send(()).unwrap();
        };
        store.commit(Commit::Append(vec![append]), Box::new(done));
        if seq % 4 == 3 {
            answers.iter().take(4).for_each(drop);
        }
        if seq % 12 == 11 {
            seal.send(seq - 11..seq + 1).unwrap();
        }
    }
}

fn chunk(seq: u32) -> Bytes {
    let mut writer = ChunkWriter::new();
    for nth in 0..RECORDS {
        let app = Labels::new([("app".to_owned(), format!("app-{}", nth % 3))]);
        let stream = writer.stream(&app.to_bytes());
        let timestamp = Timestamp::from_nanos(i64::from(seq) * 1_000_000 + nth as i64);
        writer.push(stream, timestamp, &[], &format!("line {nth} of batch {seq}, and some more words"));
    }
    writer.finish().into()
}

/// Returns the segments that the child changes in `round`.
fn parts(round: u32) -> Range<u32> {
    round * PARTS..(round + 1) * PARTS
}

fn segment(part: u32) -> SegmentId {
    let journal = JournalId { node: NodeId::from_bytes([1; 32]), boot: Boot::from_bytes([2; 16]) };
    SegmentId { window: Window(0), journal, part }
}

/// Returns settings with small buffers, which are flushed often. In every second round, even small extents get files of
/// their own.
fn settings(round: u32) -> Settings {
    let extent_file_bytes_min = if round.is_multiple_of(2) { 0 } else { usize::MAX };
    Settings {
        disk_reserve_bytes: 0,
        extent_file_bytes_min,
        tail_memtable_bytes: 256 << 10,
        pack_after: Duration::ZERO,
        index_streams_min: 1,
        coalesced_bytes_max: 130_000,
        ..Settings::default()
    }
}

const RECORDS: u64 = 40;
/// Number of segments per round. The child is killed before it can complete all of them.
const PARTS: u32 = 5;
/// Number of changes that [`change`] makes.
const CHANGES: usize = 5;
/// The batches that a segment has before it adopts an extent: one within the range of the extent, and one after it.
const HELD_BEFORE_ADOPTION: [u32; 2] = [1, 4];
const SEQ_AFTER_DROP: u32 = 9;
const DIRECTORY: &str = "LOGMESH_CRASH_DIRECTORY";
const WORK: &str = "LOGMESH_CRASH_WORK";
const ROUND: &str = "LOGMESH_CRASH_ROUND";
