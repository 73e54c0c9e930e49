//! Numbers names such as variants and groups, so that events and tables need no text.

use parking_lot::Mutex;
use twox_hash::XxHash3_64;

use crate::JoinError;

/// Lists of names, each in the order in which they were found. Threads share it. An experiment has its variants and groups.
#[derive(Debug)]
pub struct Names<const LISTS: usize = 2> {
    lists: Mutex<[Vec<String>; LISTS]>,
    /// The maximum length of each list, which is at most 256, and the error beyond it.
    limits: [(usize, JoinError); LISTS],
}

/// The numbers of the [`Names`] that one thread has met.
#[derive(Debug)]
pub(crate) struct Numbers<'a, const LISTS: usize> {
    names: &'a Names<LISTS>,
    seed: u64,
    /// The hashes and numbers of each list, in the order of the hashes.
    known: [Vec<(u64, u8)>; LISTS],
}

impl<const LISTS: usize> Names<LISTS> {
    pub(crate) fn new(limits: [(usize, JoinError); LISTS]) -> Self {
        Self { lists: Mutex::new(limits.map(|_| Vec::new())), limits }
    }

    /// Returns the names by their numbers.
    pub fn lists(&self) -> [Vec<String>; LISTS] {
        self.lists.lock().clone()
    }

    /// Adds the [lists](Names::lists) of another scan, and returns the numbers that their names have here.
    pub fn adopt(&self, lists: &[Vec<String>; LISTS]) -> Result<[Vec<u8>; LISTS], JoinError> {
        let mut numbers = self.limits.map(|_| Vec::new());
        for (list, names) in lists.iter().enumerate() {
            numbers[list] = names.iter().map(|name| self.number(list, name)).collect::<Result<_, _>>()?;
        }
        Ok(numbers)
    }

    /// Returns the number of a name in a list, and adds the name if it is new.
    pub(crate) fn number(&self, list: usize, name: &str) -> Result<u8, JoinError> {
        if name.len() > NAME_BYTES_MAX {
            return Err(JoinError::LongName);
        }
        let names = &mut self.lists.lock()[list];
        let at = names.iter().position(|known| known == name).unwrap_or(names.len());
        let (max, error) = self.limits[list];
        if at == max {
            return Err(error);
        }
        if at == names.len() {
            names.push(name.to_owned());
        }
        Ok(at as u8)
    }
}

impl Default for Names {
    fn default() -> Self {
        Self::new([(VARIANTS_MAX, JoinError::Variants), (GROUPS_MAX, JoinError::Groups)])
    }
}

impl Names {
    /// Returns whether the names of one variant and group sort before those of another pair. Numbers differ between runs, and
    /// names do not.
    pub(crate) fn precedes(&self, one: [u8; 2], other: [u8; 2]) -> bool {
        let lists = self.lists.lock();
        let names = |pair: [u8; 2]| [VARIANTS, GROUPS].map(|list| lists[list].get(usize::from(pair[list])));
        names(one) < names(other)
    }
}

impl<'a, const LISTS: usize> Numbers<'a, LISTS> {
    pub(crate) fn new(names: &'a Names<LISTS>, seed: u64) -> Self {
        Self { names, seed, known: names.limits.map(|_| Vec::new()) }
    }

    /// Like [`Names::number`], but takes no lock for a name that it has met.
    #[inline]
    pub(crate) fn of(&mut self, list: usize, name: &[u8]) -> Result<u8, JoinError> {
        let hash = if name.is_empty() { 0 } else { XxHash3_64::oneshot_with_seed(self.seed, name) };
        match self.known[list].binary_search_by_key(&hash, |(hash, _)| *hash) {
            Ok(at) => Ok(self.known[list][at].1),
            Err(at) => {
                let number = self.names.number(list, &String::from_utf8_lossy(name))?;
                self.known[list].insert(at, (hash, number));
                Ok(number)
            }
        }
    }
}

pub(crate) const VARIANTS: usize = 0;
pub(crate) const GROUPS: usize = 1;
/// Maximum variants of an experiment. With more, the query fails.
pub const VARIANTS_MAX: usize = 20;
/// Maximum groups of an experiment. With more, the query fails.
pub const GROUPS_MAX: usize = 100;
/// Maximum size of a name, because a report repeats it many times. With a longer one, the query fails.
pub(crate) const NAME_BYTES_MAX: usize = 4 << 10;
