//! Decoders for the ingest protocols: pure functions from a request's body to chunks (encoded records), grouped by
//! window.
//!
//! A decoder writes the records directly into [`ChunkWriter`](logmesh_base::record::ChunkWriter)s and borrows from
//! the body where it can. A record beyond a limit is adapted if possible, or else rejected with a reason. Only a body
//! that cannot be decoded at all is a [`BodyError`]. [`Limits`] bounds the memory that any body can make a decoder allocate.
//!
//! No decoder reads a clock (`now` is an argument) or any file but a time zone, and no input causes a panic. Bytes
//! that are not UTF-8 are kept as `\xNN`, because a damaged line is better than none.

mod accepted;
mod adapted;
mod body;
pub mod cloudevents;
mod collector;
mod cut;
pub mod elasticsearch;
pub mod encoded;
mod entries;
mod fit;
pub mod forward;
pub mod forwarded;
pub mod framing;
pub mod gelf;
mod json;
mod labels;
mod level;
mod limits;
pub mod lines;
pub mod loki_push;
pub mod members;
mod metadata;
mod msgpack;
mod order;
pub mod otlp;
pub mod records;
mod selector;
mod shift;
pub mod syslog;
pub mod table;
pub mod timestamps;
mod wire;

#[cfg(test)]
mod sample;

pub use accepted::{Accepted, Doubts, Group, Rejected, Untimely};
pub use adapted::Adapted;
pub use body::{BodyError, Form, SNAPPY_FRAMES_MAGIC, decompress};
pub use cut::{MARK as CUT_MARK, pieces};
pub use entries::Arrival;
pub use fit::{CutAt, JOINED_BYTES_MAX, PIECE, decode_unsplit};
pub use labels::{is_name as is_label_name, with_service_name};
pub use level::{LEVEL_SCAN_BYTES, with_first_level};
pub use limits::{Limits, LimitsError};
pub use logmesh_base::moved;
pub use logmesh_text as text;
pub use metadata::TRUNCATED;
pub use order::{GivenTime, Order, Repeats};
pub use shift::Shift;
