//! Group commit: collects pushes while the previous group is being stored, so that concurrent pushes share a batch and
//! an fsync. Has no clock and no tasks; the mesh task calls it.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use logmesh_protocol::replica::{Append, Ticket};
use logmesh_protocol::segment::{Class, Window};
use logmesh_runtime::budget::Share;
use logmesh_runtime::mesh::{Push, Refusal};
use logmesh_store::SettingChanges;
use tokio::sync::oneshot;

/// The records of a future batch.
#[derive(Clone, Debug)]
pub(crate) struct Payload {
    /// The tenant.
    pub(crate) tenant: String,
    /// The chunks.
    pub(crate) chunks: Vec<Bytes>,
    /// The positions of the push. Each of its batches has them, because any batch can be refused as expired.
    pub(crate) positions: Option<SettingChanges>,
}

/// Records that wait to be stored, and pushes that wait for an answer.
#[derive(Debug, Default)]
pub(crate) struct GroupCommit {
    next: u64,
    pending: BTreeMap<Key, VecDeque<Pending>>,
    /// The keys of `pending` in the order in which they are served, so that no push waits forever.
    order: VecDeque<Key>,
    /// Pushes with positions. All batches of such a push belong to the same group.
    indivisible: VecDeque<Indivisible>,
    pushes: BTreeMap<u64, Waiting>,
    tickets: BTreeMap<Ticket, Vec<u64>>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    tenant: String,
    class: Class,
    window: Window,
    copies: u8,
}

#[derive(Debug)]
struct Indivisible {
    chunks: Vec<(Key, VecDeque<Pending>)>,
    positions: SettingChanges,
}

#[derive(Debug)]
struct Pending {
    push: u64,
    chunk: Bytes,
}

#[derive(Debug)]
struct Waiting {
    /// Number of chunks that are not in a batch yet, plus the number of batches whose outcome is not known yet. At
    /// zero, the push is answered.
    open: usize,
    copies: u8,
    refused: Option<Refusal>,
    /// Whether a part of the push was passed to the store, or is certain to be.
    is_begun: bool,
    reply: oneshot::Sender<Result<u8, Refusal>>,
    _share: Share,
}

impl GroupCommit {
    /// Adds a push. If it has no records, answers it immediately.
    pub(crate) fn add(&mut self, push: Push) {
        let id = self.draw();
        let mut open = 0;
        let mut indivisible = Indivisible { chunks: Vec::new(), positions: push.positions };
        for ((class, window), chunks) in push.groups {
            let key = Key { tenant: push.tenant.clone(), class, window, copies: push.copies };
            open += chunks.len();
            let chunks = chunks.into_iter().map(|chunk| Pending { push: id, chunk });
            if !indivisible.positions.is_empty() {
                indivisible.chunks.push((key, chunks.collect()));
                continue;
            }
            if !self.pending.contains_key(&key) {
                self.order.push_back(key.clone());
            }
            let pending = self.pending.entry(key).or_default();
            pending.extend(chunks);
        }
        let is_begun = !indivisible.chunks.is_empty();
        self.indivisible.extend(is_begun.then_some(indivisible));
        let (reply, share) = (push.reply, push.share);
        let waiting = Waiting { open, copies: u8::MAX, refused: None, is_begun, reply, _share: share };
        if open == 0 {
            waiting.answer();
        } else {
            self.pushes.insert(id, waiting);
        }
    }

    /// Tells whether records wait to be stored.
    pub(crate) fn is_waiting(&self) -> bool {
        !self.pending.is_empty() || !self.indivisible.is_empty()
    }

    /// Tells whether a push with positions waits. Collection reads on only when it is stored.
    pub(crate) fn has_positions(&self) -> bool {
        !self.indivisible.is_empty()
    }

    /// Returns the next group: about `bytes_max` bytes of waiting records, in batches of at most `batch_bytes_max`
    /// bytes. One push with positions comes in addition.
    pub(crate) fn take_group(&mut self, bytes_max: usize, batch_bytes_max: usize) -> Vec<(Append, Payload)> {
        self.drop_abandoned();
        let mut group = self.take_indivisible(batch_bytes_max);
        let mut bytes = 0;
        while bytes < bytes_max {
            let Some(key) = self.order.pop_front() else { break };
            let mut pending = self.pending.remove(&key).unwrap_or_default();
            while !pending.is_empty() && bytes < bytes_max {
                let (append, payload) = self.take_batch(&key, &mut pending, batch_bytes_max);
                bytes += usize::try_from(append.raw_bytes).unwrap_or(usize::MAX);
                group.push((append, payload));
            }
            if !pending.is_empty() {
                self.pending.insert(key.clone(), pending);
                self.order.push_back(key);
            }
        }
        group
    }

