//! Scans for exports. They read given batches in pages, and also return when each row was accepted. The row order of an
//! extent says to which batch each row of a block belongs.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use logmesh_base::batch::{Batch, Notes};
use logmesh_base::ledger::LedgerEntry;
use logmesh_base::rows::Rows;
use logmesh_base::segment::{ExtentId, SegmentId};
use logmesh_base::seq_set::SeqSet;
use logmesh_base::time::{TimeRange, Timestamp};
use twox_hash::XxHash3_64;

use crate::catalog::Listed;
use crate::columns::Decoder;
use crate::cores::on_core;
use crate::db::View;
use crate::error::ReadError;
use crate::header::{BlockEntry, Header};
use crate::notes;
use crate::row_order::RowOrder;
use crate::scan::filter::LineFilter;
use crate::scan::outcome::{Batches, Findings};
use crate::scan::plan::{Chosen, Planner, Source, Unit, ordered};
use crate::scan::read::Reader;
use crate::scan::{ScanCaches, ScanOutcome, ScanRequest};

/// The work that is left for the next page. Any store that has the batches can continue it. One that has sealed them
/// differently returns some rows again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Unread {
    /// The batches whose rows were not all returned.
    pub batches: BTreeMap<SegmentId, SeqSet>,
    /// For the hash of each of their blocks that was begun, the number of returned rows, or `u32::MAX` for all.
    pub marks: BTreeMap<u64, u32>,
}

/// The result of a page.
#[derive(Debug)]
pub struct Page {
    /// The wanted batches that the store has, without those that it could not read, and those after the tenant's last.
    pub found: BTreeMap<SegmentId, SeqSet>,
    /// The work that is left of these.
    pub unread: Unread,
    /// The cost, and the batches that could not be read.
    pub outcome: ScanOutcome,
}

/// Batches of one segment that are best read together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Portion {
    /// The segment.
    pub segment: SegmentId,
    /// The batches.
    pub seqs: SeqSet,
    /// The estimated size of their matching rows. 0 if they have none.
    pub bytes: u64,
    /// Whether the batches follow the last one of the tenant, and so show only the volume of other tenants.
    pub is_of_others: bool,
}

/// Receives the rows of a block or a batch, when each was accepted, and the number of them that earlier pages have taken. It
/// ends the page by breaking with the number that are taken now, in total.
pub type AcceptedSink<'a> = dyn FnMut(Rows, &[Option<Timestamp>], usize) -> ControlFlow<usize> + 'a;

/// Divides all batches of the requested segments into portions.
pub(crate) fn portions(view: &View<'_>, caches: &ScanCaches, request: &ScanRequest<'_>) -> (Vec<Portion>, ScanOutcome) {
    let (filter, mut portions, mut findings) = (LineFilter::new(&[]), Vec::new(), Findings::default());
    let planner = Planner::new(view, caches, request, &filter);
    let reader = Reader::new(&planner);
    for segment in ordered(request.segments, &request.range, false) {
        let (held, units) = plan(&planner, &segment, &SeqSet::from_range(0..u32::MAX), &mut findings);
        let mut rest = held.intersection(&until_last_of(view, request.tenant, &segment));
        let of_others = held.difference(&rest);
        for same in units.chunk_by(|one, other| seqs_of(view, one) == seqs_of(view, other)) {
            let seqs = seqs_of(view, &same[0]).intersection(&rest);
            let bytes = same.iter().filter_map(|unit| estimate(view, &reader, unit)).reduce(u64::saturating_add);
            let Some(bytes) = bytes.filter(|_| !seqs.is_empty()) else { continue };
            rest = rest.difference(&seqs);
            portions.push(Portion { segment, seqs, bytes: bytes.max(1), is_of_others: false });
        }
        for (seqs, is_of_others) in [(rest, false), (of_others, true)] {
            portions.extend((!seqs.is_empty()).then_some(Portion { segment, seqs, bytes: 0, is_of_others }));
        }
    }
    (portions, findings.finish())
}

