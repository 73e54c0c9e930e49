//! Objects as files. A file gets its name only after its fsync, so no reader sees a part of one.

mod stream;

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use bytes::Bytes;

use self::stream::Stream;
use crate::location::{Between, PARTIAL, is_name};
use crate::{BucketError, LISTED_MAX, Listed, OBJECT_BYTES_MAX};

/// A directory with objects. All its operations block.
pub(crate) struct Directory {
    root: PathBuf,
    is_private: bool,
}

/// A file that is being written. It is removed unless it gets the name of an object.
pub(crate) struct Unnamed {
    path: PathBuf,
    stream: Stream,
}

impl Directory {
    pub(crate) fn new(root: &Path, is_private: bool) -> Self {
        Self { root: std::path::absolute(root).unwrap_or_else(|_| root.to_owned()), is_private }
    }

    pub(crate) fn check(&self) -> Result<(), BucketError> {
        fs::read_dir(&self.root).map(drop).map_err(|error| self.explain(&error))
    }

    pub(crate) fn create(&self) -> Result<(), BucketError> {
        let missing: Vec<&Path> = self.root.ancestors().take_while(|path| !path.exists()).collect();
        for path in missing.into_iter().rev() {
            let mode = if self.is_private && path == self.root { 0o700 } else { 0o777 };
            let made = DirBuilder::new().recursive(true).mode(mode).create(path);
            made.and_then(|()| path.parent().map_or(Ok(()), sync)).map_err(|error| classify(&error))?;
        }
        Ok(())
    }

    pub(crate) fn put(&self, name: &str, write: impl FnOnce(&mut File) -> io::Result<()>) -> Result<(), BucketError> {
        self.remove_abandoned();
        let (partial, mut file) = self.begin().map_err(|error| self.explain(&error))?;
        let outcome = write(&mut file).and_then(|()| file.sync_all()).and_then(|()| self.publish(&partial, name));
        outcome.map_err(|error| {
            let _ = fs::remove_file(&partial);
            classify(&error)
        })
    }

    pub(crate) fn unnamed(&self) -> Result<Unnamed, BucketError> {
        self.remove_abandoned();
        let (path, file) = self.begin().map_err(|error| self.explain(&error))?;
        Ok(Unnamed { path, stream: Stream::new(file) })
    }

    pub(crate) fn name(&self, mut file: Unnamed, name: &str) -> Result<(), BucketError> {
        file.stream.sync().and_then(|()| self.publish(&file.path, name)).map_err(|error| classify(&error))
    }

    pub(crate) fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, BucketError> {
        let failed = |error| self.explain(&error);
        let file = File::open(self.root.join(name)).map_err(failed)?;
        let metadata = file.metadata().map_err(failed)?;
        let range = range.unwrap_or(0..metadata.len());
        if metadata.is_dir() {
            return Err(BucketError::not_found());
        } else if range.end > metadata.len() {
            return Err(BucketError::cut_short());
        } else if range.end - range.start > OBJECT_BYTES_MAX {
            return Err(BucketError::too_large(range.end - range.start));
        }
        let mut bytes = vec![0; (range.end - range.start) as usize];
        file.read_exact_at(&mut bytes, range.start).map_err(failed)?;
        Ok(bytes.into())
    }

    pub(crate) fn list(&self, prefix: &str, between: &Between) -> Result<Vec<Listed>, BucketError> {
        let (mut listed, mut waiting) = (Vec::new(), vec![prefix.to_owned()]);
        while let Some(directory) = waiting.pop() {
            for (part, metadata) in self.entries(&directory)? {
                let name = if directory.is_empty() { part } else { format!("{directory}/{part}") };
                if metadata.is_dir() && between.reaches(&name) {
                    waiting.push(name);
                } else if metadata.is_file() && between.contains(&name) {
                    let modified = metadata.modified().map_err(|error| classify(&error))?;
                    listed.push(Listed { name, bytes: metadata.len(), modified, storage_class: None });
                }
            }
            if listed.len() + waiting.len() > LISTED_MAX {
                return Err(BucketError::too_many());
            }
        }
        Ok(listed)
    }

    pub(crate) fn directories(&self, prefix: &str) -> Result<Vec<String>, BucketError> {
        Ok(self.entries(prefix)?.into_iter().filter(|(_, metadata)| metadata.is_dir()).map(|(part, _)| part).collect())
    }

