//! Runs an automaton over lines without rebuilding them. It reads each constant text once for all rows in the same state,
//! and skips columns whose characters cannot affect the result. For most regular expressions, few columns are left.

use std::cell::RefCell;

use logmesh_base::captures::Hole;
use logmesh_base::rows::Automaton;

use crate::block::Block;
use crate::codes::number;
use crate::column::{Column, Shape, Shapes};
use crate::error::BlockError;
use crate::frames::Frames;
use crate::holes::ANY;
use crate::load::{Loaded, Places};
use crate::members::members;
use crate::reachable::Reachable;
use crate::rows::RowSet;

impl Block<'_> {
    /// Returns the rows of `within` whose lines match the automaton.
    pub fn accepted(&self, automaton: &dyn Automaton, within: &RowSet) -> Result<RowSet, BlockError> {
        if within.is_empty() {
            return Ok(RowSet::none());
        }
        let reader = Reader::new(&self.frames, automaton);
        let lines = &self.directory.lines;
        let places = if lines.shapes.len() > 1 { Some(self.places()?) } else { None };
        let states = reader.read_shapes(
            (lines, places),
            within,
            States::equal(automaton.start()),
            After { text: &[], ends_line: true },
        )?;
        let matches: Vec<bool> = states.distinct.iter().map(|state| automaton.matches(*state)).collect();
        if matches.iter().all(|matches| *matches) {
            return Ok(within.clone());
        }
        let mut place = 0;
        Ok(within.clone().filter(self.row_count, |_| {
            place += 1;
            matches[states.code(place - 1)]
        }))
    }
}

/// Returns the state after each of these values of a column.
pub(crate) fn final_states(
    frames: &Frames<'_>,
    automaton: &dyn Automaton,
    column: &Column,
    rows: (&RowSet, usize),
) -> Result<States, BlockError> {
    let (states, after) = (States::equal(automaton.start()), After { text: &[], ends_line: false });
    Reader::new(frames, automaton).read_column(column, rows, states, after)
}

/// The state of the automaton in each of the selected rows.
#[derive(Clone)]
pub(crate) struct States {
    /// For each row, the index of its state in `distinct`. `None` if all rows have the first state.
    of: Option<Vec<u32>>,
    pub(crate) distinct: Vec<u32>,
}

/// Reads columns with an automaton.
pub(crate) struct Reader<'b, 'a> {
    pub(crate) frames: &'b Frames<'a>,
    pub(crate) automaton: &'b dyn Automaton,
    reachable: RefCell<Reachable<'b>>,
}

/// The constant text after a value.
#[derive(Clone, Copy)]
pub(crate) struct After<'a> {
    pub(crate) text: &'a [u8],
    /// Whether the line ends after the text.
    pub(crate) ends_line: bool,
}

impl<'b, 'a> Reader<'b, 'a> {
    fn new(frames: &'b Frames<'a>, automaton: &'b dyn Automaton) -> Self {
        Self { frames, automaton, reachable: RefCell::new(Reachable::new(automaton)) }
    }

    /// Reads the values of `rows`. `places` has the place of each row, and may be `None` if there is only one shape.
    fn read_shapes(
        &self,
        (shapes, places): (&Shapes, Option<&Places>),
        rows: &RowSet,
        states: States,
        after: After<'_>,
    ) -> Result<States, BlockError> {
        let members = members(places, shapes.shapes.len(), rows);
        if let ([shape], [all]) = (&shapes.shapes[..], &members[..]) {
            return self.read_shape(shape, &all.rows, states, after);
        }
        let mut reached = Vec::new();
        for (shape, members) in shapes.shapes.iter().zip(members).filter(|(_, members)| !members.rows.is_empty()) {
            let before = match (&states.of, &members.places) {
                (Some(_), Some(places)) => self.states(places.iter().map(|place| states.get(*place as usize))),
                (None, _) | (_, None) => states.clone(),
            };
            let states = self.read_shape(shape, &members.rows, before, after)?;
            let each = (0..members.rows.len(shape.row_count)).map(|at| states.get(at)).collect();
            members.assign(each, &mut reached, 0);
        }
        Ok(self.states(reached.into_iter()))
    }