/// Passes the rows of the batches of `wanted` to `sink`, until it breaks or the scan has read [`PAGE_BYTES_MAX`].
pub(crate) fn scan_accepted(
    view: &View<'_>,
    caches: &ScanCaches,
    request: &ScanRequest<'_>,
    wanted: &Unread,
    sink: &mut AcceptedSink<'_>,
) -> Page {
    let (request, filter) = (&ScanRequest { counting: None, ..request.clone() }, LineFilter::new(request.tests));
    let planner = Planner::new(view, caches, request, &filter);
    let (reader, earlier) = (Reader::new(&planner), &wanted.marks);
    let (findings, unread, marks, order, is_full) = Default::default();
    let mut scan = Scan { view, request, reader, sink, earlier, findings, unread, marks, order, is_full };
    let mut found = BTreeMap::new();
    for segment in ordered(request.segments, &request.range, false) {
        let Some(seqs) = wanted.batches.get(&segment) else { continue };
        let seqs = seqs.intersection(&until_last_of(view, request.tenant, &segment));
        let (held, mut units) = plan(&planner, &segment, &seqs, &mut scan.findings);
        planner.skip_blocks(&mut units, &mut scan.findings);
        found.insert(segment, held.clone());
        for same in units.chunk_by(|one, other| seqs_of(view, one) == seqs_of(view, other)) {
            scan.read_portion(&segment, &seqs_of(view, &same[0]).intersection(&held), same);
        }
    }
    let unread = Unread { batches: BTreeMap::from_iter(scan.unread.into_vec()), marks: scan.marks };
    let outcome = scan.findings.finish();
    for (segment, lost) in outcome.damaged.iter().chain(&outcome.unreadable) {
        found.entry(*segment).and_modify(|seqs| *seqs = seqs.difference(lost));
    }
    found.retain(|_, seqs| !seqs.is_empty());
    Page { found, unread, outcome }
}

/// A running scan.
struct Scan<'a, 's> {
    view: &'a View<'a>,
    request: &'a ScanRequest<'a>,
    reader: Reader<'a>,
    sink: &'a mut AcceptedSink<'s>,
    /// The marks of the previous page.
    earlier: &'a BTreeMap<u64, u32>,
    findings: Findings,
    unread: Batches,
    marks: BTreeMap<u64, u32>,
    /// For the extent that was read last: the batch of each of the tenant's rows, and the notes of the batches.
    order: Option<(ExtentId, Vec<u32>, Vec<Notes>)>,
    is_full: bool,
}

/// Rows, and when each was accepted.
type Accepted = (Rows, Vec<Option<Timestamp>>);

impl Scan<'_, '_> {
    /// Reads the batches `seqs` from the blocks of one extent, or from the tail.
    fn read_portion(&mut self, segment: &SegmentId, seqs: &SeqSet, units: &[Unit]) {
        let mut marks = Vec::new();
        for unit in units {
            match &unit.source {
                Source::Block(chosen, at) => {
                    let mark = self.mark(unit, segment, seqs, &chosen.listed.filed.header.blocks[*at].part.hash);
                    marks.push((mark, self.take(mark, |scan| scan.read_block(unit, (&chosen.listed, *at), seqs))));
                }
                Source::Tail(_, batches) => {
                    for (seq, entry) in batches {
                        let seqs = SeqSet::from_range(*seq..*seq + 1);
                        let mark = self.mark(unit, segment, &seqs, &entry.raw_bytes.to_le_bytes());
                        let read = |scan: &mut Self| {
                            scan.read_batch(segment, *seq, scan.view.tail_canonical(segment, *seq, entry))
                        };
                        let taken = self.take(mark, read);
                        self.leave(segment, &seqs, &[(mark, taken)]);
                    }
                }
                Source::Rebuilt(chosen, _) => {
                    let mark = self.mark(unit, segment, seqs, &[]);
                    let wanted = Unit::new(unit.first, unit.last, Source::Rebuilt(chosen.clone(), seqs.clone()));
                    marks.push((mark, self.take(mark, |scan| scan.read_untimed(&wanted))));
                }
            }
        }
        self.leave(segment, seqs, &marks);
    }