    /// Passes the outcome of an append to all pushes in its batch.
    pub(crate) fn resolve(&mut self, ticket: Ticket, outcome: Result<u8, Refusal>) {
        for id in self.tickets.remove(&ticket).unwrap_or_default() {
            let Some(push) = self.pushes.get_mut(&id) else { continue };
            push.open -= 1;
            match outcome {
                Ok(copies) => push.copies = push.copies.min(copies),
                Err(refusal) => push.refused = Some(refusal),
            }
            if push.open == 0 {
                self.pushes.remove(&id).expect("it was there").answer();
            }
        }
    }

    /// Drops pushes whose clients have disconnected. These clients will send the records again. Keeps pushes that are
    /// partly stored.
    fn drop_abandoned(&mut self) {
        let before = self.pushes.len();
        self.pushes.retain(|_, push| push.is_begun || !push.reply.is_closed());
        if self.pushes.len() == before {
            return;
        }
        self.pending.retain(|_, pending| {
            pending.retain(|pending| self.pushes.contains_key(&pending.push));
            !pending.is_empty()
        });
        self.order.retain(|key| self.pending.contains_key(key));
    }

    /// Returns all batches of the next push with positions.
    fn take_indivisible(&mut self, batch_bytes_max: usize) -> Vec<(Append, Payload)> {
        let Some(Indivisible { chunks, positions }) = self.indivisible.pop_front() else { return Vec::new() };
        let mut batches = Vec::new();
        for (key, mut pending) in chunks {
            while !pending.is_empty() {
                let (append, payload) = self.take_batch(&key, &mut pending, batch_bytes_max);
                batches.push((append, Payload { positions: Some(positions.clone()), ..payload }));
            }
        }
        batches
    }

    /// Returns the next batch: at least one chunk, and more while they fit.
    fn take_batch(&mut self, key: &Key, pending: &mut VecDeque<Pending>, bytes_max: usize) -> (Append, Payload) {
        let ticket = Ticket(self.draw());
        let mut chunks = Vec::new();
        let mut bytes = 0;
        let mut waiters: Vec<u64> = Vec::new();
        while let Some(next) = pending.front() {
            if bytes > 0 && bytes + next.chunk.len() > bytes_max {
                break;
            }
            let Pending { push, chunk } = pending.pop_front().expect("there is a front");
            bytes += chunk.len();
            chunks.push(chunk);
            let waiting = self.pushes.get_mut(&push).expect("a push waits for its chunks");
            waiting.is_begun = true;
            if waiters.last() == Some(&push) {
                waiting.open -= 1;
            } else {
                waiters.push(push);
            }
        }
        self.tickets.insert(ticket, waiters);
        let append =
            Append { ticket, window: key.window, class: key.class, raw_bytes: bytes as u64, copies: key.copies };
        (append, Payload { tenant: key.tenant.clone(), chunks, positions: None })
    }

    fn draw(&mut self) -> u64 {
        self.next += 1;
        self.next
    }
}

impl Waiting {
    fn answer(self) {
        let outcome = self.refused.map_or(Ok(self.copies), Err);
        // The client may have disconnected.
        let _ = self.reply.send(outcome);
    }
}

#[cfg(test)]
mod tests {
    use logmesh_runtime::budget::Budget;

    use super::*;

    fn push(gather: &mut GroupCommit, tenant: &str, chunks: &[usize]) -> oneshot::Receiver<Result<u8, Refusal>> {
        push_with(gather, tenant, chunks, Budget::new(1 << 20).share())
    }

    fn push_with(
        gather: &mut GroupCommit,
        tenant: &str,
        chunks: &[usize],
        share: Share,
    ) -> oneshot::Receiver<Result<u8, Refusal>> {
        let (reply, answer) = oneshot::channel();
        let chunks = chunks.iter().map(|length| Bytes::from(vec![0; *length])).collect();
        let groups = [((Class::DEFAULT, Window(1)), chunks)].into();
        gather.add(Push {
            tenant: tenant.to_owned(),
            groups,
            positions: SettingChanges::default(),
            copies: 2,
            share,
            reply,
        });
        answer
    }

    fn tickets(group: &[(Append, Payload)]) -> Vec<(Ticket, usize)> {
        group.iter().map(|(append, payload)| (append.ticket, payload.chunks.len())).collect()
    }

