//! Tells whether the values of a column of logfmt mean the same in ordinary text, without printing them.

use logmesh_base::reading::{ENDINGS, SIGNS, is_plain_value};

use crate::column::Column;
use crate::error::BlockError;
use crate::frames::Frames;
use crate::needle::{Pattern, Place};
use crate::rows::RowSet;
use crate::search::Searcher;

impl Column {
    /// Returns whether all values are [plain](is_plain_value). May return false although they are.
    pub(crate) fn is_plain(&self, frames: &Frames<'_>, row_count: usize) -> Result<bool, BlockError> {
        match self {
            Self::Constant(value) => Ok(is_plain_value(value)),
            Self::Number { format, .. } => Ok(is_plain_value(&[&format.prefix[..], b"0", &format.suffix].concat())),
            Self::Hexadecimal { .. } => Ok(true),
            Self::Indexed { count, values, .. } => values.is_plain(frames, *count),
            Self::Split(split) => all(&split.shapes, |shape| {
                Ok(is_plain_value(&shape.skeleton) && all(&shape.columns, |it| it.is_plain(frames, shape.row_count))?)
            }),
            Self::Dictionary { .. } | Self::Strings(_) => {
                let signs = SIGNS.chunks(1).map(|sign| (sign, Place::Anywhere));
                all(signs.chain(ENDINGS.chunks(1).map(|sign| (sign, Place::End))), |(sign, place)| {
                    let pattern = Pattern::new(sign, place, false);
                    Ok(Searcher { frames }.search(self, row_count, &pattern, RowSet::All)?.is_empty())
                })
            }
            Self::Table(_) => Ok(false),
        }
    }
}

/// Returns whether all items pass a test that can fail.
pub(crate) fn all<T>(
    items: impl IntoIterator<Item = T>,
    passes: impl Fn(T) -> Result<bool, BlockError>,
) -> Result<bool, BlockError> {
    items.into_iter().map(passes).find(|result| !matches!(result, Ok(true))).unwrap_or(Ok(true))
}
