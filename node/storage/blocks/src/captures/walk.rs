//! Reads all selected lines of a shape at once. Rows stay in one group as long as the reader makes the same progress in
//! them. A column is read only if the progress depends on its values.

use std::ops::Range;
use std::rc::Rc;

use hashbrown::HashTable;
use logmesh_base::captures::{CaptureReader, Hole, Part, Progress, Status};

use super::outline::{HoleValues, Outline, position};
use crate::bytes::hash;
use crate::column::{Column, Shape, Shapes};
use crate::error::BlockError;
use crate::frames::Frames;
use crate::holes::byte_set;
use crate::load::Loaded;

/// Reads the shapes of a block.
pub(super) struct Walk<'b, 'a> {
    pub(super) frames: &'b Frames<'a>,
    pub(super) reader: Box<dyn CaptureReader + 'b>,
    /// The steps of the last shape.
    pub(super) outline: Outline<'b>,
    pub(super) seed: u64,
}

/// Rows with equal progress.
pub(super) struct Group {
    pub(super) progress: Progress,
    pub(super) members: Vec<Member>,
}

/// A selected row.
#[derive(Clone, Copy)]
pub(super) struct Member {
    /// Its index within its shape.
    pub(super) row: u32,
    /// Its index among all selected rows.
    pub(super) place: u32,
}

/// Groups with distinct progress.
struct Groups {
    groups: Vec<Group>,
    table: HashTable<(u64, usize)>,
    seed: u64,
}

impl<'b> Walk<'b, '_> {
    /// Reads these rows of a shape to their end. No returned group is [`Status::Open`].
    pub(super) fn shape(&mut self, shape: &'b Shape, members: Vec<Member>) -> Result<Vec<Group>, BlockError> {
        let steps = self.outline.begin(shape);
        let progress = self.reader.start();
        self.steps(steps, Group { progress, members })
    }

    fn steps(&mut self, steps: Range<usize>, group: Group) -> Result<Vec<Group>, BlockError> {
        let (mut open, mut ended) = (vec![group], Vec::new());
        for step in steps {
            ended.extend(open.extract_if(.., |group| group.progress.status != Status::Open));
            if open.is_empty() {
                break;
            }
            let after = self.outline.after(step);
            let Some(hole) = self.outline.hole(step) else {
                open.iter_mut().for_each(|group| self.reader.read(&mut group.progress, after));
                continue;
            };
            let is_stuck = |group: &mut Group| !self.reader.skip(&mut group.progress, &hole, position(step), after);
            let stuck: Vec<Group> = open.extract_if(.., is_stuck).collect();
            if stuck.is_empty() && open.len() == 1 {
                continue;
            }
            let mut next = Groups { groups: Vec::new(), table: HashTable::new(), seed: self.seed };
            open.into_iter().for_each(|group| next.add(group));
            match self.outline.column(step) {
                _ if stuck.is_empty() => {}
                Some(Column::Split(split)) if !self.outline.is_nested(step) => {
                    self.split(step, split, stuck, &mut next)?
                }
                _ => stuck.into_iter().try_for_each(|group| self.values(step, &hole, group, &mut next))?,
            }
            open = next.groups;
        }
        open.append(&mut ended);
        Ok(open)
    }

    /// Reads a column that has shapes of its own, and the text after it.
    fn split(
        &mut self,
        step: usize,
        split: &'b Shapes,
        groups: Vec<Group>,
        next: &mut Groups,
    ) -> Result<(), BlockError> {
        let places = Rc::new(split.places(self.frames)?);
        let mut nested: Vec<(Option<Range<usize>>, Vec<Member>)> = vec![(None, Vec::new()); split.shapes.len()];
        for Group { progress, members } in groups {
            let mut present = Vec::new();
            for member in members {
                let shape = usize::from(places.shape[member.row as usize]);
                if nested[shape].1.is_empty() {
                    present.push(shape);
                }
                nested[shape].1.push(member);
            }
            for shape in present {
                let (steps, members) = &mut nested[shape];
                let steps = match steps {
                    Some(steps) => steps,
                    None => steps.insert(self.outline.nest(step, &split.shapes[shape], &places)?),
                };
                let group = Group { progress: progress.clone(), members: std::mem::take(members) };
                self.steps(steps.clone(), group)?.into_iter().for_each(|group| next.add(group));
            }
        }
        Ok(())
    }

    /// Reads the values of a hole, and the text after it.
    fn values(&mut self, step: usize, hole: &Hole, group: Group, next: &mut Groups) -> Result<(), BlockError> {
        let (values, after) = (self.outline.values(step, self.frames)?, self.outline.after(step));
        let similar = Similar::new(values, hole, &group.members);
        let keys_end = values.keys_end.filter(|end| *end <= 4 * group.members.len() as u64);
        // The next group of each key, and of each class of similar values.
        let mut by_key = vec![None; keys_end.unwrap_or(0) as usize];
        let mut by_class = [None; CLASSES];
        let (mut text, mut progress) = (Vec::new(), Progress::default());
        let mut find = |row: u32, next: &mut Groups| {
            text.clear();
            values.print(row, &mut text);
            let skipped = similar.class(text.len()).and_then(|(class, hole)| {
                *by_class[class].get_or_insert_with(|| {
                    let mut progress = group.progress.clone();
                    self.reader.skip(&mut progress, &hole, position(step), after).then(|| next.find(&progress))
                })
            });
            skipped.unwrap_or_else(|| {
                (progress.status, progress.state) = (group.progress.status, group.progress.state);
                progress.positions.clone_from(&group.progress.positions);
                self.reader.read(&mut progress, Part { text: &text, position: position(step), ends_line: false });
                self.reader.read(&mut progress, after);
                next.find(&progress)
            })
        };
        for member in &group.members {
            let at = match keys_end.and_then(|_| by_key.get_mut(values.key(member.row) as usize)) {
                Some(known) => *known.get_or_insert_with(|| find(member.row, next)),
                None => find(member.row, next),
            };
            next.groups[at].members.push(*member);
        }
        Ok(())
    }
}