    /// Returns a hash of everything that decides which rows a block or a batch returns, apart from the query.
    fn mark(&self, unit: &Unit, segment: &SegmentId, seqs: &SeqSet, content: &[u8]) -> u64 {
        let (first, last) = (Timestamp::from_nanos(unit.first), Timestamp::from_nanos(unit.last));
        let deletions = self.request.hiding.and_then(|hiding| hiding.version(first, last));
        let mut bytes = [&segment.to_bytes()[..], content].concat();
        bytes.extend(seqs.ranges().flat_map(|seqs| [seqs.start, seqs.end]).flat_map(u32::to_le_bytes));
        XxHash3_64::oneshot_with_seed(deletions.unwrap_or(0), &bytes)
    }

    /// Passes the remaining rows of a block or a batch to the sink, unless the page is full. Returns how many are taken.
    fn take(&mut self, mark: u64, read: impl FnOnce(&mut Self) -> Option<Accepted>) -> u32 {
        let before = self.earlier.get(&mark).copied().unwrap_or(0);
        self.is_full |=
            self.request.check(&self.findings).is_break() || self.findings.outcome.bytes_scanned > PAGE_BYTES_MAX;
        if self.is_full || before == ALL {
            return before;
        }
        on_core(|| {
            let Some((rows, accepted)) = read(self) else { return ALL };
            let ControlFlow::Break(taken) = (self.sink)(rows, &accepted, before as usize) else { return ALL };
            self.is_full = true;
            if taken < accepted.len() { taken as u32 } else { ALL }
        })
    }

    /// Leaves batches to the next page, unless all their rows are taken.
    fn leave(&mut self, segment: &SegmentId, seqs: &SeqSet, marks: &[(u64, u32)]) {
        if marks.iter().any(|(_, taken)| *taken != ALL) {
            self.unread.add(segment, seqs);
            self.marks.extend(marks.iter().copied().filter(|(_, taken)| *taken > 0));
        }
    }

    fn read_batch(
        &mut self,
        segment: &SegmentId,
        seq: u32,
        bytes: Result<Option<Vec<u8>>, ReadError>,
    ) -> Option<Accepted> {
        match &bytes {
            Ok(Some(_)) => {}
            Ok(None) => self.findings.damaged.add_range(segment, seq..seq + 1),
            Err(_) => self.findings.unreadable.add_range(segment, seq..seq + 1),
        }
        let bytes = bytes.ok()??;
        let accepted = Notes::split(&bytes).ok().and_then(|(notes, _)| notes.accepted);
        let rows = self.reader.rows_of_batches(segment, &[(seq, bytes)], &mut self.findings)?.rows;
        let accepted = vec![accepted; rows.len()];
        Some((rows, accepted))
    }

    /// Returns the rows of batches whose blocks cannot be searched. Such an extent has no notes.
    fn read_untimed(&mut self, unit: &Unit) -> Option<Accepted> {
        let (read, found) = self.reader.read(unit);
        self.findings.add(found);
        let rows = read?.rows;
        let accepted = vec![None; rows.len()];
        Some((rows, accepted))
    }

