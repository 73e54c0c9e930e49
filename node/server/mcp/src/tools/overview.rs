//! `overview`: the numbers of lines and errors, over time and by service.

use std::time::Duration;

use logmesh_logql::LogExpr;
use schemars::JsonSchema;
use serde::Deserialize;

use super::Tool;
use crate::answer::{Failure, List, ROWS_MAX};
use crate::call::{Call, SECOND_NANOS, Selection, show_levels};
use crate::text::{name, time};
use crate::why::explain;

/// Start here. Returns the exact numbers of lines by level and over time, and the services with the most errors and lines.
#[derive(Deserialize, JsonSchema)]
pub(super) struct Overview {
    #[serde(flatten)]
    selection: Selection,
}

#[derive(Deserialize)]
struct Counts {
    distinct: u64,
    values: Vec<(String, u64)>,
}

impl Tool for Overview {
    async fn run(self, call: &mut Call) -> Result<(), Failure> {
        let log = call.select(&self.selection, &[]).await?;
        let step = call.range.nanos().div_ceil(STEPS * SECOND_NANOS) * SECOND_NANOS;
        let levels = call.levels(&log, step).await?;
        call.fact("matching lines", show_levels(levels.iter().map(|(level, steps)| (level, steps.iter().sum()))));
        if levels.values().flatten().all(|lines| *lines == 0) {
            explain(call, &self.selection.query, &log).await;
            return Ok(());
        }
        let steps = (0..call.range.nanos().div_ceil(step)).map(|at| {
            let lines = levels.iter().filter_map(|(level, steps)| Some((level, *steps.get(at as usize)?)));
            format!("{} {}", time(call.range.start.saturating_add(Duration::from_nanos(at * step))), show_levels(lines))
        });
        let steps = List::new(format!("lines in the {}s from each time", step / SECOND_NANOS), steps);
        call.list(steps);
        let errors = call.words(&[("words", "level:>=error"), ("query", &log.to_string())]).await?;
        services(call, &errors, "lines with the level error or worse, by service").await?;
        services(call, &log, "lines by service").await
    }
}

async fn services(call: &mut Call, log: &LogExpr, title: &str) -> Result<(), Failure> {
    let parameters = [("query", &*log.to_string()), ("field", "service_name"), ("limit", &ROWS_MAX.to_string())];
    let Counts { distinct, values } = call.read("/logmesh/v1/counts/values", &parameters, "/data").await?;
    let rows = values.iter().map(|(service, lines)| format!("{lines} {}", name(service)));
    call.list(List::new(title, rows).of(Some(distinct)));
    Ok(())
}

/// Number of parts into which the range is divided.
const STEPS: u64 = 12;
