//! Proves that all possible values of a hole have the same effect on an automaton, so that they need not be read.
//!
//! The automaton reads all values at once: it follows each byte that can occur, and joins paths that reach the same
//! state. A tag on which these paths disagree becomes [`VARIES`].

use std::collections::HashMap;

use foldhash::fast::RandomState;
use logmesh_base::captures::{Hole, Part, Progress};

use super::automaton::{Automaton, GAVE_UP};

/// The known effects of holes.
#[derive(Debug, Default)]
pub(super) struct Effects {
    /// By state, hole and following text. `None` if the effect depends on the value.
    known: HashMap<Vec<u8>, Option<Path>, RandomState>,
    /// The paths at the end of a hole, by state and hole. `None` if they are too many.
    paths: HashMap<(u32, Hole), Option<Vec<Path>>, RandomState>,
    /// The size of both tables.
    known_bytes: usize,
    key: Vec<u8>,
    spare: Vec<u64>,
}

/// A state and the tags of its threads. A tag below [`HOLE`] is the index of a tag before the hole.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Path {
    state: u32,
    tags: Vec<u64>,
}

impl Effects {
    /// Applies the effect of a hole at `position` and of the text after it to the state and the positions of `progress`.
    /// Returns false if the effect depends on the value.
    pub(super) fn apply(
        &mut self,
        automaton: &mut Automaton,
        progress: &mut Progress,
        (hole, position): (&Hole, u64),
        after: Part<'_>,
    ) -> bool {
        // Holes that differ only in great lengths share their entry.
        let longest = if hole.longest > COUNTED_BYTES_MAX { u32::MAX } else { hole.longest };
        let hole = Hole { shortest: hole.shortest.min(COUNTED_BYTES_MAX), longest, ..*hole };
        self.key.clear();
        let numbers = [progress.state, hole.shortest, hole.longest, u32::from(after.ends_line)];
        numbers.iter().for_each(|number| self.key.extend_from_slice(&number.to_le_bytes()));
        hole.bytes.iter().for_each(|word| self.key.extend_from_slice(&word.to_le_bytes()));
        self.key.extend_from_slice(after.text);
        let effect = match self.known.get(&self.key) {
            Some(effect) => effect,
            None => {
                if self.known_bytes > KNOWN_BYTES_MAX {
                    (self.known, self.paths, self.known_bytes) = Default::default();
                }
                let paths = self.paths.entry((progress.state, hole)).or_insert_with(|| {
                    let paths = paths(automaton, progress.state, &hole);
                    self.known_bytes += paths.iter().flatten().map(Path::size).sum::<usize>();
                    paths
                });
                let effect = paths.as_ref().and_then(|paths| common_end(automaton, paths, after));
                self.known_bytes += self.key.len() + effect.as_ref().map_or(0, Path::size);
                self.known.entry(self.key.clone()).or_insert(effect)
            }
        };
        let Some(Path { state, tags }) = effect else { return false };
        self.spare.clear();
        self.spare.extend(tags.iter().map(|tag| match *tag {
            ..HOLE => progress.positions[*tag as usize],
            HOLE..AFTER => position + (tag - HOLE),
            AFTER..VARIES => after.position + (tag - AFTER),
            absent => absent,
        }));
        std::mem::swap(&mut progress.positions, &mut self.spare);
        progress.state = *state;
        true
    }
}

impl Path {
    fn size(&self) -> usize {
        size_of::<Self>() + size_of_val(&self.tags[..])
    }
}

/// Returns where the values of a hole can lead, or `None` if there are too many possibilities.
fn paths(automaton: &mut Automaton, state: u32, hole: &Hole) -> Option<Vec<Path>> {
    let mut seen = [false; 512];
    let bytes: Vec<u8> = (0..=u8::MAX)
        .filter(|byte| hole.bytes[usize::from(byte / 64)] >> (byte % 64) & 1 == 1)
        .filter(|byte| !std::mem::replace(&mut seen[automaton.program().class(*byte)], true))
        .collect();
    let tags = (0..(automaton.threads(state) * automaton.program().width()) as u64).collect();
    let mut paths = vec![Path { state, tags }];
    for offset in 0..hole.shortest {
        paths = step(automaton, &paths, &bytes, HOLE + u64::from(offset), Vec::new())?;
    }
    for _ in hole.shortest..hole.longest {
        let longer = step(automaton, &paths, &bytes, VARIES, paths.clone())?;
        if longer == paths {
            break;
        }
        paths = longer;
    }
    Some(paths)
}

/// Returns the path that all of `paths` become after a text, if there is one.
fn common_end(automaton: &mut Automaton, paths: &[Path], after: Part<'_>) -> Option<Path> {
    let mut spare = Vec::new();
    let mut ends = paths.iter().cloned().map(|Path { state, mut tags }| {
        let state = automaton.advance((state, &mut tags), (after.text, after.ends_line), AFTER, &mut spare);
        Path { state, tags }
    });
    let end = ends.next()?;
    (end.state != GAVE_UP && !end.tags.contains(&VARIES) && ends.all(|other| other == end)).then_some(end)
}

/// Continues each path with each byte, and joins the results into `joined`. Returns `None` if they are too many.
fn step(
    automaton: &mut Automaton,
    paths: &[Path],
    bytes: &[u8],
    position: u64,
    mut joined: Vec<Path>,
) -> Option<Vec<Path>> {
    let (mut tags, mut spare) = (Vec::new(), Vec::new());
    for (path, byte) in paths.iter().flat_map(|path| bytes.iter().map(move |byte| (path, *byte))) {
        tags.clone_from(&path.tags);
        let state = automaton.advance((path.state, &mut tags), (&[byte], false), position, &mut spare);
        match joined.iter_mut().find(|other| other.state == state) {
            Some(other) => {
                let differing = other.tags.iter_mut().zip(&tags).filter(|(one, other)| **one != **other);
                differing.for_each(|(tag, _)| *tag = VARIES);
            }
            None => joined.push(Path { state, tags: tags.clone() }),
        }
        if state == GAVE_UP || joined.len() > PATHS_MAX {
            return None;
        }
    }
    Some(joined)
}

/// The position of the first byte of the hole.
const HOLE: u64 = 1 << 32;
/// The position of the first byte after the hole.
const AFTER: u64 = 2 << 32;
/// A position that depends on the value.
const VARIES: u64 = 3 << 32;

/// Maximum length up to which the bytes of a value are counted. Longer values are treated as if they had any length.
const COUNTED_BYTES_MAX: u32 = 40;
/// Maximum states that the values of a hole can lead to. With more, the values are read.
const PATHS_MAX: usize = 48;
/// Size of the known effects from which they are discarded.
const KNOWN_BYTES_MAX: usize = 4 << 20;
