//! Limits the labels of series that are far larger than their source. Passes cannot help with these, because each pass would
//! compute all of them again.

use logmesh_base::record::Labels;

use crate::error::EvalError;
use crate::partial::labels_bytes;

/// The total size of the inflated labels so far.
#[derive(Debug, Default)]
pub(crate) struct Inflation(usize);

impl Inflation {
    /// Notes labels of `bytes` that come from a text of `source_bytes`. Returns whether they are inflated.
    #[inline]
    pub(crate) fn add(&mut self, bytes: usize, source_bytes: impl FnOnce() -> usize) -> Result<bool, EvalError> {
        if bytes <= FREE_BYTES || (bytes <= LABELS_BYTES_MAX && bytes <= FACTOR_MAX * source_bytes()) {
            return Ok(false);
        }
        self.0 = self.0.saturating_add(bytes);
        if self.0 <= BYTES_MAX { Ok(true) } else { Err(EvalError::Inflated(BYTES_MAX as u64)) }
    }
}

/// Returns the size of everything from which a pipeline makes the labels of a line.
pub(crate) fn source_bytes(line: &[u8], stream: &Labels, metadata: &[u8]) -> usize {
    line.len() + labels_bytes(stream.iter()) + metadata.len()
}

/// Labels up to this size are never inflated.
const FREE_BYTES: usize = 4 << 10;
/// Larger labels are inflated if they exceed their source by this factor.
const FACTOR_MAX: usize = 16;
/// Labels beyond this size always are, so that nested operators cannot multiply the factor.
const LABELS_BYTES_MAX: usize = 8 << 20;
/// Maximum inflated labels of one thread of a scan, or of one operator.
const BYTES_MAX: usize = 16 << 20;
