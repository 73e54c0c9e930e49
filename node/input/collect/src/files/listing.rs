//! Lists the files that match the globs of the jobs, together with their rotated files.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::ffi::OsString;
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use glob::{MatchOptions, Pattern};

use super::position::Stamp;
use crate::access::Access;
use crate::job::Job;

/// The result of one search.
pub(super) struct Listing<'a> {
    /// Each file once, even if it has several names.
    pub(super) files: Vec<Listed>,
    pub(super) directories: Directories,
    /// The first problem of each job.
    pub(super) problems: BTreeMap<usize, String>,
    /// The index in `files` of each inode.
    inodes: HashMap<(u64, u64), usize>,
    /// The links that `**` has met, each with the number of components that are left of the glob.
    links: BTreeSet<(PathBuf, usize)>,
    /// The directories that `**` has entered, likewise.
    entered: HashSet<((u64, u64), usize)>,
    access: &'a Access,
}

/// The directories that were searched, and their stamps. A missing directory has none.
#[derive(Default)]
pub(super) struct Directories(Vec<(PathBuf, Option<Stamp>)>);

/// A file that belongs to a job.
#[derive(Clone)]
pub(super) struct Listed {
    /// The index of the job.
    pub(super) job: usize,
    pub(super) path: PathBuf,
    /// The path without the suffix that a rotation has added.
    pub(super) log: String,
    pub(super) stamp: Stamp,
    pub(super) kind: Kind,
    /// Whether the file has lost this name, and only a held descriptor leads to it.
    pub(super) is_gone: bool,
}

/// The stages of rotation. A file can be a copy of a file in an earlier stage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Current,
    Rotated,
    Compressed,
}

impl Directories {
    /// Returns whether a file may have been created, renamed or deleted since the search.
    pub(super) fn have_changed(&self) -> bool {
        self.0.iter().any(|(path, stamp)| stamp_of(path) != *stamp)
    }
}

impl<'a> Listing<'a> {
    pub(super) fn search(access: &'a Access, jobs: &[Job]) -> Self {
        let (files, directories, problems, inodes, links, entered) = Default::default();
        let mut listing = Self { files, directories, problems, inodes, links, entered, access };
        for job in jobs.iter().enumerate() {
            job.1.paths.iter().for_each(|parts| listing.walk_glob(job, parts));
        }
        listing.directories.0.dedup();
        listing
    }

    /// Follows the links last, so that a directory with several names keeps its own.
    fn walk_glob(&mut self, job: (usize, &Job), parts: &[Pattern]) {
        self.entered.clear();
        self.walk(job, Path::new("/"), parts);
        while let Some((link, left)) = self.links.pop_first() {
            match self.may_follow(job.1, &link) {
                Ok(true) => self.walk(job, &link, &parts[parts.len() - left..]),
                Ok(false) => {}
                Err(error) => self.note(job.0, &link, &error),
            }
        }
    }

    /// Returns whether a link leads to a directory that is not above the link, and that the job may read.
    fn may_follow(&self, job: &Job, link: &Path) -> io::Result<bool> {
        let Some(directory) = fs::metadata(link).ok().filter(|target| target.is_dir() && !is_excluded(job, link))
        else {
            return Ok(false);
        };
        let (target, parent) = (link.canonicalize()?, link.parent().unwrap_or(link).canonicalize()?);
        let is_data = target.ancestors().filter_map(stamp_of).any(|stamp| self.access.is_data(stamp.inode));
        if parent.starts_with(&target) || is_data || is_excluded(job, &target) {
            return Ok(false);
        }
        if ![0, directory.uid()].contains(&link.symlink_metadata()?.uid()) {
            return Err(io::Error::other(
                "the link leads to the directory of another user; name or exclude that directory",
            ));
        }
        Ok(true)
    }

    fn walk(&mut self, job: (usize, &Job), directory: &Path, parts: &[Pattern]) {
        let [part, rest @ ..] = parts else { return };
        if !rest.is_empty() && !part.as_str().contains(['*', '?', '[']) {
            return self.walk(job, &directory.join(part.as_str()), rest);
        }
        let is_recursive = part.as_str() == "**";
        let mut enter = |stamp: Stamp| self.entered.insert((stamp.inode, parts.len()));
        if is_excluded(job.1, directory) || (is_recursive && stamp_of(directory).is_some_and(|stamp| !enter(stamp))) {
            return;
        }
        let entries = self.read_directory(job.0, directory);
        if rest.is_empty() {
            let names = entries.iter().map(|(name, _)| name.to_string_lossy().into_owned()).collect();
            return entries.iter().for_each(|(name, _)| self.add(job, directory.join(name), part, &names));
        }
        if is_recursive {
            self.walk(job, directory, rest);
        }
        for (name, kind) in entries {
            if is_recursive && kind.is_dir() {
                self.walk(job, &directory.join(name), parts);
            } else if is_recursive && kind.is_symlink() && self.links.len() < PATHS_MAX {
                self.links.insert((directory.join(name), parts.len()));
            } else if !is_recursive && !kind.is_file() && part.matches(&name.to_string_lossy()) {
                self.walk(job, &directory.join(name), rest);
            }
        }
    }

