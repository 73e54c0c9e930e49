//! Describes how a log query picks its lines, so that the store rebuilds only those that can be in the result.

use logmesh_protocol::rows::{Needs, Picking, Rows, Structure, Template};
use logmesh_protocol::time::Timestamp;
use parking_lot::Mutex;

use super::outcomes::Outcomes;
use crate::ast::Stage;
use crate::interrupt::Interrupt;
use crate::pipeline::{Fields, Output, Pairs, Pipeline, RowLabels};
use crate::plan::{NeededFields, QueryParams};

/// How a log query picks its lines. Threads can share it.
#[derive(Debug)]
pub struct Picker {
    /// The stages up to the last filter, without the line filters that the store applies.
    stages: Vec<Stage>,
    fields: Option<NeededFields>,
    limit: Option<usize>,
    now: Timestamp,
    interrupt: Interrupt,
    /// The compiled stages that no thread uses at the moment.
    idle: Mutex<Vec<Pipeline>>,
}

impl Picker {
    pub(crate) fn new(stages: &[Stage], params: &QueryParams, interrupt: &Interrupt) -> Self {
        let last = stages.iter().rposition(|stage| matches!(stage, Stage::LabelFilter(_) | Stage::LineFilter(_)));
        let stages = stages[..last.map_or(0, |last| last + 1)].to_vec();
        Self {
            fields: NeededFields::of_filters(&stages),
            stages,
            // With an interval, the result skips lines.
            limit: params.interval.is_none().then_some(params.limit as usize),
            now: params.end,
            interrupt: interrupt.clone(),
            idle: Mutex::default(),
        }
    }

    fn compile(&self) -> Pipeline {
        let pipeline = Pipeline::new(&self.stages, &Output::FilterOnly);
        pipeline.expect("the runner has compiled the same stages").at(self.now).until(self.interrupt.clone())
    }

    fn filter(&self, pipeline: &mut Pipeline, rows: &Rows) -> Vec<u32> {
        let (needs_metadata, needs_lines) = (pipeline.needs_metadata(rows), self.needs() == Some(Needs::Lines));
        let (mut metadata, mut fields) = (Pairs::default(), Fields::default());
        let (mut outcomes, mut passing) = (Outcomes::new(rows, needs_metadata), Vec::new());
        for stream in &rows.streams {
            outcomes.begin(&stream.labels, pipeline);
            let mut keeps = |row: usize, text: &[u8]| {
                metadata.set_metadata(&stream.labels, if needs_metadata { rows.metadata_of(row) } else { &[] });
                fields.clear();
                let (metadata, fields, timestamp) = (&metadata, &mut fields, rows.timestamps[row]);
                let mut labels = RowLabels { stream: &stream.labels, metadata, fields, timestamp };
                !self.interrupt.is_raised() && pipeline.keeps(text, &mut labels)
            };
            let passes = |row: &usize| match outcomes.find(*row) {
                Some(known) => known,
                None if needs_lines => keeps(*row, rows.line(*row)),
                None => outcomes.insert(*row, keeps(*row, outcomes.text(*row))),
            };
            passing.extend(stream.rows.clone().filter(passes).map(|row| row as u32));
        }
        passing
    }
}

impl Picking for Picker {
    fn limit(&self) -> Option<usize> {
        self.limit
    }

    fn needs(&self) -> Option<Needs> {
        (!self.stages.is_empty()).then(|| match self.fields {
            Some(_) => Needs::Excerpts,
            None if self.stages.iter().any(Stage::reads_line) => Needs::Lines,
            None => Needs::Metadata,
        })
    }

    fn shorten(&self, structure: &Structure<'_>) -> Option<Template> {
        self.fields.as_ref()?.shorten(structure)
    }

    fn passing(&self, rows: &Rows) -> Vec<u32> {
        let idle = self.idle.lock().pop();
        let mut pipeline = idle.unwrap_or_else(|| self.compile());
        let passing = self.interrupt.within(|| self.filter(&mut pipeline, rows));
        self.idle.lock().push(pipeline);
        passing
    }
}
