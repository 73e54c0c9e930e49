//! Starts that a node has forgotten with its disk, but still vouches for.
//!
//! After a loss, a node vouches for the starts after the latest one that it hears of. If its clock was behind and its peers
//! had an old row, a lost start can be among them. Only a row of the lost disk shows this, and a merge would discard it. So the
//! node that sees both rows adds a disk that the owner does not know, and the owner then [corrects](MemberTable::uphold) its row.

use super::{MemberRow, MemberTable, disk_after_loss};

impl MemberTable {
    /// Returns the rows to merge together with `rows`, so that no node keeps vouching for a start on a lost disk.
    pub(crate) fn objections(&self, rows: &[MemberRow]) -> Vec<MemberRow> {
        let pairs = rows.iter().filter(|row| row.is_sound()).filter_map(|row| Some((row, self.row(row.node)?)));
        let pairs = pairs.filter(|(row, known)| row.disk != known.disk);
        pairs.filter_map(|(row, known)| objection(row.min(known), row.max(known))).collect()
    }
}

fn objection(older: &MemberRow, newer: &MemberRow) -> Option<MemberRow> {
    // Otherwise, the merge itself tells the owner of a disk that it does not know.
    let knows_of_loss = older.disk < newer.disk && newer.disks.contains(&older.disk);
    let least = disk_after_loss(newer.disk.start()?, older.incarnation);
    (knows_of_loss && least > newer.disk).then(|| MemberRow { disks: vec![least], ..newer.clone() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{Boot, NodeId};
    use crate::time::Timestamp;

    fn started(seconds: i64) -> Boot {
        Boot::new(Timestamp::from_nanos(seconds * 1_000_000_000), 1)
    }

    #[test]
    fn one_objection_corrects_a_row_whichever_row_arrives_first() {
        let lost = MemberRow::joining(NodeId::from_bytes([1; 32]), 80, started(10), String::new(), 1);
        let disk = started(40).into();
        let new = MemberRow { incarnation: 99, disk, disks: vec![lost.disk, disk], ..lost.clone() };
        for (known, received) in [(&lost, &new), (&new, &lost)] {
            let (mut table, mut mine, received) = (MemberTable::new(), new.clone(), [received.clone()]);
            table.merge([known.clone()]);
            table.merge(table.objections(&received).into_iter().chain(received));
            assert!(table.uphold(&mut mine, started(99)) && !mine.vouches_for(started(80)));
            table.merge([mine]);
            assert_eq!(table.objections(&[lost.clone(), new.clone()]), []);
        }
    }
}
