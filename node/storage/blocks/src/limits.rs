//! Limits of blocks. The encoder obeys them, and the reader rejects blocks that exceed them.

/// Maximum rows of a block.
pub const ROWS_MAX: usize = 1 << 20;

/// Maximum size of all lines of a block. Its distinct metadata has the same limit. This is eight times the longest line
/// that a node accepts (4 MiB).
pub const TEXT_BYTES_MAX: usize = 32 << 20;

/// Maximum size of the directory. Each constant text in it occurs in at least [`SHAPE_ROWS_MIN`] rows, so these texts
/// have at most an eighth of the size of all lines.
pub(crate) const DIRECTORY_BYTES_MAX: usize = 32 << 20;

/// Maximum size of all frames of a block when decompressed. They can be larger than the lines: a number with one digit
/// takes nine bytes if another number in its column has many digits after the decimal point.
pub(crate) const FRAMES_BYTES_MAX: usize = 512 << 20;

/// Maximum columns of a block. This limits the memory of an opened directory.
pub(crate) const COLUMNS_MAX: usize = 1 << 18;

/// Maximum columns of the shapes of one split.
pub(crate) const SPLIT_COLUMNS_MAX: usize = 1 << 16;

/// Minimum rows of a shape, of a table and of a field. Lines with a rarer shape are stored without splitting them.
pub(crate) const SHAPE_ROWS_MIN: u32 = 8;

/// Maximum holes of a shape.
pub(crate) const HOLES_MAX: usize = 4000;

/// Maximum values of a line in a table.
pub(crate) const ROW_VALUES_MAX: usize = 4096;

/// Maximum nesting of the objects in a table, including the outermost one.
pub(crate) const DEPTH_MAX: usize = 32;

/// Maximum objects and fields of a table that have a key. The rarest members share columns.
pub(crate) const NODES_MAX: usize = 2048;

/// Maximum size of a key that gets a field, with its quotes and the white space around it.
pub(crate) const LEAD_BYTES_MAX: usize = 256;
