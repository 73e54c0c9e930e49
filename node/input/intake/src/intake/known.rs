//! Leaves out the records that the mesh has already. A forwarder sends them again after a restore.

use std::collections::HashSet;

use logmesh_api::hosts::ID_LABEL;
use logmesh_ingest::{Accepted, BodyError, Limits};
use logmesh_logql::{Fingerprint, MergedEntry};
use logmesh_protocol::record::Labels;
use logmesh_protocol::time::Timestamp;

use super::rewrite::{Edit, rewrite};
use crate::rules::Content;

/// The hashes of stored entries. They cover all that makes entries equal but the id of the forwarder, which a new enrolment changes.
#[derive(Default)]
pub struct Known(HashSet<blake3::Hash>);

impl Known {
    /// Adds the entries of a query without stages.
    pub fn with(mut self, entries: &[MergedEntry]) -> Self {
        for stream in entries.chunk_by(|one, other| one.stream == other.stream) {
            let labels = hash_of(&stream[0].stream);
            self.0.extend(stream.iter().map(|it| hash(&labels, it.entry.timestamp, it.fingerprint, &it.entry.line)));
        }
        self
    }

    /// Returns the number of entries.
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Removes the known records.
    pub fn remove_from(mut self, accepted: &mut Accepted, limits: &Limits) -> Result<(), BodyError> {
        if self.0.is_empty() { Ok(()) } else { rewrite(accepted, limits, &mut self) }
    }
}

impl Edit for Known {
    type Stream = blake3::Hash;

    fn stream(&self, labels: Labels) -> (Labels, Self::Stream) {
        let stream = hash_of(&labels);
        (labels, stream)
    }

    fn record<'r>(&mut self, stream: &Self::Stream, content: Content<'r>) -> Option<Content<'r>> {
        Some(content)
            .filter(|it| !self.0.contains(&hash(stream, it.timestamp, Fingerprint::of(&it.metadata), &it.line)))
    }
}

fn hash_of(labels: &Labels) -> blake3::Hash {
    let others = labels.iter().filter(|(name, _)| *name != ID_LABEL);
    blake3::hash(&Labels::new(others.map(|(name, value)| (name.to_owned(), value.to_owned()))).to_bytes())
}

fn hash(stream: &blake3::Hash, time: Timestamp, metadata: Fingerprint, line: &str) -> blake3::Hash {
    let mut hasher = blake3::Hasher::new_keyed(stream.as_bytes());
    hasher.update(&time.as_nanos().to_le_bytes()).update(&metadata.0.to_le_bytes()).update(line.as_bytes()).finalize()
}
