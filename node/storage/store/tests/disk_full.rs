//! A disk that is really full: the store refuses commits, serves reads, and recovers when there is space.

#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc;

use logmesh_base::id::{Boot, JournalId, NodeId};
use logmesh_base::record::{ChunkWriter, Labels};
use logmesh_base::segment::{SegmentId, Window};
use logmesh_base::time::{TimeRange, Timestamp};
use logmesh_store::{Append, Commit, CommitError, ScanRequest, Settings, Store};

#[test]
fn a_full_disk_without_a_reserve_recovers() {
    // Without a reserve, writes hit the limit of the disk itself.
    fill_and_recover(0);
}

#[test]
fn a_full_disk_with_a_reserve_recovers() {
    fill_and_recover(8 << 20);
}

fn fill_and_recover(disk_reserve_bytes: u64) {
    let Some(disk) = SmallDisk::mount(48) else {
        return skip("only root may mount a small disk");
    };
    let settings = Settings { disk_reserve_bytes, tail_memtable_bytes: 4 << 20, ..Settings::default() };
    let (store, _) = Store::open(&disk.path().join("store"), settings.clone()).unwrap();
    let ballast = disk.path().join("ballast");
    std::fs::write(&ballast, vec![1; 20 << 20]).unwrap();
    let (mut seq, mut refusals) = (0, 0);
    // A flush can free some space after the first refusal.
    while refusals < 2 {
        match commit(&store, seq) {
            Ok(()) => (seq, refusals) = (seq + 1, 0),
            Err(CommitError::DiskFull) => refusals += 1,
            Err(error) => panic!("{error:?}"),
        }
    }
    assert_eq!(rows(&store), u64::from(seq) * RECORDS);
    std::fs::remove_file(&ballast).unwrap();
    // RocksDB retries every few seconds. Commit repeatedly, as a client would.
    let deadline = std::time::Instant::now() + std::time::Duration::from_secs(60);
    while let Err(error) = commit(&store, seq) {
        assert!(std::time::Instant::now() < deadline, "{error:?}: does not recover");
        std::thread::yield_now();
    }
    assert_eq!(rows(&store), u64::from(seq + 1) * RECORDS);
    drop(store);
    let (store, recovered) = Store::open(&disk.path().join("store"), settings).unwrap();
    assert_eq!(recovered.segments[0].held.len(), u64::from(seq) + 1);
    assert_eq!(rows(&store), u64::from(seq + 1) * RECORDS);
}

/// Fails in CI. Elsewhere, writes the line that `tests/make/run.sh` counts; libtest would hide that of `eprintln!`.
fn skip(why: &str) {
    assert!(std::env::var_os("CI").is_none(), "skipped: {why}");
    let line = format!("SKIPPED: {}: {why}\n", std::thread::current().name().unwrap_or_default());
    std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes()).unwrap();
}

fn commit(store: &Store, seq: u32) -> Result<(), CommitError> {
    let mut writer = ChunkWriter::new();
    let stream = writer.stream(&Labels::default().to_bytes());
    for nth in 0..RECORDS {
        let noise = blake3::hash(&[seq.to_be_bytes(), (nth as u32).to_be_bytes()].concat());
        writer.push(stream, Timestamp::from_nanos(nth as i64), &[], &noise.to_string());
    }
    let append = Append {
        segment: segment(),
        seq,
        tenant: "default".to_owned(),
        chunks: vec![writer.finish().into()],
        accepted: None,
    };
    let (sender, answer) = mpsc::channel();
    store.commit(Commit::Append(vec![append]), Box::new(move |result| _ = sender.send(result.map(drop))));
    answer.recv().unwrap()
}

fn rows(store: &Store) -> u64 {
    let range = TimeRange { start: Timestamp::MIN, end: Timestamp::MAX };
    let request = ScanRequest { segments: &[segment()], ..ScanRequest::new("default", range, &[]) };
    let outcome = store.scan(&request, &mut |_| std::ops::ControlFlow::Continue(())).unwrap();
    assert!(outcome.damaged.is_empty());
    outcome.rows_scanned
}

fn segment() -> SegmentId {
    let journal = JournalId { node: NodeId::from_bytes([1; 32]), boot: Boot::from_bytes([2; 16]) };
    SegmentId { window: Window(0), journal, part: 0 }
}

const RECORDS: u64 = 4000;

/// A small tmpfs, unmounted when dropped.
struct SmallDisk {
    directory: tempfile::TempDir,
}

impl SmallDisk {
    fn mount(mebibytes: u32) -> Option<Self> {
        let directory = tempfile::tempdir().unwrap();
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &format!("size={mebibytes}m"), "tmpfs"])
            .arg(directory.path())
            .output();
        mounted.is_ok_and(|output| output.status.success()).then_some(Self { directory })
    }

    fn path(&self) -> PathBuf {
        Path::new(self.directory.path()).to_owned()
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").args(["--lazy".as_ref(), self.directory.path().as_os_str()]).output();
    }
}
