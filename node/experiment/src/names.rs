//! Numbers the variants and groups of an experiment, so that events and units need no text.

use parking_lot::Mutex;

use crate::JoinError;

/// The names of variants and of groups, in the order in which they were found. Threads share it.
#[derive(Debug, Default)]
pub struct Names(Mutex<[Vec<String>; 2]>);

impl Names {
    /// Returns the names of the variants and of the groups, by their numbers.
    pub fn lists(&self) -> [Vec<String>; 2] {
        self.0.lock().clone()
    }

    /// Adds the [lists](Names::lists) of another scan, and returns the numbers that their names have here.
    pub fn adopt(&self, lists: &[Vec<String>; 2]) -> Result<[Vec<u8>; 2], JoinError> {
        let numbers = |list: usize| lists[list].iter().map(|name| self.number(list, name)).collect::<Result<_, _>>();
        Ok([numbers(VARIANTS)?, numbers(GROUPS)?])
    }

    /// Returns the number of a name in the list [`VARIANTS`] or [`GROUPS`], and adds the name if it is new.
    pub(crate) fn number(&self, list: usize, name: &str) -> Result<u8, JoinError> {
        let names = &mut self.0.lock()[list];
        let at = names.iter().position(|known| known == name).unwrap_or(names.len());
        let (max, error) = [(VARIANTS_MAX, JoinError::Variants), (GROUPS_MAX, JoinError::Groups)][list];
        if at == max {
            return Err(error);
        }
        if at == names.len() {
            names.push(name.to_owned());
        }
        Ok(at as u8)
    }

    /// Returns whether the names of one variant and group sort before those of another pair. Numbers differ between runs, and
    /// names do not.
    pub(crate) fn precedes(&self, one: [u8; 2], other: [u8; 2]) -> bool {
        let lists = self.0.lock();
        let names = |pair: [u8; 2]| [VARIANTS, GROUPS].map(|list| lists[list].get(usize::from(pair[list])));
        names(one) < names(other)
    }
}

pub(crate) const VARIANTS: usize = 0;
pub(crate) const GROUPS: usize = 1;
/// Maximum variants of an experiment. With more, the query fails.
pub const VARIANTS_MAX: usize = 20;
/// Maximum groups of an experiment. With more, the query fails.
pub const GROUPS_MAX: usize = 100;
