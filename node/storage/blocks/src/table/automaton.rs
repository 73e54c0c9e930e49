//! Runs an automaton over the rows of a table, column by column.
//!
//! The state before a field depends on the fields before it. For most automata, however, a field either decides that the
//! line matches, or leaves no trace after the next joint. Only the rows in which a field does something else are printed.

use logmesh_base::rows::Automaton;

use super::print::Others;
use super::{Field, Table};
use crate::automaton::{After, Reader, States};
use crate::error::BlockError;
use crate::rows::RowSet;

/// The effect of reading a field. A row has the greatest effect of its fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Effect {
    /// The next member begins in a neutral state. If there is none, the line does not match.
    None,
    /// The line matches, whatever follows.
    Match,
    /// Anything else.
    Unknown,
}

/// Returns for each selected row a state that matches if and only if its line does.
pub(crate) fn read(reader: &Reader<'_, '_>, table: &Table, rows: &RowSet) -> Result<States, BlockError> {
    let (automaton, total) = (reader.automaton, rows.len(table.row_count));
    if let Some(shape) = table.shape()? {
        return reader.read_shape(shape, rows, States::equal(automaton.start()), After { text: &[], ends_line: true });
    }
    let mut outcomes = Outcomes::new(automaton, table);
    let effects = match &mut outcomes {
        Some(outcomes) => outcomes.effects(reader, rows)?,
        None => vec![Effect::Unknown; total],
    };
    let unknown = rows.iter(table.row_count).zip(&effects).filter(|(_, effect)| **effect == Effect::Unknown);
    let unknown = RowSet::Some(unknown.map(|(row, _)| row as u32).collect());
    let loaded = if unknown.is_empty() { None } else { Some(table.load(reader.frames, &unknown, Others::None)?) };
    let (finals, mut line) = (outcomes.map_or([0; 2], |outcomes| outcomes.finals), Vec::new());
    Ok(reader.states(rows.iter(table.row_count).zip(effects).map(|(row, effect)| match (effect, &loaded) {
        (Effect::Unknown, Some(loaded)) => {
            line.clear();
            loaded.print(row, &mut line);
            automaton.read(automaton.start(), &line)
        }
        (Effect::None | Effect::Match | Effect::Unknown, _) => finals[usize::from(effect == Effect::Match)],
    })))
}

/// Determines the effects of fields.
struct Outcomes<'a> {
    automaton: &'a dyn Automaton,
    table: &'a Table,
    /// The states in which a member begins if no earlier field has an effect.
    neutral: Vec<u32>,
    /// A state in which a line does not match, and one in which it does, if such lines exist.
    finals: [u32; 2],
    /// The effect of each state after a field at some depth.
    known: Vec<((u32, usize), Effect)>,
}

impl<'a> Outcomes<'a> {
    /// Returns `None` if the automaton has too many neutral states, as when it follows the nesting.
    fn new(automaton: &'a dyn Automaton, table: &'a Table) -> Option<Self> {
        let (mut neutral, mut at) = (vec![automaton.read(automaton.start(), table.text(table.open))], 0);
        while let Some(state) = neutral.get(at).copied() {
            let leads = table.objects[1..].iter().map(|object| table.text(object.lead));
            // A pattern that is anchored at the start fails for good in the first field. This digit has the same result.
            let after_field = automaton.read(automaton.read(state, b"0"), table.text(table.comma));
            for next in leads.map(|lead| automaton.read(state, lead)).chain([after_field]) {
                neutral.extend((!neutral.contains(&next)).then_some(next));
            }
            at = (neutral.len() <= NEUTRAL_MAX).then_some(at + 1)?;
        }
        Some(Self { automaton, table, neutral, finals: [0; 2], known: Vec::new() })
    }

    /// Returns the effect of each selected row.
    fn effects(&mut self, reader: &Reader<'_, '_>, rows: &RowSet) -> Result<Vec<Effect>, BlockError> {
        let table = self.table;
        // Rows without fields keep `None`.
        let mut effects = vec![None; rows.len(table.row_count)];
        for field in &table.fields {
            let members = table.members(reader.frames, &field.cells, rows)?;
            if !members.rows.is_empty() {
                let (same, each) = self.of_field(reader, field, &members.rows)?;
                let mut each = each.into_iter();
                members.for_each(field.cells.count, |place, _| {
                    effects[place] = effects[place].max(Some(each.next().unwrap_or(same)));
                });
            }
        }
        let unusual = table.members(reader.frames, &table.joints, rows)?;
        unusual.for_each(table.joints.count, |place, _| effects[place] = None);
        Ok(effects.into_iter().map(|effect| effect.unwrap_or(Effect::Unknown)).collect())
    }

    /// Returns the effect of all these values of a field, or else a list with that of each.
    fn of_field(
        &mut self,
        reader: &Reader<'_, '_>,
        field: &Field,
        values: &RowSet,
    ) -> Result<(Effect, Vec<Effect>), BlockError> {
        let (table, automaton, end) = (self.table, self.automaton, field.form.end());
        let mut entries =
            Vec::from_iter(self.neutral.iter().map(|state| automaton.read(*state, table.text(field.lead))));
        entries.sort_unstable();
        entries.dedup();
        let (column, count, depth) =
            (&table.column(&field.cells)?.1, field.cells.count, table.objects[field.parent].depth);
        let mut each: Vec<Effect> = Vec::new();
        for entry in &entries {
            let after = After { text: end, ends_line: false };
            let exits = reader.read_column(column, (values, count), States::equal(*entry), after)?;
            let effects =
                Vec::from_iter(exits.distinct.iter().map(|exit| self.effect(automaton.read(*exit, end), depth)));
            if entries.len() == 1 && effects.iter().all(|effect| *effect == effects[0]) {
                return Ok((effects[0], each));
            }
            let agreed =
                |at: usize| Some(effects[exits.code(at)]).filter(|new| each.get(at).is_none_or(|old| old == new));
            each = (0..values.len(count)).map(|at| agreed(at).unwrap_or(Effect::Unknown)).collect();
        }
        Ok((Effect::Unknown, each))
    }

    /// Returns the effect of a field that ends in this state and has `depth` nested objects around it.
    fn effect(&mut self, mut state: u32, depth: usize) -> Effect {
        let (automaton, table, key) = (self.automaton, self.table, (state, depth));
        if let Some((_, effect)) = self.known.iter().find(|(other, _)| *other == key) {
            return *effect;
        }
        let is_final =
            |state: u32| automaton.matches(state) && (0..=u8::MAX).all(|byte| automaton.read(state, &[byte]) == state);
        let (mut is_neutral, mut is_match) = (true, true);
        for closed in 0..=depth {
            state = if closed > 0 { automaton.read(state, b"}") } else { state };
            let next = automaton.read(state, table.text(table.comma));
            (is_neutral, is_match) = (is_neutral && self.neutral.contains(&next), is_match && is_final(next));
        }
        let last = automaton.read(state, table.text(table.close));
        let matches = automaton.matches(last);
        self.finals[usize::from(matches)] = last;
        let effect = match (matches, is_neutral, is_match) {
            (false, true, _) => Effect::None,
            (true, _, true) => Effect::Match,
            (false, false, _) | (true, _, false) => Effect::Unknown,
        };
        self.known.extend((self.known.len() < KNOWN_MAX).then_some((key, effect)));
        effect
    }
}

/// Maximum neutral states. A column may be read once for each.
const NEUTRAL_MAX: usize = 3;

/// Maximum effects that are remembered.
const KNOWN_MAX: usize = 64;
