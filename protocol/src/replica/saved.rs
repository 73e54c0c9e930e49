//! Tracks which version of a value is on this node's disk, and writes the value when it has changed.

use super::context::Context;
use super::interface::{Output, Persistent};
use super::persistence::RETRY;
use crate::time::Instant;

/// The state of one persisted value. Digests identify its versions.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Saved {
    durable: Option<[u8; 16]>,
    writing: Option<[u8; 16]>,
    /// After a failed write, the value is not written again before this time.
    not_before: Option<Instant>,
}

impl Saved {
    /// Returns the state of a value that was read from the disk.
    pub(super) fn recovered(digest: [u8; 16]) -> Self {
        Self { durable: Some(digest), ..Self::default() }
    }

    pub(super) fn durable(&self) -> Option<[u8; 16]> {
        self.durable
    }

    pub(super) fn is_writing(&self) -> bool {
        self.writing.is_some()
    }

    /// Tells whether the last write has failed.
    pub(super) fn has_failed(&self) -> bool {
        self.not_before.is_some()
    }

    /// Writes the version `digest`, unless it is durable or the store is still writing the previous one.
    pub(super) fn write(
        &mut self,
        context: &mut Context,
        what: Persistent,
        digest: [u8; 16],
        encode: impl FnOnce() -> Vec<u8>,
    ) {
        if !self.is_writing() && self.not_before <= Some(context.now.instant) && self.durable != Some(digest) {
            self.writing = Some(digest);
            context.output(Output::Persist { what, bytes: encode().into() });
        }
    }

    pub(super) fn on_written(&mut self, context: &Context, is_durable: bool) {
        self.durable = self.writing.take().filter(|_| is_durable).or(self.durable);
        self.not_before = (!is_durable).then(|| context.now.instant + RETRY);
    }
}
