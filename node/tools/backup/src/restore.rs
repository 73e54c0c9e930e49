//! The steps of a restore: choose the data, agree on the archive, and send the objects.

mod archive;
mod choose;
mod pending;
mod send;

pub use self::archive::{Archiving, Intent};
pub use self::choose::{Choice, Chosen, Selection};
pub use self::send::{Job, Sending};
