//! Finds the conditions that are line filters. The store applies these without rebuilding lines, or from its counts.

use super::{Function, Input, Slot, Step};
use crate::ast::{LineFilter, LineOp};

/// Returns the filters that a line passes exactly if the condition in a slot holds.
pub(super) fn line_filters(inputs: &[(Slot, Input)], steps: &[Step], slot: Slot) -> Option<Vec<LineFilter>> {
    let call_of = |slot: Slot| {
        steps.iter().find_map(|step| match step {
            Step::Call(function, arguments, into) if *into == slot => Some((function, &arguments[..])),
            _ => None,
        })
    };
    let test_of = |slot: Slot, input: Input| match call_of(slot)? {
        (Function::Test(test), [text]) if inputs.contains(&(*text, input)) => Some(test),
        _ => None,
    };
    let words_of = |slot: &Slot| match &line_filters(inputs, steps, *slot)?[..] {
        [LineFilter { op: LineOp::Words, alternatives }] => Some(alternatives.clone()),
        _ => None,
    };
    let only = |op, alternatives| Some(vec![LineFilter { op, alternatives }]);
    match call_of(slot)? {
        (Function::Coalesce, [line, metadata]) if let Some(test) = test_of(*line, Input::Line) => {
            let filter = test.line_filter().filter(|filter| filter.op == LineOp::Words)?;
            (test_of(*metadata, Input::Metadata)? == test).then(|| vec![filter])
        }
        (Function::Coalesce, any) => {
            only(LineOp::Words, any.iter().map(words_of).collect::<Option<Vec<_>>>()?.concat())
        }
        (Function::Not, [inner]) => only(LineOp::NotWords, words_of(inner)?),
        (Function::All, all) => {
            Some(all.iter().map(|slot| line_filters(inputs, steps, *slot)).collect::<Option<Vec<_>>>()?.concat())
        }
        _ => None,
    }
}
