//! Describes to a scan which rows and columns a query needs.

use super::{Rows, Shorten};
use crate::record::Labels;
use crate::time::Timestamp;

/// The text of lines that a scan returns.
#[derive(Clone, Copy)]
pub enum LineText<'a> {
    /// No text, only the lengths of the lines.
    Lengths,
    /// Excerpts.
    Excerpts(&'a dyn Shorten),
    /// The lines.
    Lines,
    /// The lines, but the scan may leave out rows that cannot be in the result.
    Picked(&'a dyn Picking),
}

/// How a query picks the lines of its result. A scan can then avoid rebuilding other lines.
pub trait Picking: Sync {
    /// Returns the maximum number of lines in the result, if these are the first ones in the order of the scan. The
    /// answer is valid for the rows that [`Picking::passing`] has returned so far.
    fn limit(&self) -> Option<usize>;

    /// Returns what [`Picking::passing`] must know about a row. Returns `None` if all rows pass.
    fn needs(&self) -> Option<Needs>;

    /// Returns how to shorten lines and metadata for [`Picking::passing`]. It detaches no values.
    fn shorten(&self) -> Option<&dyn Shorten>;

    /// Returns the name of a label and a rare text. The line of each passing row contains this text, unless its stream has
    /// the label or [`Picking::shorten`] keeps some of its metadata.
    fn captured(&self) -> Option<(&str, &str)>;

    /// Returns the rows that pass the filters, in ascending order. Reads timestamps only with [`Needs::Lines`].
    fn passing(&self, rows: &Rows) -> Vec<u32>;
}

/// The text that the filters of a query need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Needs {
    /// No text, because they only test labels and metadata.
    Metadata,
    /// Excerpts.
    Excerpts,
    /// The lines.
    Lines,
}

/// How a query counts entries. A scan can then combine those that count alike.
pub trait Counting: Sync {
    /// Returns the latest time at which an entry counts like an equal one at `time`. Returns `None` if the query needs
    /// each entry at `time` separately.
    fn alike_until(&self, time: Timestamp) -> Option<Timestamp>;

    /// Returns whether the query needs any entries from `first` to `last`. If not, the scan may leave them out.
    fn needs_any(&self, _first: Timestamp, _last: Timestamp) -> bool {
        true
    }

    /// Returns whether the labels of a stream determine how its entries count, without their metadata.
    fn is_settled(&self, labels: &Labels) -> bool;

    /// Returns whether the query reads any of this metadata.
    fn reads_metadata(&self, metadata: &[u8]) -> bool;

    /// Returns whether the query needs the lengths of lines.
    fn needs_lengths(&self) -> bool;

    /// Returns whether the query needs the first and the last time of the entries that count alike. The scan must then return
    /// a row with each of these times.
    fn needs_ends(&self) -> bool {
        false
    }

    /// Returns how to shorten metadata, unless the scan returns lines. Returns `None` if the query needs all of it.
    fn shorten(&self) -> Option<&dyn Shorten> {
        None
    }

    /// Returns filters that the scan should apply first, because few rows may pass and the others need not be read.
    fn picking(&self) -> Option<&dyn Picking> {
        None
    }
}
