//! Removes the stages whose output nothing reads, such as a `line_format` in a query that counts lines.

use super::labels::family;
use super::{NeededLabels, Output, compile_template};
use crate::ast::{FormatValue, LabelFormat, Stage};

/// Returns the stages that can affect `output`, or the line if `needs_line`. Keeps all templates that have functions,
/// because their errors affect the result.
pub(crate) fn live_stages(stages: &[Stage], output: &Output<'_>, mut needs_line: bool) -> Vec<Stage> {
    let is_simple = |template: &str| compile_template("line", template).is_ok_and(|template| template.is_simple());
    let mut needed = match output {
        Output::FilterOnly => NeededLabels::default(),
        Output::All => NeededLabels { all: true, names: Vec::new() },
        Output::Names(names) => NeededLabels { all: false, names: names.to_vec() },
    };
    let mut live = Vec::new();
    for stage in stages.iter().rev() {
        let is_dead = |format: &LabelFormat| {
            let is_read = needed.all || needed.names.iter().any(|name| family(name) == family(&format.label));
            !is_read && matches!(&format.value, FormatValue::Template(template) if is_simple(template))
        };
        let is_live = match stage {
            Stage::LineFormat(template) => needs_line || !is_simple(template),
            Stage::Decolorize => needs_line,
            Stage::LabelFormat(formats) => !formats.iter().all(is_dead),
            Stage::LineFilter(filter) => !filter.keeps_all(),
            Stage::Json(_)
            | Stage::Logfmt { .. }
            | Stage::Pattern(_)
            | Stage::Regexp(_)
            | Stage::Unpack
            | Stage::Fields(_)
            | Stage::LabelFilter(_)
            | Stage::LabelsOrWords(..)
            | Stage::Drop(_)
            | Stage::Keep(_) => true,
        };
        if is_live {
            needs_line |= stage.reads_line();
            needed.all |= needed.add(stage).is_err();
            live.push(stage.clone());
        }
    }
    live.reverse();
    live
}