    #[test]
    fn pushes_of_one_tenant_share_a_batch_and_all_are_answered() {
        let mut gather = GroupCommit::default();
        let (mut first, mut second) = (push(&mut gather, "a", &[10]), push(&mut gather, "a", &[10]));
        let group = gather.take_group(1000, 100);
        assert_eq!(group.len(), 1);
        assert!(!gather.is_waiting());
        gather.resolve(group[0].0.ticket, Ok(2));
        assert_eq!((first.try_recv(), second.try_recv()), (Ok(Ok(2)), Ok(Ok(2))));
    }

    #[test]
    fn a_push_of_several_batches_waits_for_all_and_tells_the_fewest_copies() {
        let mut gather = GroupCommit::default();
        let mut answer = push(&mut gather, "a", &[60, 60, 60]);
        let group = gather.take_group(1000, 130);
        assert_eq!(tickets(&group).iter().map(|(_, chunks)| *chunks).collect::<Vec<_>>(), [2, 1]);
        gather.resolve(group[0].0.ticket, Ok(3));
        assert!(answer.try_recv().is_err());
        gather.resolve(group[1].0.ticket, Ok(1));
        assert_eq!(answer.try_recv(), Ok(Ok(1)));
    }

    #[test]
    fn one_refused_batch_refuses_the_push() {
        let mut gather = GroupCommit::default();
        let mut answer = push(&mut gather, "a", &[60, 60]);
        let group = gather.take_group(1000, 60);
        gather.resolve(group[0].0.ticket, Err(Refusal::DiskFull));
        gather.resolve(group[1].0.ticket, Ok(2));
        assert_eq!(answer.try_recv(), Ok(Err(Refusal::DiskFull)));
    }

    #[test]
    fn a_large_tenant_does_not_starve_the_next() {
        let mut gather = GroupCommit::default();
        let _large = push(&mut gather, "a", &[50; 10]);
        let _small = push(&mut gather, "b", &[50]);
        assert_eq!(gather.take_group(100, 50).len(), 2);
        assert!(gather.take_group(100, 50).iter().any(|(_, payload)| payload.tenant == "b"));
    }

    #[test]
    fn a_push_without_a_client_is_dropped_before_it_is_stored() {
        let mut gather = GroupCommit::default();
        drop(push(&mut gather, "a", &[10, 10]));
        drop(push(&mut gather, "b", &[10]));
        let mut answer = push(&mut gather, "a", &[10]);
        let group = gather.take_group(1000, 100);
        assert_eq!(tickets(&group), [(group[0].0.ticket, 1)]);
        gather.resolve(group[0].0.ticket, Ok(2));
        assert_eq!(answer.try_recv(), Ok(Ok(2)));
        assert!(!gather.is_waiting() && gather.pushes.is_empty());
    }

    #[test]
    fn a_push_that_is_being_stored_stays_when_its_client_hangs_up() {
        let mut gather = GroupCommit::default();
        let answer = push(&mut gather, "a", &[60, 60]);
        assert_eq!(gather.take_group(60, 60).len(), 1);
        drop(answer);
        assert_eq!(gather.take_group(60, 60).len(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn queued_records_keep_their_memory_reserved_after_the_client_hangs_up() {
        let budget = Budget::new(1 << 20);
        let mut share = budget.share();
        share.grow(1 << 20).await.unwrap();
        let mut gather = GroupCommit::default();
        drop(push_with(&mut gather, "a", &[10], share));
        assert!(budget.share().grow(1).await.is_err());
        assert!(gather.take_group(1000, 100).is_empty());
        assert!(budget.share().grow(1).await.is_ok());
    }

    #[test]
    fn a_push_with_positions_is_never_divided_among_groups() {
        let mut gather = GroupCommit::default();
        let _other = push(&mut gather, "a", &[60; 3]);
        let ((reply, _), share) = (oneshot::channel(), Budget::new(0).share());
        let groups = [1, 2].map(|hour| ((Class::DEFAULT, Window(hour)), vec![Bytes::from(vec![0; 60]); 2])).into();
        let positions = [("file".to_owned(), vec![1])].into();
        gather.add(Push { tenant: "a".to_owned(), groups, positions, copies: 2, share, reply });
        let group = gather.take_group(60, 60);
        let with_positions: Vec<_> = group.iter().map(|(_, payload)| payload.positions.is_some()).collect();
        assert_eq!(with_positions, [true, true, true, true, false]);
    }

    #[test]
    fn a_push_of_nothing_is_answered_at_once() {
        let mut gather = GroupCommit::default();
        assert_eq!(push(&mut gather, "a", &[]).try_recv(), Ok(Ok(u8::MAX)));
    }
}
