//! How a scan finds the captures of `pattern` and `regexp` in lines that are stored as constant text and holes.
//!
//! The excerpt of such a line is [`CAPTURE_END`], and for each capture that the line has its name, `=`, its value and
//! [`CAPTURE_END`] again. Backslashes are doubled, so the value reads like a quoted one.

use crate::rows::{Literal, ValueNeed};

/// Finds the captures that a query needs. Threads can share it.
pub trait Capturing: Sync {
    /// Returns the name of each capture, and how the query needs its value.
    fn needed(&self) -> &[(String, ValueNeed)];

    /// Returns texts of which every matching line contains at least one. Empty if a search for them saves nothing.
    fn literals(&self) -> &[Literal];

    /// Returns a reader for one thread.
    fn reader(&self) -> Box<dyn CaptureReader + '_>;
}

/// Reads lines as a whole or in parts. The caller numbers the bytes of a line: each part has a position, and its bytes
/// have this position plus their offset.
pub trait CaptureReader {
    /// Returns the start and the end of each capture in a whole line. Both are [`ABSENT`] if the line lacks the capture.
    fn find(&mut self, line: &[u8]) -> &[u64];

    /// Returns the progress at the start of a line.
    fn start(&mut self) -> Progress;

    /// Reads the next part of a line. If the line ends after it, the progress is no longer [`Status::Open`].
    fn read(&mut self, progress: &mut Progress, part: Part<'_>);

    /// Reads a hole at `position` without its value, and the text after it. Returns false and changes nothing if the
    /// result depends on the value.
    fn skip(&mut self, progress: &mut Progress, hole: &Hole, position: u64, after: Part<'_>) -> bool;
}

/// A part of a line.
#[derive(Clone, Copy, Debug)]
pub struct Part<'a> {
    /// The text.
    pub text: &'a [u8],
    /// The position of the first byte.
    pub position: u64,
    /// Whether the line ends after the text.
    pub ends_line: bool,
}

/// The properties that all values of a hole have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Hole {
    /// One bit for each byte that can occur. The lowest bit of the first word is for the byte 0.
    pub bytes: [u64; 4],
    /// No value has fewer bytes.
    pub shortest: u32,
    /// No value has more bytes.
    pub longest: u32,
}

/// The result of reading the beginning of a line. Equal progress leads to equal captures if the rest is equal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Progress {
    /// Whether the rest of the line matters.
    pub status: Status,
    /// The state of the reader.
    pub state: u32,
    /// The positions that the reader remembers. With [`Status::Decided`], they are like those of [`CaptureReader::find`].
    pub positions: Vec<u64>,
}

/// Whether the captures of a line are known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Status {
    /// They depend on the rest of the line.
    #[default]
    Open,
    /// They are known.
    Decided,
    /// The reader needs the whole line.
    NeedsLine,
}

/// The position of a capture that a line lacks.
pub const ABSENT: u64 = u64::MAX;

/// Separates the captures of an excerpt. UTF-8 never has this byte, so no line looks like such an excerpt.
pub const CAPTURE_END: u8 = 0xff;