    /// Reads these rows of a shape.
    pub(crate) fn read_shape(
        &self,
        shape: &Shape,
        rows: &RowSet,
        mut states: States,
        after: After<'_>,
    ) -> Result<States, BlockError> {
        let mut constants = shape.skeleton.split(|byte| *byte == 0);
        let mut before = constants.next().unwrap_or_default();
        self.read_constant(before, &mut states);
        for (at, (column, constant)) in shape.columns.iter().zip(constants).enumerate() {
            if states.distinct.iter().all(|state| self.reachable.borrow().is_final(*state)) {
                break;
            }
            let known = shape.kind.hole(std::mem::replace(&mut before, constant));
            let after = match (at + 1 == shape.columns.len(), constant) {
                (true, []) => after,
                (is_last, text) => After { text, ends_line: is_last && after.text.is_empty() && after.ends_line },
            };
            states = self.read_hole((column, &known), (rows, shape.row_count), states, after)?;
            self.read_constant(constant, &mut states);
            if states.distinct.iter().all(|state| *state == states.distinct[0]) {
                states.of = None;
                states.distinct.truncate(1);
            }
        }
        Ok(states)
    }

    fn read_constant(&self, text: &[u8], states: &mut States) {
        states.distinct.iter_mut().for_each(|state| *state = self.automaton.read(*state, text));
    }

    /// Reads these rows of a column.
    pub(crate) fn read_column(
        &self,
        column: &Column,
        rows: (&RowSet, usize),
        states: States,
        after: After<'_>,
    ) -> Result<States, BlockError> {
        self.read_hole((column, &ANY), rows, states, after)
    }

    /// Reads these rows of a column whose values are known to have certain properties.
    fn read_hole(
        &self,
        (column, known): (&Column, &Hole),
        (rows, row_count): (&RowSet, usize),
        mut states: States,
        after: After<'_>,
    ) -> Result<States, BlockError> {
        // The state of the rows whose values need not be read, for each state before the column.
        let mut stand_ins = Vec::new();
        if !matches!(column, Column::Constant(_)) {
            let (hole, mut reachable) = (column.hole(known), self.reachable.borrow_mut());
            let mut stand_in = |state: u32| reachable.stand_in(state, &hole, |state| self.effect(state, after));
            if let [state] = &mut states.distinct[..]
                && let Some(next) = stand_in(*state)
            {
                *state = next;
                return Ok(states);
            }
            stand_ins.extend(states.distinct.iter().map(|state| stand_in(*state)));
            if let Some(distinct) = stand_ins.iter().copied().collect() {
                return Ok(States { distinct, ..states });
            }
        }
        match column {
            Column::Constant(value) => {
                self.read_constant(value, &mut states);
                Ok(states)
            }
            Column::Split(split) => {
                let places = if split.shapes.len() > 1 { Some(split.places(self.frames)?) } else { None };
                self.read_shapes((split, places.as_ref()), rows, states, after)
            }
            Column::Table(table) => crate::table::automaton::read(self, table, rows),
            Column::Indexed { indexes, count, values } if states.of.is_none() && rows.len(row_count) > *count => {
                let of_values = self.read_column(values, (&RowSet::All, *count), states, after)?;
                let indexes = indexes.indexes(self.frames, *count)?;
                Ok(self.states(rows.iter(row_count).map(|row| of_values.get(indexes[row] as usize))))
            }
            Column::Dictionary { .. }
            | Column::Number { .. }
            | Column::Hexadecimal { .. }
            | Column::Strings(_)
            | Column::Indexed { .. } => {
                let places = rows.iter(row_count).enumerate();
                match column.load(self.frames)? {
                    Loaded::Dictionary { indexes, values } => {
                        // The state after each value, for each state before it.
                        let mut known = vec![None; states.distinct.len() * values.len()];
                        Ok(self.states(places.map(|(place, row)| {
                            let (code, index) = (states.code(place), usize::from(indexes[row]));
                            let next = || self.automaton.read(states.distinct[code], values.get(index));
                            *known[code * values.len() + index].get_or_insert_with(next)
                        })))
                    }
                    loaded => {
                        let mut text = Vec::new();
                        Ok(self.states(places.map(|(place, row)| {
                            let code = states.code(place);
                            if let Some(state) = stand_ins[code] {
                                return state;
                            }
                            text.clear();
                            loaded.print(row, &mut text);
                            self.automaton.read(states.distinct[code], &text)
                        })))
                    }
                }
            }
        }
    }

