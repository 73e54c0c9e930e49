//! The quality of a model: joins predictions with their labels by id, and computes metrics.
//!
//! A [`Question`] names the fields. A [`Scan`] collects the lines in shards of [`Cases`], which a [`Tally`] adds up. The
//! [`Report`] has the estimates, and the verdict on the requirements.

mod cases;
mod estimate;
mod judge;
mod metric;
mod notes;
mod question;
mod report;
mod scan;
mod scores;
mod tally;

pub use cases::{CaseList, Cases};
pub use estimate::Estimate;
pub use judge::Check;
pub use metric::{METRICS, Metric};
pub use notes::Note;
pub use question::{PARAMETERS, Question, Task};
pub use report::{Bin, Report, Row, Version};
pub(crate) use scan::{CLASSES_MAX, STEPS_MAX};
pub use scan::{CaseNames, Plan, Prediction, Read, Recorder, Scan, Value};
pub(crate) use tally::ROWS_MAX;
pub use tally::Tally;

#[cfg(test)]
mod tests;
