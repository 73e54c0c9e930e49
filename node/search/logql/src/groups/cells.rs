//! The values of groups over time. Memory depends on the data, not on the number of groups times the number of steps.
//!
//! Each group has one open cell. A value for other steps moves that cell to a log, which is sorted at the end. Once the
//! log is as large as a cell for each group and pane would be, the groups get these cells, and the log stops growing.

use super::key;
use super::keys::{Keys, NO_GROUP};

/// The cells of all groups.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Cells<T> {
    /// 2^`shift` cells for each group. The lowest bits of the number of a pane select one. Some are vacant.
    open: Vec<Cell<T>>,
    shift: u32,
    /// The shift with which each pane has a cell.
    dense_shift: u32,
    /// The number of open cells beyond which groups have only one again.
    dense_max: usize,
    /// Cells in no particular order. A group can have several with the same span.
    closed: Vec<Cell<T>>,
    /// The number of closed cells below which they are not combined.
    closed_min: usize,
    /// Whether [`Cells::sorted`] has no work to do on the closed cells.
    is_sorted: bool,
    groups: usize,
    heap_bytes: usize,
}

/// A value of a group for some steps.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Cell<T> {
    pub(crate) group: u32,
    pub(crate) span: Span,
    pub(crate) value: T,
}

/// The steps `from..to`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Span {
    pub(crate) from: u16,
    pub(crate) to: u16,
}

/// The content of a cell. The default has no effect in a merge.
pub(crate) trait Value: Default {
    fn merge(&mut self, other: Self);

    /// Returns the approximate memory that the value has allocated.
    #[inline]
    fn heap_bytes(&self) -> usize {
        0
    }

    /// Frees memory.
    fn shrink(&mut self) {}
}

impl<T: Value> Cells<T> {
    /// Returns no cells. The numbers of panes are less than `panes`.
    pub(crate) fn new(panes: usize) -> Self {
        Self {
            open: Vec::new(),
            shift: 0,
            dense_shift: panes.next_power_of_two().ilog2(),
            dense_max: 0,
            closed: Vec::new(),
            closed_min: CLOSED_MIN,
            is_sorted: true,
            groups: 0,
            heap_bytes: 0,
        }
    }

    /// Returns cells in any order, whose groups are less than `groups`.
    pub(super) fn unsorted(cells: Vec<Cell<T>>, groups: usize) -> Self {
        Self { closed: cells, is_sorted: false, groups, ..Self::new(1) }
    }

