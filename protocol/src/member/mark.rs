//! The mark in the row of a node that is down, and the rule for which answers are complete without the node.
//!
//! An answer needs each [expected](MemberRow::is_expected) node, unless its mark [excuses](MemberTable::is_excused) it. Only a
//! stop excuses a node. Any other node may be cut off, and accept records of any tenant and any time. A stopped node relies on
//! the copies of others, so each [loss](MemberTable::losses) ends the excuse: its disk may then have the last copy.
//!
//! | event | state | mark | answers need the node |
//! |---|---|---|---|
//! | it stops | a member | [`Mark::Stopped`] | after a loss |
//! | it stops with unconfirmed segments | a member | [`Mark::Unsent`] | for their windows, and after a loss |
//! | a node that has confirmed its segments starts from an older disk | unchanged | unchanged, with impossible losses | always |
//! | it has weight 0, and leaves at its stop | left | [`Mark::HandedOver`] | never |
//! | it leaves while a member is away | left | [`Mark::Retired`] | never |
//! | it stays away after [`Mark::Stopped`] | left | [`Mark::Reserve`] | after a loss |
//! | repair has restored its copies, or an operator forgets it | left | [`Mark::Retired`] | never |
//! | it stays away in any other case | departed | [`Mark::GivenUp`] | always |
//! | an operator then forgets it | departed | [`Mark::Forgotten`] | never |
//!
//! Only the state "departed" counts as a loss. Otherwise, each stopped node that departs would end the excuses of the others.

use std::cmp::Ordering;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use super::{MemberRow, MemberState, MemberTable};
use crate::id::NodeId;
use crate::query::overlaps;
use crate::segment::Window;
use crate::time::TimeRange;

/// Why a node is down. It is stored and sent as 16 bytes, and all bytes decode to a mark that encodes to the same bytes.
///
/// Of two rows that are otherwise equal, the one with the greater mark wins a merge. Marks have the order of their bytes,
/// because all releases must choose the same row. This is the order of the variants, except that [`Mark::Stopped`] can lie
/// anywhere. So `Forgotten` wins against `GivenUp`, and `Retired` against `Reserve`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(from = "[u8; 16]", into = "[u8; 16]")]
pub enum Mark {
    /// The members have removed the node, and no operator has confirmed its loss.
    GivenUp,
    /// An operator has confirmed the loss of a node that was given up.
    Forgotten,
    /// The node has weight 0 and has left at its stop. It has dropped none of its data, and joins again at its next start.
    HandedOver,
    /// The node has departed after a clean stop. Has the first bytes of the losses at that stop.
    Reserve([u8; 12]),
    /// The node has stopped with segments that no other node has confirmed.
    Unsent {
        /// The first bytes of the losses at the stop.
        losses: [u8; 6],
        /// The first window of these segments.
        first: Window,
        /// The last one. The last window that three bytes can name stands for all later ones.
        last: Window,
    },
    /// The node was in reserve or has left while a member was away, and answers no longer need it.
    Retired,
    /// The node has stopped cleanly: other nodes had taken over its data. Has the [losses](MemberTable::losses) at that time.
    /// The marks of later releases decode to this variant too. They differ from the losses, so they excuse nothing.
    Stopped([u8; 16]),
}

impl MemberRow {
    /// Returns whether the node may have records that no other node has, so that answers need it unless it [is
    /// excused](MemberTable::is_excused): it is a member, was given up, or is in reserve.
    pub fn is_expected(&self) -> bool {
        self.state.is_member() || self.is_given_up() || self.is_in_reserve()
    }

    /// Returns whether the node is a member that has stopped cleanly, even if something was lost since.
    pub fn is_stopped(&self) -> bool {
        self.state.is_member() && self.mark.is_some() && !self.has_unsent()
    }

    /// Returns whether the node has stopped with [unconfirmed segments](Mark::Unsent).
    pub fn has_unsent(&self) -> bool {
        matches!(self.mark, Some(Mark::Unsent { .. }))
    }

    /// Returns whether the node [has left at its stop](Mark::HandedOver).
    pub fn has_handed_over(&self) -> bool {
        matches!((self.state, self.mark), (MemberState::Left, Some(Mark::HandedOver)))
    }

