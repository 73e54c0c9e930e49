//! The release of an origin's segments: from then on, placement treats the origin like any other member.
//!
//! A release is a reserved value among the disks of a row. Merging keeps all disks, so nothing undoes a release, not even
//! the loss of the disk. The value is later than every start, so the origin vouches for no journal. Nodes of all releases
//! then ask the holders for its segments.

use super::MemberRow;
use crate::id::Boot;

impl MemberRow {
    /// Returns whether the node holds its own segments only if placement chooses it.
    pub fn has_released(&self) -> bool {
        self.disks.last() == Some(&RELEASED)
    }

    /// Releases all past and future segments of the node.
    pub(crate) fn release(&mut self) {
        if !self.has_released() {
            self.disks.push(RELEASED);
        }
        self.keep_latest_disks();
        self.keep_released();
    }

    /// Restores the release after [`MemberRow::disk`] was set to a later start, which `disks` must contain.
    pub(super) fn keep_released(&mut self) {
        if self.has_released() && !planted!(ReleasedVouches) {
            self.disk = RELEASED;
        }
    }

    /// Returns the start since which the member has lost no data.
    pub(crate) fn present_disk(&self) -> Boot {
        self.real_disks().next_back().filter(|_| self.disk == RELEASED).unwrap_or(self.disk)
    }

    /// Returns the present disk and the lost ones.
    pub(crate) fn real_disks(&self) -> impl DoubleEndedIterator<Item = Boot> {
        self.disks.iter().copied().filter(|disk| *disk != RELEASED)
    }
}

const RELEASED: Boot = Boot::from_bytes([0xff; 16]);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::NodeId;
    use crate::member::MemberTable;

    #[test]
    fn a_release_is_no_loss_and_outlasts_one() {
        let (node, boot) = (NodeId::from_bytes([1; 32]), |number| Boot::from_bytes([number; 16]));
        let (mut table, mut mine) = (MemberTable::new(), MemberRow::joining(node, 1, boot(1), String::new(), 1));
        table.merge([mine.clone()]);
        let losses = table.losses();
        mine.release();
        mine.incarnation += 1;
        table.uphold(&mut mine, boot(1));
        table.merge([mine.clone()]);
        assert_eq!((table.losses(), mine.vouches_for(boot(1)), mine.present_disk()), (losses, false, boot(1)));

        let mut mine = MemberRow::joining(node, 9, boot(2), String::new(), 1);
        table.merge([mine.clone()]);
        table.uphold(&mut mine, boot(2));
        table.merge([mine.clone()]);
        assert_eq!(table.row(node), Some(&mine));
        assert!(mine.has_released() && !mine.vouches_for(boot(2)) && table.losses() != losses);
    }
}
