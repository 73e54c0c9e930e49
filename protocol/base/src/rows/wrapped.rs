//! How a scan reads text that a shipper has wrapped in a JSON string, as if it were the line.
//!
//! The excerpt of such a line is that of its JSON with an empty string, then [`UNWRAPPED`], and then the excerpt of the
//! text. A second [`UNWRAPPED`] replaces the latter if the text has failed a test.

use super::{LineTest, LineText, Shorten};

/// Describes a query that replaces each line by one of its strings. Threads can share it.
pub trait Wrapped: Sync {
    /// Returns the label that has the string. A stream label or metadata with this name would take its place.
    fn label(&self) -> &str;

    /// Returns the fields from which this label can come.
    fn rivals(&self) -> &dyn Shorten;

    /// Returns how to shorten the JSON around the string, if that needs less than in other lines. No value is detached.
    fn outer(&self) -> Option<&dyn Shorten>;

    /// Returns whether the string at this path becomes the line, if none of the other [`Wrapped::rivals`] is present.
    fn is_source(&self, path: &[&[u8]]) -> bool;

    /// Returns the tests that the text must pass. The query does not repeat them for an unwrapped excerpt.
    fn tests(&self) -> Vec<LineTest<'_>>;

    /// Returns how much of the text the rest of the query needs. [`LineText::Lengths`] means nothing. No value is detached.
    fn inner(&self) -> LineText<'_>;
}

/// Separates the parts of an unwrapped excerpt. UTF-8 never has this byte.
pub const UNWRAPPED: u8 = 0xfe;
