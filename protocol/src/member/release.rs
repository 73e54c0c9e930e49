//! The release of an origin's segments: from then on, placement treats the origin like any other member.
//!
//! A release counts among the disks of a row. Merging keeps all disks, so nothing undoes a release, not even the loss of the
//! disk. The origin then vouches for no journal, so nodes of all releases ask the holders for its segments.

use serde::{Deserialize, Serialize};

use super::MemberRow;
use crate::id::Boot;

/// Says for which of its own journals a member answers queries. A greater value covers fewer journals.
///
/// It is stored and sent as a [`Boot`], and has the order of these bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "Boot", into = "Boot")]
pub enum MemberDisk {
    /// The journals from this start on. The member has lost no data since then.
    Since(Boot),
    /// None, because the member has released its segments. Older releases see a start that is later than all others.
    Released,
}

impl MemberDisk {
    /// Returns whether the member answers for the journal of its start `boot`.
    pub fn covers(self, boot: Boot) -> bool {
        self <= boot.into()
    }

    pub(super) fn start(self) -> Option<Boot> {
        match self {
            Self::Since(boot) => Some(boot),
            Self::Released => None,
        }
    }
}

impl From<Boot> for MemberDisk {
    fn from(boot: Boot) -> Self {
        if boot == RELEASED { Self::Released } else { Self::Since(boot) }
    }
}

impl From<MemberDisk> for Boot {
    fn from(disk: MemberDisk) -> Self {
        disk.start().unwrap_or(RELEASED)
    }
}

impl MemberRow {
    /// Returns whether the node holds its own segments only if placement chooses it.
    pub fn has_released(&self) -> bool {
        self.disks.last() == Some(&MemberDisk::Released)
    }

    /// Releases all past and future segments of the node.
    pub(crate) fn release(&mut self) {
        if !self.has_released() {
            self.disks.push(MemberDisk::Released);
        }
        self.keep_latest_disks();
        self.keep_released();
    }

    /// Restores the release after [`MemberRow::disk`] was set to a later start, which `disks` must contain.
    pub(super) fn keep_released(&mut self) {
        if self.has_released() && !planted!(ReleasedVouches) {
            self.disk = MemberDisk::Released;
        }
    }

    /// Returns the start since which the member has lost no data.
    pub(crate) fn present_disk(&self) -> Option<Boot> {
        self.disk.start().or_else(|| self.real_disks().next_back())
    }

    /// Returns the present disk and the lost ones.
    pub(crate) fn real_disks(&self) -> impl DoubleEndedIterator<Item = Boot> {
        self.disks.iter().filter_map(|disk| disk.start())
    }
}

const RELEASED: Boot = Boot::from_bytes([0xff; 16]);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec;
    use crate::id::NodeId;
    use crate::member::MemberTable;

    #[test]
    fn disks_have_the_bytes_and_the_order_of_starts() {
        let mut latest = [0xff; 16];
        latest[15] = 0xfe;
        let since = |bytes| (MemberDisk::Since(Boot::from_bytes(bytes)), bytes);
        let disks = [since([0; 16]), since([1; 16]), since(latest), (MemberDisk::Released, [0xff; 16])];
        for (disk, bytes) in disks {
            let encoded = [&[1], &bytes[..]].concat();
            assert_eq!((codec::decode(1, &encoded), codec::encode(1, &disk)), (Ok(disk), encoded));
        }
        assert!(disks.is_sorted_by(|(one, _), (next, _)| one < next));
    }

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
        assert_eq!((table.losses(), mine.vouches_for(boot(1)), mine.present_disk()), (losses, false, Some(boot(1))));

        let mut mine = MemberRow::joining(node, 9, boot(2), String::new(), 1);
        table.merge([mine.clone()]);
        table.uphold(&mut mine, boot(2));
        table.merge([mine.clone()]);
        assert_eq!(table.row(node), Some(&mine));
        assert!(mine.has_released() && !mine.vouches_for(boot(2)) && table.losses() != losses);
    }
}