    /// Deletes a file, and the directories that this leaves empty.
    pub(crate) fn delete(&self, name: &str) -> Result<(), BucketError> {
        self.remove_abandoned();
        let path = self.root.join(name);
        fs::remove_file(&path).map_err(|error| self.explain(&error))?;
        let mut parents = path.ancestors().skip(1);
        let remaining = parents.find(|parent| *parent == self.root || fs::remove_dir(parent).is_err());
        sync(remaining.unwrap_or(&self.root)).map_err(|error| self.explain(&error))
    }

    /// Creates a file without the name of an object. Its lock shows that its writer is alive.
    fn begin(&self) -> io::Result<(PathBuf, File)> {
        for _ in 0..RACES_MAX {
            let path = self.root.join(format!("{PARTIAL}{:032x}", rand::random::<u128>()));
            let mode = if self.is_private { 0o600 } else { 0o666 };
            let file = File::options().write(true).create_new(true).mode(mode).open(&path)?;
            // On a file system without locks, no other writer gets the lock either.
            let _ = file.lock();
            // Another writer may have taken the file for abandoned before it was locked.
            if file.metadata()?.nlink() > 0 {
                return Ok((path, file));
            }
        }
        Err(io::Error::other("another program removes new files"))
    }

    /// Removes the files of writers that were killed. They take space, and may hold records that are erased later.
    fn remove_abandoned(&self) {
        for entry in fs::read_dir(&self.root).into_iter().flatten().flatten() {
            if entry.file_name().as_encoded_bytes().starts_with(PARTIAL.as_bytes())
                && let Ok(file) = File::options().write(true).open(entry.path())
                && file.try_lock().is_ok()
            {
                let _ = fs::remove_file(entry.path());
            }
        }
    }

    /// Gives a file its name, durably.
    fn publish(&self, partial: &Path, name: &str) -> io::Result<()> {
        let path = self.root.join(name);
        let parents: Vec<&Path> = path.ancestors().skip(1).take(name.split('/').count()).collect();
        let mut races = 0;
        // A concurrent deletion removes directories that are still empty.
        while let Err(error) = fs::create_dir_all(parents[0]).and_then(|()| fs::rename(partial, &path)) {
            races += 1;
            if !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::AlreadyExists) || races == RACES_MAX {
                return Err(error);
            }
        }
        // Another writer may have created a parent without having synced it yet.
        parents.into_iter().try_for_each(sync)
    }

    /// Returns the entries of a directory that can be objects or contain some. Follows symbolic links.
    fn entries(&self, directory: &str) -> Result<Vec<(String, fs::Metadata)>, BucketError> {
        let entries = match fs::read_dir(self.root.join(directory)).map_err(|error| self.explain(&error)) {
            Err(BucketError::NotFound(_)) => return Ok(Vec::new()),
            other => other?,
        };
        let mut found = Vec::new();
        for entry in entries {
            let entry = entry.map_err(|error| classify(&error))?;
            let Ok(part) = entry.file_name().into_string() else { continue };
            // Only root may enter `lost+found`, which a location has if it is a whole disk.
            if !is_name(&part) || (directory.is_empty() && part == "lost+found") {
                continue;
            }
            match fs::metadata(entry.path()) {
                Ok(metadata) => found.push((part, metadata)),
                // The file was deleted meanwhile. A link to a missing disk is an error.
                Err(error) if error.kind() == ErrorKind::NotFound && !entry.path().is_symlink() => {}
                Err(error) => return Err(classify(&error)),
            }
        }
        Ok(found)
    }

    /// Converts an error, and tells a missing object from a missing location.
    fn explain(&self, error: &io::Error) -> BucketError {
        match error.kind() {
            ErrorKind::NotFound | ErrorKind::NotADirectory if self.root.is_dir() => BucketError::not_found(),
            ErrorKind::NotFound | ErrorKind::NotADirectory => BucketError::NoLocation(format!(
                "there is no directory {}; check the path, and that its disk is mounted",
                self.root.display()
            )),
            _ => classify(error),
        }
    }
}