    /// Returns whether the node has left other than at its stop, so that it may have dropped its data.
    pub fn has_left(&self) -> bool {
        self.state == MemberState::Left && !self.has_handed_over()
    }

    /// Returns whether the node is [in reserve](Mark::Reserve).
    pub fn is_in_reserve(&self) -> bool {
        matches!((self.state, self.mark), (MemberState::Left, Some(Mark::Reserve(_))))
    }

    /// Returns whether the node [was given up](Mark::GivenUp). It may merely be cut off, and still accept records.
    pub fn is_given_up(&self) -> bool {
        matches!((self.state, self.mark), (MemberState::Departed, Some(Mark::GivenUp)))
    }

    /// Returns whether the node has stopped, and may be excused because other nodes have confirmed its segments.
    pub fn relies_on_takers(&self) -> bool {
        self.mark.is_some_and(|mark| mark != mark.withdrawn()) && self.is_expected()
    }

    /// Returns a row that wins against this one, and excuses nothing.
    pub(crate) fn without_excuse(&self) -> Self {
        Self { mark: self.mark.map(Mark::withdrawn), ..self.clone() }
    }

    /// Returns whether the mark comes from another node.
    pub(super) fn is_marked_by_others(&self) -> bool {
        matches!(self.mark, Some(Mark::GivenUp | Mark::Forgotten | Mark::Retired)) || self.is_in_reserve()
    }
}

impl MemberTable {
    /// Returns whether answers for `range` are complete without `node`. It must have stopped, other nodes must have
    /// confirmed its segments of that range, and no member or disk may have been lost since.
    pub fn is_excused(&self, node: NodeId, range: &TimeRange) -> bool {
        let Some(Mark::Unsent { losses, first, last }) = self.row(node).and_then(|row| row.mark) else {
            return self.is_clean(node);
        };
        let last = match last {
            _ if planted!(UnsentHoursUntold) => first,
            WINDOW_MAX => Window(u32::MAX),
            last => last,
        };
        // If any of the windows overlaps the range, the one nearest to its start does.
        let nearest = Window::of(range.start).min(last).max(first);
        self.losses.starts_with(&losses) && !overlaps(nearest, range)
    }

    /// Returns whether `node` is excused for all ranges: it has stopped cleanly, and no member or disk was lost since.
    pub fn is_clean(&self, node: NodeId) -> bool {
        let valid =
            |row: &MemberRow| if row.is_in_reserve() { self.stop_mark().in_reserve() } else { self.stop_mark() };
        self.row(node).is_some_and(|row| row.mark == Some(valid(row)))
    }

    /// Returns whether answers are incomplete without a former member: it was given up, or it is in reserve and something
    /// was lost since its stop.
    pub fn counts_as_given_up(&self, node: NodeId) -> bool {
        self.row(node).is_some_and(|row| !row.state.is_member() && row.is_expected()) && !self.is_clean(node)
    }

    /// Returns the mark of a node that stops cleanly now.
    pub fn stop_mark(&self) -> Mark {
        self.losses.into()
    }

    /// Returns the mark of a node that stops now, and whose unconfirmed segments lie in `windows`.
    pub fn unsent_mark(&self, windows: &RangeInclusive<Window>) -> Mark {
        let [first, last] = [windows.start(), windows.end()].map(|window| WINDOW_MAX.min(*window));
        Mark::Unsent { losses: bytes_at(&self.losses, 0), first, last }
    }

    /// Removes a member that has stayed away. Returns whether it was a member.
    pub fn give_up(&mut self, node: NodeId) -> bool {
        let Some(row) = self.row(node).filter(|row| row.state.is_member()) else { return false };
        match row.is_stopped() {
            true if planted!(RetiredAtOnce) => self.remove(node, MemberState::Left, Some(Mark::Retired)),
            true => self.remove(node, MemberState::Left, row.mark.map(Mark::in_reserve)),
            false => self.remove(node, MemberState::Departed, Some(Mark::GivenUp)),
        }
    }