    /// Collects the state of each row.
    pub(crate) fn states(&self, states: impl Iterator<Item = u32>) -> States {
        let (of, distinct) = number(states.map(u64::from), self.automaton.states_end().into());
        let distinct: Vec<u32> = distinct.into_iter().map(|state| state as u32).collect();
        States { of: (distinct.len() > 1).then_some(of), distinct }
    }

    /// Returns the state that the text after a value leads to, or at the end of the line whether it matches.
    fn effect(&self, state: u32, after: After<'_>) -> u32 {
        let state = self.automaton.read(state, after.text);
        if after.ends_line { u32::from(self.automaton.matches(state)) } else { state }
    }
}

impl States {
    /// Returns the same state for all rows.
    pub(crate) fn equal(state: u32) -> Self {
        Self { of: None, distinct: vec![state] }
    }

    /// Returns the state of a row.
    fn get(&self, place: usize) -> u32 {
        self.distinct[self.code(place)]
    }

    /// Returns the index of a row's state in `distinct`.
    pub(crate) fn code(&self, place: usize) -> usize {
        self.of.as_ref().map_or(0, |of| of[place] as usize)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{any, prop_assert_eq, proptest};

    use super::*;
    use crate::tests::{encode, lines, open};

    /// Every byte changes most states.
    struct Remainder(u32);

    impl Automaton for Remainder {
        fn start(&self) -> u32 {
            1
        }

        fn read(&self, state: u32, text: &[u8]) -> u32 {
            text.iter().fold(state, |state, byte| (state * 3 + u32::from(*byte)) % self.0)
        }

        fn matches(&self, state: u32) -> bool {
            state.is_multiple_of(2)
        }

        fn states_end(&self) -> u32 {
            self.0
        }
    }

    /// Looks for two characters, the second anywhere after the first. Most characters do not change its state.
    struct Pair([u8; 2]);

    impl Automaton for Pair {
        fn start(&self) -> u32 {
            0
        }

        fn read(&self, state: u32, text: &[u8]) -> u32 {
            text.iter().fold(state, |state, byte| state + u32::from(self.0.get(state as usize) == Some(byte)))
        }

        fn matches(&self, state: u32) -> bool {
            state == 2
        }

        fn states_end(&self) -> u32 {
            3
        }
    }

    proptest! {
        #[test]
        fn columns_give_the_same_result_as_lines(
            lines in lines(), selected in vec(any::<bool>(), 200), all: bool, modulus in 2u32..12, places: [usize; 2],
        ) {
            let encoded = encode(&lines);
            let block = open(&encoded.bytes, lines.len()).unwrap();
            let chosen = (0..lines.len()).filter(|row| all || selected[row % 200]);
            let within = if all { RowSet::All } else { RowSet::Some(chosen.clone().map(|row| row as u32).collect()) };
            let bytes = lines.concat();
            let pair = places.map(|place| place.checked_rem(bytes.len()).map_or(0, |at| bytes[at]));
            for automaton in [&Remainder(modulus) as &dyn Automaton, &Pair(pair)] {
                let matches = |row: &usize| automaton.matches(automaton.read(automaton.start(), &lines[*row]));
                let expected: Vec<usize> = chosen.clone().filter(matches).collect();
                let accepted = block.accepted(automaton, &within).unwrap();
                prop_assert_eq!(accepted.iter(lines.len()).collect::<Vec<_>>(), expected);
            }
        }
    }
}
