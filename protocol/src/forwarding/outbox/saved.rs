//! The durable part of an outbox, as settings of the store. An unreadable value only causes batches to be sent again.

use std::collections::BTreeMap;

use data_encoding::HEXLOWER;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{Batches, Holdings, Outbox, Segment};
use crate::codec;
use crate::forwarding::lineage::Lineage;
use crate::id::NodeId;
use crate::segment::SegmentId;
use crate::seq_set::SeqSet;
use crate::time::{Instant, TimeRange, Timestamp};

/// The state that belongs to no segment.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Common {
    pub(super) lineage: Lineage,
    pub(super) receipts: Vec<Receipt>,
    /// The hours of the lost batches that no operator has given up.
    pub(super) lost: Option<TimeRange>,
    /// The latest [`Marks::taken_at`] of a deleted segment.
    pub(super) deleted: Option<Timestamp>,
    /// The latest orders that were carried out.
    pub(super) discarded: Option<Timestamp>,
    pub(super) resent: Option<Timestamp>,
}

/// The state of the batches of a segment, besides their confirmation.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Marks {
    /// The batches that members have taken in full.
    pub(super) sent: SeqSet,
    pub(super) refused: SeqSet,
    /// The refused records of the batches that members have taken in part.
    pub(super) rests: BTreeMap<u32, SeqSet>,
    /// The unsent batches that an earlier report has counted as sent.
    pub(super) returned: SeqSet,
    /// Those of them that an operator has asked for.
    pub(super) resent: SeqSet,
    /// When a member last took records, by the later of the two clocks.
    pub(super) taken_at: Option<Timestamp>,
}

/// Batches with records that only one member has.
#[derive(Serialize, Deserialize)]
pub(super) struct Receipt {
    /// `None` in a saved receipt from a member of release 0.2.0. No other run knows it, so it is void.
    pub(super) member: Option<NodeId>,
    pub(super) run: String,
    pub(super) number: u64,
    pub(super) batches: Batches,
    pub(super) records: u64,
    /// Whether the member is away.
    pub(super) is_stranded: bool,
    #[serde(skip)]
    pub(super) received: Instant,
}

impl Outbox {
    /// Restores the outbox from the settings that begin with [`SETTINGS_PREFIX`].
    pub fn new(settings: &BTreeMap<String, Vec<u8>>, holdings: Holdings) -> Self {
        let common: Common = read(settings, COMMON_KEY).unwrap_or_default();
        let restore = |key: &String| {
            let digits = key.strip_prefix(CONFIRMED_PREFIX)?;
            let id = SegmentId::from_bytes(&HEXLOWER.decode(digits.as_bytes()).ok()?.try_into().ok()?);
            let confirmed: SeqSet = read(settings, key)?;
            // Release 0.2.0 has saved no marks.
            let estimated = || Marks { taken_at: Some(id.window.end()), ..Marks::default() };
            let mut marks = read(settings, &format!("{MARKS_PREFIX}{digits}")).unwrap_or_else(estimated);
            let receipts = common.receipts.iter().filter_map(|receipt| receipt.batches.get(&id));
            marks.sent = receipts.fold(confirmed.clone(), |sent, seqs| sent.union(&seqs.intersection(&marks.sent)));
            Some((id, Segment { confirmed, marks, ..Segment::default() }))
        };
        let lost = settings.get(LOST_KEY).and_then(|text| str::from_utf8(text).ok()?.parse().ok()).unwrap_or(0);
        let mut outbox =
            Self { segments: settings.keys().filter_map(restore).collect(), common, lost, ..Self::default() };
        outbox.taken = read(settings, TAKEN_KEY).flatten();
        outbox.update(holdings);
        outbox.age();
        outbox
    }

    /// Tells whether a member has ever taken records.
    pub fn has_delivered(&self) -> bool {
        self.common.deleted.is_some() || self.segments.values().any(|segment| segment.marks.taken_at.is_some())
    }

    /// Returns the settings that have changed since [`Outbox::on_saved`]. An empty value removes its key.
    pub fn changes(&self) -> Vec<(String, Vec<u8>)> {
        let Some(unsaved) = &self.unsaved else { return Vec::new() };
        let segments = unsaved.iter().flat_map(|id| {
            let encode = |it: &Segment| (codec::encode(VERSION, &it.confirmed), codec::encode(VERSION, &it.marks));
            let (confirmed, marks) = self.segments.get(id).map(encode).unwrap_or_default();
            let digits = HEXLOWER.encode(&id.to_bytes());
            [(format!("{CONFIRMED_PREFIX}{digits}"), confirmed), (format!("{MARKS_PREFIX}{digits}"), marks)]
        });
        let others = [
            (COMMON_KEY, codec::encode(VERSION, &self.common)),
            (TAKEN_KEY, codec::encode(VERSION, &self.taken)),
            (LOST_KEY, self.lost.to_string().into()),
        ];
        segments.chain(others.map(|(key, value)| (key.to_owned(), value))).collect()
    }

    /// Notes that the changes are durable.
    pub fn on_saved(&mut self) {
        (self.unsaved, self.is_start_saved) = (None, true);
    }
}

fn read<T: DeserializeOwned>(settings: &BTreeMap<String, Vec<u8>>, key: &str) -> Option<T> {
    codec::decode_large(VERSION, settings.get(key)?).ok()
}

/// The beginning of the keys of all settings of a forwarder in the store.
pub const SETTINGS_PREFIX: &str = "forward/";
/// The key of the number of lost batches, in decimal digits. It also marks the store as that of a forwarder.
pub const LOST_KEY: &str = "forward/lost";
const COMMON_KEY: &str = "forward/common";
const TAKEN_KEY: &str = "forward/taken";
/// The id of a segment follows each of these.
const CONFIRMED_PREFIX: &str = "forward/confirmed/";
const MARKS_PREFIX: &str = "forward/marks/";
const VERSION: u8 = 1;