    /// Returns the number of cells, including vacant ones and those that are not combined yet.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.open.len() + self.closed.len()
    }

    /// Returns the approximate memory in use.
    #[inline]
    pub(crate) fn size_bytes(&self) -> usize {
        self.len() * size_of::<Cell<T>>() + self.heap_bytes
    }

    /// Adds a value to a group.
    #[inline(always)]
    pub(crate) fn add(&mut self, group: usize, span: Span, value: T) {
        self.update(group, span, |own| own.merge(value));
    }

    /// Changes one of the cells of a group with this span.
    #[inline(always)]
    pub(crate) fn update(&mut self, group: usize, span: Span, change: impl FnOnce(&mut T)) {
        let mut slot = self.slot(group, span);
        if self.open.get(slot).is_none_or(|cell| cell.span != span) {
            slot = self.begin(group, span);
        }
        let value = &mut self.open[slot].value;
        let before = value.heap_bytes();
        change(value);
        let after = value.heap_bytes();
        if after != before {
            self.heap_bytes = (self.heap_bytes + after).saturating_sub(before);
        }
    }

    /// Adds the cells of `other`. `places` has the new index of each of its groups, or [`NO_GROUP`].
    pub(crate) fn merge(&mut self, other: Self, places: &[u32]) {
        for cell in other.closed.into_iter().chain(other.open) {
            if let Some(group) = places.get(cell.group as usize).filter(|group| **group != NO_GROUP) {
                self.add(*group as usize, cell.span, cell.value);
            }
        }
    }

    /// Returns a copy with other values, which must not allocate.
    pub(super) fn map(&mut self, change: impl Fn(&T) -> T) -> Self {
        let cells = self.sorted().iter().map(|cell| Cell { value: change(&cell.value), ..*cell });
        Self { closed: cells.collect(), ..Self::new(1) }
    }

    /// Returns the value of a group for exactly this span.
    pub(super) fn find(&mut self, group: u32, span: Span) -> Option<&mut T> {
        self.sorted();
        let cell = match self.closed.binary_search_by_key(&(group, span), |cell| (cell.group, cell.span)) {
            Ok(found) => &mut self.closed[found],
            Err(_) => self.open.get_mut(group as usize).filter(|cell| cell.span == span)?,
        };
        Some(&mut cell.value)
    }

    /// Gives each group its index in `places`, and removes those with [`NO_GROUP`]. The order of groups must not change.
    pub(super) fn retain(&mut self, places: &[u32]) {
        self.make_sparse();
        let place = |cell: &mut Cell<T>| cell.group = places.get(cell.group as usize).copied().unwrap_or(NO_GROUP);
        let mut is_kept = places.iter().map(|place| *place != NO_GROUP);
        self.open.retain(|_| is_kept.next() == Some(true));
        self.open.iter_mut().chain(&mut self.closed).for_each(place);
        self.closed.retain(|cell| cell.group != NO_GROUP);
        self.groups = places.iter().rfind(|place| **place != NO_GROUP).map_or(0, |last| *last as usize + 1);
        self.count_heap();
    }

    /// Frees memory.
    pub(crate) fn shrink(&mut self) {
        self.sorted().iter_mut().for_each(|cell| cell.value.shrink());
        self.count_heap();
    }

    /// Returns the cells of each group that has any, sorted by their spans, which all differ.
    pub(crate) fn groups(&mut self) -> impl Iterator<Item = &mut [Cell<T>]> {
        self.sorted().chunk_by_mut(|one, other| one.group == other.group).filter(|cells| cells[0].group != NO_GROUP)
    }

    /// Calls `visit` with the key and the cells of each group. Few groups are visited in the order of their labels, so
    /// that an error names the same series whatever the order of the rows.
    pub(crate) fn visit<E>(
        &mut self,
        keys: &Keys,
        mut visit: impl FnMut(&[u8], &mut [Cell<T>]) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut groups = self.groups().map(|cells| (keys.get(cells[0].group as usize), cells));
        if keys.len() > ORDERED_GROUPS_MAX {
            return groups.try_for_each(|(key, cells)| visit(key, cells));
        }
        let mut groups: Vec<_> = groups.collect();
        groups.sort_unstable_by(|one, other| key::compare(one.0, other.0));
        groups.into_iter().try_for_each(|(key, cells)| visit(key, cells))
    }

    /// Returns all cells in the order of their groups and spans. Vacant ones between them belong to [`NO_GROUP`].
    pub(crate) fn sorted(&mut self) -> &mut [Cell<T>] {
        if self.shift == 0 && self.closed.is_empty() {
            return &mut self.open;
        }
        self.close_all();
        self.combine_closed();
        &mut self.closed
    }

    #[inline]
    fn slot(&self, group: usize, span: Span) -> usize {
        group << self.shift | span.number() as usize & ((1 << self.shift) - 1)
    }

    /// Opens a cell and returns its index.
    #[inline(never)]
    fn begin(&mut self, group: usize, span: Span) -> usize {
        let cell = Cell { group: group as u32, span, value: T::default() };
        self.groups = self.groups.max(group + 1);
        if self.shift == 0 && group == self.open.len() {
            self.open.push(cell);
            return group;
        }
        if self.closed.len() >= self.closed_min.max(self.groups << self.dense_shift >> 1) {
            self.rearrange();
        }
        if self.slot(group, span) >= self.open.len() {
            self.extend_open();
        }
        let slot = self.slot(group, span);
        if self.open[slot].span != span {
            let previous = std::mem::replace(&mut self.open[slot], cell);
            if previous.group != NO_GROUP {
                self.closed.push(previous);
                self.is_sorted = false;
            }
        }
        slot
    }

    #[cold]
    fn extend_open(&mut self) {
        if self.groups << self.shift > self.dense_max {
            self.make_sparse();
        }
        self.open.resize_with(self.groups << self.shift, Cell::vacant);
    }

    /// Shortens the log.
    #[cold]
    fn rearrange(&mut self) {
        if self.shift == self.dense_shift {
            self.combine_closed();
        } else {
            self.close_all();
            self.shift = self.dense_shift;
            self.open.resize_with(self.groups << self.shift, Cell::vacant);
            self.dense_max = 2 * self.open.len().max(CLOSED_MIN);
            for cell in std::mem::take(&mut self.closed) {
                let slot = self.slot(cell.group as usize, cell.span);
                match &mut self.open[slot] {
                    own if own.span == cell.span => own.value.merge(cell.value),
                    own if own.group == NO_GROUP => *own = cell,
                    _ => self.closed.push(cell),
                }
            }
            self.count_heap();
        }
        self.closed_min = CLOSED_MIN.max(2 * self.closed.len());
    }

    fn make_sparse(&mut self) {
        if self.shift > 0 {
            self.close_all();
        }
    }

    fn close_all(&mut self) {
        self.is_sorted &= self.open.is_empty();
        self.closed.extend(std::mem::take(&mut self.open).into_iter().filter(|cell| cell.group != NO_GROUP));
        self.shift = 0;
    }

    /// Sorts the closed cells, and merges those with equal groups and spans.
    fn combine_closed(&mut self) {
        if std::mem::replace(&mut self.is_sorted, true) {
            return;
        }
        let mut starts = vec![0; self.groups + 1];
        self.closed.iter().for_each(|cell| starts[cell.group as usize + 1] += 1);
        (0..self.groups).for_each(|group| starts[group + 1] += starts[group]);
        let mut sorted = Vec::new();
        sorted.resize_with(self.closed.len(), Cell::vacant);
        for cell in std::mem::take(&mut self.closed) {
            let next: &mut usize = &mut starts[cell.group as usize];
            sorted[*next] = cell;
            *next += 1;
        }
        for cells in sorted.chunk_by_mut(|one, other| one.group == other.group) {
            // A stable sort is fast here, because the cells of each stream are in order.
            cells.sort_by_key(|cell: &Cell<T>| u32::from(cell.span.from) << 16 | u32::from(cell.span.to));
        }
        sorted.dedup_by(|next, kept| {
            let is_same = (next.group, next.span) == (kept.group, kept.span);
            if is_same {
                kept.value.merge(std::mem::take(&mut next.value));
            }
            is_same
        });
        self.closed = sorted;
        self.count_heap();
    }

    fn count_heap(&mut self) {
        self.heap_bytes = self.open.iter().chain(&self.closed).map(|cell| cell.value.heap_bytes()).sum();
    }
}