    fn read_directory(&mut self, job: usize, directory: &Path) -> Vec<(OsString, fs::FileType)> {
        if self.is_at_limit(job, self.directories.0.len()) {
            return Vec::new();
        }
        let stamp = stamp_of(directory);
        if stamp.is_some_and(|stamp| self.access.is_data(stamp.inode)) {
            return Vec::new();
        }
        self.directories.0.push((directory.to_owned(), stamp));
        let entries = fs::read_dir(directory).map_err(|error| self.note(job, directory, &error));
        let entries = entries.into_iter().flatten().flatten().take(PATHS_MAX);
        let entries: Vec<_> = entries.filter_map(|entry| Some((entry.file_name(), entry.file_type().ok()?))).collect();
        self.is_at_limit(job, entries.len());
        entries
    }

    fn add(&mut self, (index, job): (usize, &Job), path: PathBuf, pattern: &Pattern, names: &BTreeSet<String>) {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let matches = pattern.matches(&name);
        // A name such as `worker-1` that matches by itself counts as rotated only next to a file `worker`.
        let original = originals(&name).find(|name| pattern.matches(name) && (!matches || names.contains(*name)));
        let kind = match original {
            None if !matches => return,
            _ if name.ends_with(".gz") => Kind::Compressed,
            Some(_) => Kind::Rotated,
            None => Kind::Current,
        };
        let log = path.with_file_name(original.unwrap_or(&name));
        if matches_any(job.exclude.iter(), &path) || (original.is_some() && matches_any(job.exclude.iter(), &log)) {
            return;
        }
        let Ok(metadata) = fs::metadata(&path).map_err(|error| self.note(index, &path, &error)) else { return };
        let stamp = Stamp::of(&metadata);
        if metadata.is_file() && !self.is_at_limit(index, self.files.len()) {
            self.insert(Listed {
                job: index,
                log: log.to_string_lossy().into_owned(),
                path,
                stamp,
                kind,
                is_gone: false,
            });
        }
    }

    /// Adds a file. Its first name wins unless it cannot be opened, because a refused link must not hide its target.
    fn insert(&mut self, file: Listed) {
        let at = *self.inodes.entry(file.stamp.inode).or_insert(self.files.len());
        let Some(first) = self.files.get_mut(at) else { return self.files.push(file) };
        let can_open = |path| {
            let metadata = self.access.open(path).and_then(|opened| opened.metadata());
            metadata.is_ok_and(|metadata| Stamp::of(&metadata).inode == file.stamp.inode)
        };
        if first.path != file.path && !can_open(&first.path) {
            *first = file;
        }
    }

    fn is_at_limit(&mut self, job: usize, count: usize) -> bool {
        if count >= PATHS_MAX {
            let problem =
                format!("only {PATHS_MAX} files or directories are read; narrow the globs or delete old files");
            self.problems.insert(job, problem);
        }
        count >= PATHS_MAX
    }

    fn note(&mut self, job: usize, path: &Path, error: &io::Error) {
        if !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) {
            self.problems.entry(job).or_insert_with(|| describe(path, error));
        }
    }
}

/// Returns a message about a file that cannot be read.
pub(super) fn describe(path: &Path, error: &io::Error) -> String {
    let advice = match error.kind() {
        ErrorKind::PermissionDenied => "; let the node's user read it, or add it to collect.exclude",
        ErrorKind::WouldBlock => "; another process holds a lease on it, which `lslocks` shows",
        _ => "",
    };
    format!("cannot read {}: {error}{advice}", path.display())
}

/// Returns the names that a rotation can have turned into `name`, shortest first. A rotation appends a number or a date,
/// and then possibly `.gz`.
pub(super) fn originals(name: &str) -> impl Iterator<Item = &str> {
    let uncompressed = name.strip_suffix(".gz");
    let name = uncompressed.unwrap_or(name);
    let stem = name.trim_end_matches(|c: char| c.is_ascii_digit() || ".-_T".contains(c)).len();
    let is_suffix = move |at: &usize| match name.as_bytes()[*at..] {
        [b'.' | b'-', b'0'..=b'9', ..] => true,
        [b'_', b'0'..=b'9', ..] => name.len() - at >= "_YYMMDD".len(),
        _ => false,
    };
    (stem.max(1)..name.len()).filter(is_suffix).map(|at| &name[..at]).chain(uncompressed)
}

fn is_excluded(job: &Job, directory: &Path) -> bool {
    matches_any(job.exclude.iter().filter(|glob| glob.as_str().ends_with("/**")), &directory.join("file"))
}

fn matches_any<'a>(mut globs: impl Iterator<Item = &'a Pattern>, path: &Path) -> bool {
    let options = MatchOptions { require_literal_separator: true, ..MatchOptions::new() };
    let path = path.to_string_lossy();
    // Comparing the literal end first makes a search several times faster.
    let may_match = |glob: &Pattern| path.ends_with(glob.as_str().rsplit(['*', '?', ']']).next().unwrap_or_default());
    globs.any(|glob| may_match(glob) && glob.matches_with(&path, options))
}

fn stamp_of(path: &Path) -> Option<Stamp> {
    fs::metadata(path).ok().as_ref().map(Stamp::of)
}

/// Maximum files, maximum directories, and maximum entries of one directory. The status reports an excess.
const PATHS_MAX: usize = 100_000;
