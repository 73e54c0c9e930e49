//! Passes records through the stages of their job. Stages use LogQL's selectors and templates, so the node provides
//! their implementation, and this crate only their settings.

mod settings;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use logmesh_base::time::Timestamp;
use parking_lot::Mutex;

pub use self::settings::{
    DropStage, FailureAction, JsonStage, LogfmtStage, MatchAction, MatchStage, OutputStage, RegexStage, RelabelAction,
    RelabelStage, ReplaceStage, Stage, TemplateStage, TimestampStage,
};
use crate::collected::Record;
use crate::status::SourceStatus;

/// Turns the settings of stages into a pipeline, or returns why they are invalid.
pub type Compile = fn(&[Stage]) -> Result<Box<dyn Pipeline>, String>;

/// The compiled stages of a job.
pub trait Pipeline: Debug + Send {
    /// Changes a record. Returns false if a stage drops it.
    fn run(&mut self, record: &mut Staged<'_>) -> bool;
}

/// A record on its way through the stages.
#[derive(Debug)]
pub struct Staged<'a> {
    /// The labels, which the records of a stream share until a stage changes them.
    pub labels: &'a mut Arc<BTreeMap<String, String>>,
    /// The metadata.
    pub metadata: &'a mut BTreeMap<String, String>,
    /// The line.
    pub line: &'a mut String,
    /// The timestamp according to the source or to a stage. `None` if the record has none.
    pub time: &'a mut Option<Timestamp>,
    /// The time of reading.
    pub now: Timestamp,
    /// Whether a stage has found a field with a timestamp that fits none of its formats, or is in the future.
    pub is_time_unread: bool,
}

/// The pipeline of a job, if it has stages.
#[derive(Debug, Default)]
pub(crate) struct Stages(Option<Mutex<Box<dyn Pipeline>>>);

impl Stages {
    pub(crate) fn new(stages: &[Stage], compile: Compile) -> Result<Self, String> {
        Ok(Self((!stages.is_empty()).then(|| compile(stages)).transpose()?.map(Mutex::new)))
    }

    /// Runs the stages, which can change `time`, the timestamp of the record. Returns false if they drop the record.
    pub(crate) fn apply(
        &self,
        record: &mut Record,
        time: &mut Option<Timestamp>,
        now: Timestamp,
        status: &mut SourceStatus,
    ) -> bool {
        let Some(pipeline) = &self.0 else { return true };
        let Record { labels, metadata, line, .. } = record;
        let mut staged = Staged { labels, metadata, line, time, now, is_time_unread: false };
        let is_kept = pipeline.lock().run(&mut staged);
        status.unread_times += u64::from(is_kept && staged.is_time_unread);
        is_kept
    }
}