    /// Makes answers independent of a node in reserve. Returns whether it was in reserve.
    pub fn retire(&mut self, node: NodeId) -> bool {
        self.row(node).is_some_and(MemberRow::is_in_reserve)
            && self.remove(node, MemberState::Left, Some(Mark::Retired))
    }

    /// Marks `node` as lost, on an operator's word. Returns whether it was [expected](MemberRow::is_expected).
    pub fn depart(&mut self, node: NodeId) -> bool {
        match self.row(node) {
            Some(row) if row.state.is_member() => self.remove(node, MemberState::Departed, row.mark),
            Some(row) if row.is_given_up() => self.remove(node, MemberState::Departed, Some(Mark::Forgotten)),
            Some(_) | None => self.retire(node),
        }
    }

    fn remove(&mut self, node: NodeId, state: MemberState, mark: Option<Mark>) -> bool {
        let removed = self.row(node).map(|row| MemberRow { state, mark, ..row.clone() });
        !self.merge(removed).is_empty()
    }
}

impl Mark {
    /// Returns the same mark with the greatest digest of losses, which no table has.
    fn withdrawn(self) -> Self {
        match self {
            Self::Stopped(_) => Self::Stopped([u8::MAX; 16]),
            Self::Reserve(_) => Self::Reserve([u8::MAX; 12]),
            Self::Unsent { first, last, .. } => Self::Unsent { losses: [u8::MAX; 6], first, last },
            Self::GivenUp | Self::Forgotten | Self::HandedOver | Self::Retired => self,
        }
    }

    /// Returns the mark that replaces that of a clean stop when the node departs.
    fn in_reserve(self) -> Self {
        Self::Reserve(bytes_at(&self.into(), 0))
    }
}

impl From<[u8; 16]> for Mark {
    fn from(bytes: [u8; 16]) -> Self {
        let window = |at: usize| Window(u32::from_be_bytes([0, bytes[at], bytes[at + 1], bytes[at + 2]]));
        match &bytes {
            GIVEN_UP => Self::GivenUp,
            FORGOTTEN => Self::Forgotten,
            HANDED_OVER => Self::HandedOver,
            RETIRED => Self::Retired,
            _ if bytes.starts_with(RESERVE) => Self::Reserve(bytes_at(&bytes, 4)),
            _ if bytes.starts_with(UNSENT) => {
                Self::Unsent { losses: bytes_at(&bytes, 4), first: window(10), last: window(13) }
            }
            _ => Self::Stopped(bytes),
        }
    }
}

impl From<Mark> for [u8; 16] {
    fn from(mark: Mark) -> Self {
        let join = |parts: &[&[u8]]| parts.concat().try_into().expect("the parts have 16 bytes");
        match mark {
            Mark::GivenUp => *GIVEN_UP,
            Mark::Forgotten => *FORGOTTEN,
            Mark::HandedOver => *HANDED_OVER,
            Mark::Reserve(losses) => join(&[RESERVE, &losses]),
            Mark::Unsent { losses, first, last } => {
                join(&[UNSENT, &losses, &first.0.to_be_bytes()[1..], &last.0.to_be_bytes()[1..]])
            }
            Mark::Retired => *RETIRED,
            Mark::Stopped(losses) => losses,
        }
    }
}

impl Ord for Mark {
    fn cmp(&self, other: &Self) -> Ordering {
        <[u8; 16]>::from(*self).cmp(&(*other).into())
    }
}

impl PartialOrd for Mark {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Mark {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Mark {}

fn bytes_at<const COUNT: usize>(bytes: &[u8; 16], start: usize) -> [u8; COUNT] {
    std::array::from_fn(|at| bytes[start + at])
}

const GIVEN_UP: &[u8; 16] = b"given up        ";
const FORGOTTEN: &[u8; 16] = b"given up, forgot";
const HANDED_OVER: &[u8; 16] = b"handed over     ";
const RESERVE: &[u8] = b"kept";
const UNSENT: &[u8] = b"owes";
const RETIRED: &[u8; 16] = b"retired         ";
/// The last window that three bytes can name.
const WINDOW_MAX: Window = Window((1 << 24) - 1);

#[cfg(test)]
mod tests;
