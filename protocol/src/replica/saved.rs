//! Writes a value to this node's disk, one version at a time, and tracks which version is durable.
//!
//! The owner of the value offers it again at each tick. This repeats a write that has failed or had to wait.

use std::time::Duration;

use super::context::Context;
use super::interface::{Output, Persistent};
use crate::time::Instant;

/// The state of one persisted value. A `Version` is usually its digest.
#[derive(Debug)]
pub(super) struct Saved<Version = [u8; 16]> {
    durable: Option<Version>,
    writing: Option<Version>,
    /// After a failed write, the end of the pause.
    not_before: Option<Instant>,
}

impl<Version> Default for Saved<Version> {
    fn default() -> Self {
        Self { durable: None, writing: None, not_before: None }
    }
}

impl<Version: PartialEq> Saved<Version> {
    /// Returns the state of a value that was read from the disk.
    pub(super) fn recovered(version: Version) -> Self {
        Self { durable: Some(version), ..Self::default() }
    }

    /// Returns the last version that became durable. A write that has failed since may have replaced it.
    pub(super) fn durable(&self) -> Option<&Version> {
        self.durable.as_ref()
    }

    pub(super) fn is_writing(&self) -> bool {
        self.writing.is_some()
    }

    /// Tells whether the last write has failed.
    pub(super) fn has_failed(&self) -> bool {
        self.not_before.is_some()
    }

    /// Tells whether the previous write has ended, and also the pause after a failure.
    pub(super) fn is_ready(&self, context: &Context) -> bool {
        !self.is_writing() && self.not_before <= Some(context.now.instant)
    }

    /// Writes a version, unless it is durable or must [wait](Self::is_ready).
    pub(super) fn offer(
        &mut self,
        context: &mut Context,
        what: Persistent,
        version: Version,
        encode: impl FnOnce() -> Vec<u8>,
    ) {
        if self.is_ready(context) && self.durable() != Some(&version) {
            self.write(context, what, version, encode());
        }
    }

    /// Writes a version now. No other write may be in progress.
    pub(super) fn write(&mut self, context: &mut Context, what: Persistent, version: Version, bytes: Vec<u8>) {
        self.writing = Some(version);
        context.output(Output::Persist { what, bytes: bytes.into() });
    }

    pub(super) fn on_written(&mut self, context: &Context, is_durable: bool) {
        self.durable = self.writing.take().filter(|_| is_durable).or(self.durable.take());
        self.not_before = (!is_durable).then(|| context.now.instant + RETRY);
    }
}

/// How long to wait after a failed write.
pub(super) const RETRY: Duration = Duration::from_secs(1);