impl Unnamed {
    pub(crate) fn append(&mut self, bytes: &[u8]) -> Result<(), BucketError> {
        self.stream.append(bytes).map_err(|error| classify(&error))
    }
}

impl Drop for Unnamed {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}

fn sync(directory: &Path) -> io::Result<()> {
    match File::open(directory)?.sync_all() {
        // Some network file systems cannot sync directories, and need not.
        Err(error) if matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported) => Ok(()),
        other => other,
    }
}

fn classify(error: &io::Error) -> BucketError {
    match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => BucketError::Full(format!("{error}; free some space")),
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => {
            BucketError::Denied(format!("{error}; check the owner and the mode of the directory"))
        }
        ErrorKind::UnexpectedEof => BucketError::cut_short(),
        ErrorKind::TimedOut | ErrorKind::StaleNetworkFileHandle => BucketError::Unreachable(error.to_string()),
        _ => BucketError::Other(error.to_string()),
    }
}

/// Maximum number of attempts at a step that another writer can undo.
const RACES_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    fn names(directory: &Directory) -> Vec<String> {
        directory.list("", &Between::default()).unwrap().into_iter().map(|listed| listed.name).collect()
    }

    #[test]
    fn an_object_appears_whole_or_not_at_all() {
        let root = tempfile::tempdir().unwrap();
        let directory = Directory::new(root.path(), false);
        let outcome = directory.put("a/b", |file| {
            file.write_all(b"half")?;
            assert!(names(&directory).is_empty());
            Err(ErrorKind::StorageFull.into())
        });
        assert!(matches!(outcome, Err(BucketError::Full(_))), "{outcome:?}");
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 0);
    }

    #[test]
    fn an_unnamed_file_becomes_an_object_or_leaves_nothing() {
        let root = tempfile::tempdir().unwrap();
        let directory = Directory::new(root.path(), false);
        let [mut kept, mut dropped] = [(); 2].map(|()| directory.unnamed().unwrap());
        [&mut kept, &mut dropped].into_iter().for_each(|file| file.append(b"x").unwrap());
        assert!(names(&directory).is_empty());
        drop(dropped);
        directory.name(kept, "a/b").unwrap();
        assert_eq!(directory.get("a/b", None).unwrap(), "x");
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_writer_removes_the_files_of_dead_writers_only() {
        let root = tempfile::tempdir().unwrap();
        let directory = Directory::new(root.path(), false);
        let (dead, _) = directory.begin().unwrap();
        directory.put("a", |_| directory.put("b", |_| Ok(())).map_err(io::Error::other)).unwrap();
        assert!(!dead.exists());
        assert_eq!(names(&directory).len(), 2);
    }

    #[test]
    fn a_missing_directory_is_not_an_empty_one() {
        let root = tempfile::tempdir().unwrap();
        let directory = Directory::new(&root.path().join("disk/logs"), true);
        for outcome in [
            directory.check(),
            directory.list("v1", &Between::default()).map(drop),
            directory.directories("").map(drop),
            directory.get("a", None).map(drop),
            directory.put("a", |_| Ok(())),
            directory.delete("a"),
        ] {
            assert!(matches!(outcome, Err(BucketError::NoLocation(_))), "{outcome:?}");
        }
        directory.create().unwrap();
        assert_eq!(directory.list("v1", &Between::default()), Ok(Vec::new()));
        assert_eq!(fs::metadata(&directory.root).unwrap().mode() & 0o777, 0o700);
        directory.put("v1/a", |_| Ok(())).unwrap();
        assert_eq!(fs::metadata(directory.root.join("v1/a")).unwrap().mode() & 0o777, 0o600);
    }

    #[test]
    fn deletions_remove_empty_directories_without_disturbing_writers() {
        let root = tempfile::tempdir().unwrap();
        let directory = Directory::new(root.path(), false);
        let churn = |name: &str| {
            for _ in 0..30 {
                directory.put(name, |file| file.write_all(b"x")).unwrap();
                assert_eq!(directory.get(name, None).unwrap(), "x");
                assert!(matches!(directory.delete(name), Ok(()) | Err(BucketError::NotFound(_))));
            }
        };
        std::thread::scope(|scope| ["a/b/1", "a/b/2", "a/c/3"].map(|name| drop(scope.spawn(move || churn(name)))));
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 0);
    }
}
