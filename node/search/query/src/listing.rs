//! Collects the distinct streams, label names or label values of a listing in bounded memory.

use std::borrow::Borrow;
use std::collections::BTreeSet;

use logmesh_logql::StreamMatcher;
use logmesh_protocol::moved::{MOVED_LABELS, covers};
use logmesh_protocol::record::Labels;
use logmesh_protocol::segment::SegmentId;
use logmesh_protocol::selection::Known;
use logmesh_store::{Hiding, Store, StreamRequest, TextRequest};

use super::wire::{Listing, Outcome, labels_bytes, text_bytes};

/// The items that a node has found.
pub(super) struct Listed<'a> {
    list: &'a Listing,
    streams: BTreeSet<Labels>,
    texts: BTreeSet<String>,
    space: Space,
}

/// The streams of a listing.
#[derive(Clone, Copy)]
pub(super) struct Choice<'a> {
    /// A stream must match one of these, if there are any.
    pub(super) selectors: &'a [StreamMatcher],
    /// The streams that the client may read.
    pub(super) allowed: Option<&'a StreamMatcher>,
    pub(super) hiding: Option<&'a dyn Hiding>,
}

struct Space {
    bytes: usize,
    bytes_max: usize,
    is_cut: bool,
}

impl<'a> Listed<'a> {
    /// Returns an empty list that is cut at `bytes_max`.
    pub(super) fn new(list: &'a Listing, bytes_max: usize) -> Self {
        let space = Space { bytes: 0, bytes_max: bytes_max.min(BYTES_MAX), is_cut: false };
        Self { list, streams: BTreeSet::new(), texts: BTreeSet::new(), space }
    }

    /// Returns whether a stream would add nothing.
    pub(super) fn has(&self, labels: &Labels) -> bool {
        match self.list {
            Listing::Streams => self.streams.contains(labels),
            Listing::Names => labels.iter().all(|(name, _)| self.texts.contains(name)),
            Listing::Values(name) => labels.value(name).is_none_or(|value| self.texts.contains(value)),
        }
    }

    pub(super) fn add(&mut self, labels: &Labels) {
        let Self { list, streams, texts, space, .. } = self;
        match list {
            Listing::Streams => space.add(streams, labels, labels_bytes),
            Listing::Names => labels.iter().for_each(|(name, _)| space.add(texts, name, text_bytes)),
            Listing::Values(name) => {
                labels.value(name).into_iter().for_each(|value| space.add(texts, value, text_bytes))
            }
        }
    }

    /// Adds the names or values of the chosen streams, as far as the store has them ready. Returns the other segments.
    pub(super) fn add_indexed(
        &mut self,
        store: &Store,
        streams: StreamRequest<'_>,
        choice: Choice<'_>,
        ids: &[SegmentId],
    ) -> Vec<SegmentId> {
        let name = match self.list {
            Listing::Streams => return ids.to_vec(),
            Listing::Names => None,
            Listing::Values(name) => Some(name.as_str()),
        };
        let request = TextRequest { streams, name, decide: &|known| choice.decide(known), hiding: choice.hiding };
        store.label_texts(request, ids, &mut |text| self.space.add(&mut self.texts, text, text_bytes))
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.space.bytes
    }

    /// Returns the list, and whether it lacks items.
    pub(super) fn finish(self) -> (Outcome, bool) {
        let outcome = match self.list {
            Listing::Streams => Outcome::Streams(self.streams.into_iter().collect()),
            Listing::Names | Listing::Values(_) => Outcome::Texts(self.texts.into_iter().collect()),
        };
        (outcome, self.space.is_cut)
    }
}

impl Choice<'_> {
    fn decide<'a>(self, known: &dyn Fn(&str) -> Known<'a>) -> Option<bool> {
        let as_sent = |name: &str| match (known(name), known(MOVED_LABELS)) {
            (Known::Value(""), Known::Value(mark)) if !covers(mark, name) => Known::Value(""),
            (Known::Value(""), _) => Known::Nothing,
            (other, _) => other,
        };
        let each = Vec::from_iter(self.selectors.iter().map(|selector| selector.decide_for_all(&as_sent)));
        let is_wanted = each.is_empty() || each.contains(&Some(true));
        match self.allowed.map_or(Some(true), |allowed| allowed.decide_for_all(known)) {
            allowed if is_wanted || allowed == Some(false) => allowed,
            Some(_) | None => each.iter().all(Option::is_some).then_some(false),
        }
    }
}

impl Space {
    /// Adds an item. Keeps the first items in their order, so that a cut list does not change from one request to the next.
    fn add<T: ?Sized + Ord + ToOwned<Owned: Ord>>(
        &mut self,
        set: &mut BTreeSet<T::Owned>,
        item: &T,
        size: fn(&T) -> usize,
    ) {
        if (self.is_cut && set.last().is_none_or(|last| item.cmp(last.borrow()).is_gt())) || set.contains(item) {
            return;
        }
        self.bytes += size(item);
        set.insert(item.to_owned());
        while self.bytes > self.bytes_max
            && let Some(last) = set.pop_last()
        {
            (self.bytes, self.is_cut) = (self.bytes - size(last.borrow()), true);
        }
    }
}

/// The warning of an answer with a cut list.
pub(super) const CUT: &str =
    "the list is cut, because it is too long for query.memory_max; narrow the selector or the time range";
/// Maximum memory of one node's list.
const BYTES_MAX: usize = 128 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_set_of_streams_is_listed_only_if_all_are_wanted_and_allowed() {
        let parse = |text| logmesh_logql::RegexAllowance::default().parse_selector(text).unwrap();
        let [all, none, some] = ["{a=~`.+`}", "{a=``}", "{a=`1`}"].map(parse);
        for (selectors, allowed, expected) in [
            (vec![], None, Some(true)),
            (vec![&some, &all], Some(&all), Some(true)),
            (vec![&all], Some(&some), None),
            (vec![&some, &none], None, None),
            (vec![&none], Some(&some), Some(false)),
            (vec![&some], Some(&none), Some(false)),
        ] {
            let selectors = &Vec::from_iter(selectors.into_iter().cloned());
            assert_eq!(Choice { selectors, allowed, hiding: None }.decide(&|_| Known::Present), expected);
        }
    }

    #[test]
    fn a_list_that_is_cut_keeps_its_first_items() {
        let list = Listing::Values("id".to_owned());
        let found = |ids: &str| {
            let mut found = Listed::new(&list, 2 * text_bytes("a"));
            ids.chars().for_each(|id| found.add(&Labels::new([("id".to_owned(), id.to_string())])));
            found.finish()
        };
        assert!(matches!(found("abab"), (_, false)));
        assert!(matches!(found("dcaeb"), (Outcome::Texts(texts), true) if texts == ["a", "b"]));
    }
}
