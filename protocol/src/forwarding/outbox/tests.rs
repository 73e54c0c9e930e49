//! Tests of the outbox. The simulator tests it together with members.

use std::ops::Range;

use super::on_reply::RECEIPTS_MAX;
use super::*;
use crate::forwarding::{Details, Fate, Refusal, Reply, Resend};
use crate::segment::Window;

fn id(hour: u32) -> SegmentId {
    SegmentId { window: Window(hour), ..SegmentId::from_bytes(&[0; SegmentId::BYTES]) }
}

fn holdings(ends: &[(u32, u32)]) -> Holdings {
    ends.iter().map(|(hour, end)| (id(*hour), SeqSet::from_range(0..*end), u64::from(*end) * 100)).collect()
}

fn reply(run: &str, receipt: Option<u64>, settled: u64) -> Reply {
    let details = Details { member: Some(id(0).origin()), ..Details::default() };
    Reply { run: run.to_owned(), receipt, settled, details, ..Reply::default() }
}

fn send(outbox: &mut Outbox, hour: u32, seqs: Range<u32>, reply: &Reply) {
    let sent = Vec::from_iter(seqs.map(|seq| outbox.to_send(id(hour), seq)));
    outbox.handle_reply(Now::default(), &sent, reply);
}

fn restarted(outbox: &Outbox, ends: &[(u32, u32)]) -> Outbox {
    Outbox::new(&outbox.changes().into_iter().collect(), holdings(ends))
}

#[test]
fn a_receipt_outlives_a_restart_until_it_is_settled_or_void() {
    let judged = |settled, valid| Reply {
        details: Details { fates: vec![Fate { run: "1".to_owned(), settled, valid }], ..Details::default() },
        ..reply("2", None, 9)
    };
    for (next, expected) in [
        (reply("1", None, 6), (0, 3, false)),
        (reply("1", None, 7), (0, 0, false)),
        (reply("2", None, 7), (0, 3, true)),
        (judged(6, 7), (0, 3, false)),
        (judged(7, 7), (0, 0, false)),
        (judged(6, 6), (3, 3, true)),
    ] {
        let mut outbox = Outbox::new(&BTreeMap::new(), holdings(&[(1, 3)]));
        send(&mut outbox, 1, 0..3, &reply("1", Some(7), 0));
        outbox = restarted(&outbox, &[(1, 3)]);
        send(&mut outbox, 1, 0..0, &next);
        let is_held_up = outbox.state(Now::default()).is_held_up;
        assert_eq!((outbox.unsent().1.batches, outbox.unconfirmed().1.batches, is_held_up), expected, "{next:?}");
    }
}

#[test]
fn the_batches_of_a_saved_receipt_without_a_member_are_sent_again() {
    let mut outbox = Outbox::new(&BTreeMap::new(), holdings(&[(1, 3)]));
    send(&mut outbox, 1, 0..3, &Reply { details: Details::default(), ..reply("1", Some(7), 0) });
    outbox = restarted(&outbox, &[(1, 3)]);
    send(&mut outbox, 1, 0..0, &reply("2", None, 7));
    assert_eq!(outbox.unsent().1.batches, 3);
}

#[test]
fn merged_receipts_confirm_nothing_early() {
    let mut outbox = Outbox::new(&BTreeMap::new(), holdings(&[(1, 100)]));
    (0..100).for_each(|seq| send(&mut outbox, 1, seq..seq + 1, &reply("1", Some(u64::from(seq) + 1), 0)));
    assert_eq!(outbox.common.receipts.len(), RECEIPTS_MAX);
    for (settled, unconfirmed) in [(10, 90), (99, 69), (100, 0)] {
        send(&mut outbox, 1, 0..0, &reply("1", None, settled));
        assert_eq!(outbox.unconfirmed().1.batches, unconfirmed);
    }
}

#[test]
fn only_the_refused_records_of_a_batch_are_sent_again() {
    let mut outbox = Outbox::new(&BTreeMap::new(), holdings(&[(1, 1)]));
    for (refused, rest) in [(vec![2, 5, 6], vec![2, 5, 6]), (vec![0, 2], vec![2, 6])] {
        let mut reply = reply("1", Some(1), 0);
        reply.details.refusals.insert(0, Refusal::Records(refused.into_iter().collect()));
        send(&mut outbox, 1, 0..1, &reply);
        assert_eq!(outbox.due(), []);
        outbox = restarted(&outbox, &[(1, 1)]);
        assert_eq!(outbox.to_send(id(1), 0).records, Some(rest.into_iter().collect()));
    }
    send(&mut outbox, 1, 0..1, &reply("1", None, 0));
    assert_eq!((outbox.unsent().1.batches, outbox.unconfirmed().1.batches), (0, 1), "the first part has one copy");
}

#[test]
fn new_batches_go_before_the_backlog() {
    let mut outbox = Outbox::new(&BTreeMap::new(), holdings(&[(1, 2), (2, 2)]));
    outbox.update(holdings(&[(1, 2), (2, 3)]));
    assert_eq!(
        outbox.due(),
        [(2, 2..3), (1, 0..2), (2, 0..2)].map(|(hour, seqs)| (id(hour), SeqSet::from_range(seqs)))
    );
}

#[test]
fn only_confirmed_segments_are_surplus_and_only_unsent_batches_are_lost() {
    let mut outbox = Outbox::new(&BTreeMap::new(), holdings(&[(1, 2), (2, 2), (3, 2)]));
    for (hour, seqs) in [(1, 0..1), (2, 0..2), (3, 0..2)] {
        send(&mut outbox, hour, seqs, &reply("1", None, 0));
    }
    let hours = |budget, expired| Vec::from_iter(outbox.surplus(budget, &expired).iter().map(|(id, _)| id.window.0));
    assert_eq!([600, 599, 0].map(|budget| hours(budget, BTreeSet::new())), [vec![], vec![2], vec![2, 3]]);
    assert_eq!(hours(600, [id(1), id(2)].into()), [2]);
    outbox.update(holdings(&[(3, 2)]));
    let restored = restarted(&outbox, &[(3, 3)]);
    assert_eq!((restored.lost, restored.unsent().0), (1, [(id(3), SeqSet::from_range(2..3))].into()));
}

#[test]
fn an_order_includes_the_one_that_a_forwarder_has_missed() {
    let first = Resend::new(Window(0).start(), Window(5).start(), None).agreed();
    let second = Resend::new(Window(6).start(), Window(7).start(), Some(first)).agreed();
    for (orders, unsent) in [(&[first, second][..], 0), (&[second], 1)] {
        let mut outbox = Outbox::new(&BTreeMap::new(), holdings(&[(1, 1)]));
        for order in orders {
            let details = Details { resend: Some(*order), ..Details::default() };
            send(&mut outbox, 1, 0..1, &Reply { details, ..Reply::default() });
        }
        assert_eq!(outbox.unsent().1.batches, unsent);
    }
}

#[test]
fn a_refusal_is_new_although_the_same_reply_ends_another() {
    let mut outbox = Outbox::new(&BTreeMap::new(), holdings(&[(1, 2)]));
    let details = Details { refusals: [(0, Refusal::Whole)].into(), ..Details::default() };
    let refuses_first = Reply { details, ..Reply::default() };
    for (seqs, is_new) in [(&[0][..], true), (&[0], false), (&[1, 0], true)] {
        let sent = Vec::from_iter(seqs.iter().map(|seq| outbox.to_send(id(1), *seq)));
        assert_eq!(outbox.handle_reply(Now::default(), &sent, &refuses_first), is_new, "{seqs:?}");
        assert_eq!(outbox.refused().1.batches, 1);
    }
}