    /// Returns the rows of a block that belong to the batches `seqs`.
    fn read_block(&mut self, unit: &Unit, (listed, at): (&Listed, usize), seqs: &SeqSet) -> Option<Accepted> {
        let (header, entry) = (&listed.filed.header, &listed.filed.header.blocks[at]);
        if let Err(error) = self.read_order(&header.id, entry.tenant) {
            self.findings.unreadable.add(&header.id.segment, seqs);
            self.reader.examine(&header.id, &error, &mut self.findings);
            return None;
        }
        let (_, order, notes) = self.order.as_ref().expect("the row order was just read");
        let earlier = header.blocks[..at].iter().filter(|other| other.tenant == entry.tenant);
        let batches = &order[earlier.map(|other| other.row_count()).sum::<usize>()..][..entry.row_count()];
        let is_wanted = Vec::from_iter(header.id.seqs().iter().map(|seq| seqs.contains(seq)));
        // The block may be damaged, and this store then has the task to read only the other batches.
        batches.iter().find(|batch| is_wanted[**batch as usize])?;
        let (read, found) = self.reader.read(unit);
        self.findings.add(found);
        let (rows, selected) = read.map(|read| (read.rows, read.selected))?;
        let (mut accepted, mut others) = (Vec::with_capacity(rows.len()), BTreeSet::new());
        for place in 0..rows.len() {
            match selected.as_ref().map(|selected| batches[selected.row(place) as usize] as usize) {
                Some(batch) if !is_wanted[batch] => _ = others.insert(place),
                batch => accepted.push(batch.and_then(|batch| notes[batch].accepted)),
            }
        }
        Some((if others.is_empty() { rows } else { rows.without(&others) }, accepted))
            .filter(|(rows, _)| !rows.is_empty())
    }

    fn read_order(&mut self, id: &ExtentId, tenant: u32) -> Result<(), ReadError> {
        if self.order.as_ref().is_none_or(|(known, ..)| known != id) {
            let (batches, notes) =
                with_order(self.view, id, |header, order| (order.batches_of(header, tenant), notes::decode(header)))?;
            self.order = Some((*id, batches, notes.map_err(|_| ReadError::Damaged)?));
        }
        Ok(())
    }
}

/// Calls `read` with the whole header and the row order of an extent.
fn with_order<T>(view: &View<'_>, id: &ExtentId, read: impl FnOnce(&Header, RowOrder) -> T) -> Result<T, ReadError> {
    // The header in the catalog lacks the streams and the notes.
    let filed = view.extent(id)?;
    let (header, bytes) = (&filed.header, view.part(&filed, 0)?.ok_or(ReadError::Damaged)?);
    let decoder = &mut Decoder::new().map_err(|_| ReadError::OutOfMemory)?;
    Ok(read(header, RowOrder::decode(&bytes, header, decoder).map_err(|_| ReadError::Damaged)?))
}

/// Returns the numbers of a segment without those at its end that are known to be of other tenants. The earlier ones of other
/// tenants stay: their numbers follow from the tenant's own, and gaps would make requests long.
fn until_last_of(view: &View<'_>, tenant: &str, segment: &SegmentId) -> SeqSet {
    let all = SeqSet::from_range(0..u32::MAX);
    let Ok(mut contents) = view.contents(segment, &TimeRange { start: Timestamp::MIN, end: Timestamp::MAX }) else {
        return all;
    };
    let (end, mut own) = (contents.held.end(), contents.held);
    for (seq, entry) in contents.tail.iter().rev() {
        if may_be(view, segment, (*seq, entry), |batch| batch.tenant == tenant) {
            break;
        }
        own.remove(*seq);
    }
    contents.headers.sort_by_key(|listed| listed.filed.header.id.to);
    for listed in contents.headers.iter().rev() {
        let Header { id, tenants, .. } = &listed.filed.header;
        let count = match listed.tenant(tenant) {
            _ if own.end() > id.to => break,
            None => 0,
            Some(_) if tenants.len() == 1 => break,
            Some(at) => with_order(view, id, |_, order| order.batches_until_last(at)).unwrap_or(id.to - id.from),
        };
        own = own.difference(&SeqSet::from_range(id.from + count..id.to));
    }
    // The store may lack later batches that the request selects, which a scan must report.
    all.difference(&SeqSet::from_range(own.end()..end))
}

