//! The archive.

mod reading;
mod writing;