/// Classes of values about which more is known than about their whole column.
enum Similar {
    None,
    /// The numbers of each length.
    Numbers(Hole),
    /// The strings that are not empty.
    Strings(Hole),
}

impl Similar {
    fn new(values: &HoleValues<'_>, hole: &Hole, members: &[Member]) -> Self {
        match &values.loaded {
            Loaded::Numbers { .. } if hole.shortest < hole.longest => Self::Numbers(*hole),
            Loaded::Strings(texts) if members.len() >= SURVEY_ROWS_MIN => {
                let (mut seen, mut shortest, mut longest) = ([false; 256], u32::MAX, 0);
                for text in members.iter().map(|member| texts.get(values.index(member.row))) {
                    text.iter().for_each(|byte| seen[usize::from(*byte)] = true);
                    shortest = if text.is_empty() { shortest } else { shortest.min(text.len() as u32) };
                    longest = longest.max(text.len() as u32);
                }
                Self::Strings(Hole { bytes: byte_set(|byte| seen[usize::from(byte)]), shortest, longest })
            }
            _ => Self::None,
        }
    }

    /// Returns the class of a value with this length, and the properties of this class.
    fn class(&self, len: usize) -> Option<(usize, Hole)> {
        match self {
            Self::None => None,
            Self::Numbers(hole) => {
                (len < CLASSES).then_some((len, Hole { shortest: len as u32, longest: len as u32, ..*hole }))
            }
            Self::Strings(hole) => (len > 0).then_some((0, *hole)),
        }
    }
}

impl Groups {
    fn add(&mut self, mut group: Group) {
        let at = self.find(&group.progress);
        let members = &mut self.groups[at].members;
        if members.len() < group.members.len() {
            std::mem::swap(members, &mut group.members);
        }
        members.append(&mut group.members);
    }

    /// Returns the index of the group with this progress, after adding it if necessary.
    fn find(&mut self, progress: &Progress) -> usize {
        let first = self.seed ^ u64::from(progress.state);
        let hashed = progress.positions.iter().fold(hash(&[], first), |seed, at| hash(&at.to_le_bytes(), seed));
        if let Some((_, at)) = self.table.find(hashed, |(_, at)| self.groups[*at].progress == *progress) {
            return *at;
        }
        self.table.insert_unique(hashed, (hashed, self.groups.len()), |(hashed, _)| *hashed);
        self.groups.push(Group { progress: progress.clone(), members: Vec::new() });
        self.groups.len() - 1
    }
}

/// Maximum classes of similar values. Numbers have fewer characters.
const CLASSES: usize = 24;
/// Minimum rows for which it pays to find out which bytes their strings have. A guess.
const SURVEY_ROWS_MIN: usize = 128;
