//! Finds the classes of a column of text with an automaton, and prints only one value of each.

use logmesh_base::rows::Automaton;

use crate::automaton::final_states;
use crate::codes::Coded;
use crate::column::Column;
use crate::error::BlockError;
use crate::frames::Frames;
use crate::rows::RowSet;

impl Column {
    /// Returns the values of `rows`. The first value that leads to a matching state replaces all others that do.
    pub(crate) fn classify(
        &self,
        frames: &Frames<'_>,
        (rows, row_count): (&RowSet, usize),
        automaton: &dyn Automaton,
    ) -> Result<Coded, BlockError> {
        let states = final_states(frames, automaton, self, (rows, row_count))?;
        // The rows whose values are printed, and for each state and each row the one that stands for it.
        let (mut printed, mut firsts) = (Vec::new(), vec![None; states.distinct.len()]);
        let is_class: Vec<bool> = states.distinct.iter().map(|state| automaton.matches(*state)).collect();
        let mut of = Vec::with_capacity(rows.len(row_count));
        for place in 0..rows.len(row_count) {
            let state = states.code(place);
            of.push(firsts[state].unwrap_or_else(|| {
                let at = printed.len() as u32;
                printed.push(rows.row(place));
                firsts[state] = is_class[state].then_some(at);
                at
            }));
        }
        let mut coded = self.code(frames, (&RowSet::Some(printed), row_count))?;
        if let Some(codes) = &mut coded.of {
            of.iter_mut().for_each(|at| *at = codes[*at as usize]);
            *codes = of;
        }
        Ok(coded)
    }
}
