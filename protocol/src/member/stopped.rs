//! Encodes the stop of a node in [`MemberRow::clean`], and decides which answers are complete without the node.
//!
//! Only a node that has said that it is down can be excused. Any other may be cut off, and accept records of any tenant
//! and any time.

use std::ops::RangeInclusive;

use super::{MemberRow, MemberState, MemberTable};
use crate::id::NodeId;
use crate::query::overlaps;
use crate::segment::Window;
use crate::time::TimeRange;

impl MemberRow {
    /// Returns whether the node has weight 0 and left the mesh when it was stopped. It has dropped none of its data, and
    /// joins again at its next start.
    pub fn has_handed_over(&self) -> bool {
        self.state == MemberState::Left && self.clean == Some(HANDED_OVER)
    }

    /// Returns whether the node has stopped with segments that no other node has confirmed.
    pub fn has_unsent(&self) -> bool {
        self.clean.is_some_and(|mark| mark.starts_with(UNSENT))
    }
}

impl MemberTable {
    /// Returns the [`MemberRow::clean`] of a node that stops now, and whose unconfirmed segments lie in `windows`: a tag,
    /// the beginning of the [losses](Self::losses), and the first and the last window. Older releases find that it differs
    /// from the losses, and treat the node as away.
    pub fn unsent_mark(&self, windows: &RangeInclusive<Window>) -> [u8; 16] {
        let [first, last] = [windows.start(), windows.end()].map(|window| window.0.min(WINDOW_MAX).to_be_bytes());
        let bytes = [UNSENT, &self.losses[..LOSSES_BYTES], &first[1..], &last[1..]].concat();
        bytes.try_into().expect("the parts have 16 bytes")
    }

    /// Returns whether answers for `range` are complete without `node`. It must have stopped, other nodes must have
    /// confirmed its segments of that range, and no member or disk may have been lost since.
    pub fn is_excused(&self, node: NodeId, range: &TimeRange) -> bool {
        let Some(row) = self.row(node).filter(|row| row.has_unsent()) else { return self.is_clean(node) };
        let mark = row.clean.unwrap_or_default();
        let (losses, windows) = mark[UNSENT.len()..].split_at(LOSSES_BYTES);
        let [first, last] = [0, 3].map(|at| u32::from_be_bytes([0, windows[at], windows[at + 1], windows[at + 2]]));
        let last = match last {
            _ if planted!(UnsentHoursUntold) => first,
            WINDOW_MAX => u32::MAX,
            last => last,
        };
        // If any of the windows overlaps the range, the one nearest to its start does.
        let nearest = Window::of(range.start).0.min(last).max(first);
        self.losses.starts_with(losses) && !overlaps(Window(nearest), range)
    }
}

/// The value of [`MemberRow::clean`] for a node that [has handed over](MemberRow::has_handed_over).
pub(crate) const HANDED_OVER: [u8; 16] = *b"handed over     ";
/// The first bytes of [`MemberTable::unsent_mark`].
const UNSENT: &[u8] = b"owes";
const LOSSES_BYTES: usize = 6;
/// The last window that three bytes can name. It stands for all later ones.
const WINDOW_MAX: u32 = (1 << 24) - 1;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::Boot;
    use crate::time::Timestamp;

    fn row(number: u8) -> MemberRow {
        MemberRow::joining(NodeId::from_bytes([number; 32]), 1, Boot::from_bytes([1; 16]), String::new(), 0)
    }

    fn hours(first: u32, last: u32) -> TimeRange {
        TimeRange { start: Window(first).start(), end: Window(last).end() }
    }

    #[test]
    fn a_node_with_unsent_records_is_excused_for_other_hours_until_something_is_lost() {
        let (mut table, node) = (MemberTable::new(), row(1).node);
        table.merge([row(1), row(2)]);
        assert!(!table.is_excused(node, &hours(1, 2)), "it may be cut off");
        table.merge([MemberRow { clean: Some(table.unsent_mark(&(Window(500_005)..=Window(500_007)))), ..row(1) }]);
        assert!(!table.is_clean(node) && !table.row(node).unwrap().is_stopped());
        for (first, last, is_excused) in
            [(0, 4, true), (0, 5, false), (6, 6, false), (7, 9, false), (8, 9, true), (0, 9, false)]
        {
            assert_eq!(table.is_excused(node, &hours(500_000 + first, 500_000 + last)), is_excused, "{first} {last}");
        }
        assert!(!table.is_excused(node, &TimeRange { start: Timestamp::MIN, end: Timestamp::MAX }));
        table.depart(row(2).node);
        assert!(!table.is_excused(node, &hours(1, 2)));
        assert!(table.give_up(node) && table.row(node).unwrap().is_given_up());
    }
}