/// Returns whether a batch of the tail passes a test, or cannot be read.
fn may_be(
    view: &View<'_>,
    segment: &SegmentId,
    (seq, entry): (u32, &LedgerEntry),
    passes: impl FnOnce(&Batch<'_>) -> bool,
) -> bool {
    let Ok(Some(bytes)) = view.tail_canonical(segment, seq, entry) else { return true };
    Batch::decode(&bytes).ok().is_none_or(|batch| passes(&batch))
}

/// Returns the batches of `wanted` that the request selects and the store has, and the units of their tail and of the whole
/// extents that contain them.
fn plan(planner: &Planner<'_>, segment: &SegmentId, wanted: &SeqSet, findings: &mut Findings) -> (SeqSet, Vec<Unit>) {
    let only = planner.request.only.and_then(|only| only.get(segment));
    let wanted = only.map_or_else(|| wanted.clone(), |only| only.intersection(wanted));
    let Ok(mut contents) = planner.view.contents(segment, &planner.request.range) else {
        // Without the ledger, the number of batches is unknown.
        findings.unreadable.add(segment, &only.map_or_else(|| SeqSet::from_range(0..1), |_| wanted));
        return Default::default();
    };
    let held = contents.held.difference(&contents.damaged).intersection(&wanted);
    // A client chooses the wanted batches, so only selected ones count as damaged if they are missing.
    contents.damaged = if only.is_some() { wanted.difference(&held) } else { contents.damaged.intersection(&wanted) };
    contents.tail.retain(|(seq, _)| held.contains(*seq));
    contents.headers.retain(|listed| !planner.view.wanted(&listed.filed.header.id, Some(&held)).is_empty());
    (held, planner.plan_whole(segment, contents, findings))
}

/// Returns the batches of a unit of the tail, or of the extent of a block.
fn seqs_of(view: &View<'_>, unit: &Unit) -> SeqSet {
    match &unit.source {
        Source::Block(chosen, _) => view.wanted(&chosen.listed.filed.header.id, None),
        Source::Tail(_, batches) => batches.iter().fold(SeqSet::new(), |mut seqs, (seq, _)| {
            seqs.insert(*seq);
            seqs
        }),
        Source::Rebuilt(_, seqs) => seqs.clone(),
    }
}

/// Returns roughly the size of the rows of the matching streams, or `None` if the unit has none. It says nothing exact about
/// other streams.
fn estimate(view: &View<'_>, reader: &Reader<'_>, unit: &Unit) -> Option<u64> {
    match &unit.source {
        Source::Block(chosen, at) => Some(estimate_block(chosen, &chosen.header().blocks[*at])),
        Source::Tail(segment, batches) => {
            let selected =
                batches.iter().filter(|(seq, entry)| may_be(view, segment, (*seq, entry), |it| reader.selects(it)));
            let sizes = selected.map(|(_, entry)| u64::from(entry.raw_bytes) + ROW_BYTES);
            sizes.reduce(u64::saturating_add).map(u64::next_power_of_two)
        }
        Source::Rebuilt(chosen, _) => {
            Some(chosen.blocks().map(|(_, entry)| estimate_block(chosen, entry)).sum::<u64>() / chosen.listed.passes)
        }
    }
}

fn estimate_block(chosen: &Chosen, entry: &BlockEntry) -> u64 {
    let matching = chosen.matching(entry).zip(&entry.stream_rows).filter(|(labels, _)| labels.is_some());
    let line_bytes = u64::from(entry.lines_bytes) / entry.row_count().max(1) as u64;
    matching.map(|(_, rows)| u64::from(*rows)).sum::<u64>() * (line_bytes + ROW_BYTES).next_power_of_two()
}

/// The number of taken rows of a block or a batch that has no further ones.
const ALL: u32 = u32::MAX;
/// The size of the lines after which a page ends, even if none has matched. This limits its time.
const PAGE_BYTES_MAX: u64 = 256 << 20;
/// The estimated size of a row without its line.
const ROW_BYTES: u64 = 32;
