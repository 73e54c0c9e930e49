//! The archive.

#[path = "archive/reading.rs"]
mod reading;
#[path = "archive/writing.rs"]
mod writing;