impl<T: Default> Cell<T> {
    fn vacant() -> Self {
        Self { group: NO_GROUP, span: Span { from: u16::MAX, to: u16::MAX }, value: T::default() }
    }
}

impl Span {
    /// Returns the steps `from..to`, which must exist.
    #[inline]
    pub(crate) fn steps((from, to): (usize, usize)) -> Self {
        Self { from: from as u16, to: to as u16 }
    }

    /// Returns a span that stands for a pane, or for a single step, by its number.
    #[inline]
    pub(crate) fn pane(number: u32) -> Self {
        Self { from: 0, to: number as u16 }
    }

    /// Returns the number of the pane.
    #[inline]
    pub(crate) fn number(self) -> u32 {
        u32::from(self.from) + u32::from(self.to)
    }
}

/// Number of closed cells below which rearranging them does not pay.
const CLOSED_MIN: usize = 64;
/// Maximum number of groups that are visited in the order of their labels. Sorting them takes less than 0.1 ms.
const ORDERED_GROUPS_MAX: usize = 256;

const _: () = assert!(2 * crate::plan::POINTS_MAX < u16::MAX as u64, "the number of a pane must fit into a span");

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::vec;
    use proptest::prelude::{prop_assert_eq, proptest};

    use super::*;

    proptest! {
        #[test]
        fn cells_add_up_in_any_arrangement(
            changes in vec((0usize..1_000, 0usize..4, 1usize..4, 0u8..=255), 0..1_500),
            groups in 1usize..60,
        ) {
            let (mut cells, mut expected) = (Cells::new(16), BTreeMap::new());
            for (at, (group, from, len, action)) in changes.into_iter().enumerate() {
                // Later changes have more groups, so that a dense table becomes sparse again.
                let (group, span) = (group % (1 + groups * at / 1_500), Span::steps((from, from + len)));
                cells.add(group, span, 1u64);
                *expected.entry((group as u32, span)).or_insert(0) += 1;
                if action == 0 {
                    cells.shrink();
                } else if action == 1 {
                    let place = |group: u32| if group % 3 == 1 { NO_GROUP } else { group - (group + 1) / 3 };
                    cells.retain(&(0..60).map(place).collect::<Vec<_>>());
                    expected = expected.into_iter().map(|((group, span), count)| ((place(group), span), count)).collect();
                    expected.retain(|(group, _), _| *group != NO_GROUP);
                }
            }
            let found = cells.groups().flatten().map(|cell| ((cell.group, cell.span), cell.value));
            prop_assert_eq!(found.collect::<Vec<_>>(), expected.into_iter().collect::<Vec<_>>());
        }
    }
}
