//! The part of a node in an export: lists its batches, and encodes pages of their rows.

mod keys;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::ControlFlow;

use logmesh_analysis::words::foreign_label;
use logmesh_api::export::range_of_hour;
use logmesh_export::{Head, PageWriter, STANDARD_FIELDS, Schema, Units, striped_rows};
use logmesh_logql::{Conversion, EntryReader, Implied, Part, ReadEntry, ReadField, unselected, unwrapped};
use logmesh_protocol::rows::{LineText, Rows};
use logmesh_protocol::segment::{SegmentId, Window};
use logmesh_protocol::time::Timestamp;
use logmesh_store::{ScanRequest, Unread};

use self::keys::{Wanted, may_have_foreign_keys, visit_fields};
use super::{ReadStats, RowRequest, Run};
use crate::tenants::{TENANT_LABEL, Tagger};
use crate::wire::{ExportQuery, Exported, Outcome, PageQuery, Scanned, Values};

impl Run<'_> {
    pub(super) fn export(&self, ExportQuery { part, tenant, page }: &ExportQuery) -> Result<Scanned, String> {
        let wanted = RowRequest { lines: LineText::Lengths, ..RowRequest::new(part.range(), part.selectors()) };
        let (exported, read) = match page {
            None => self.export_hours(tenant, &wanted),
            Some(page) => self.export_page((tenant, part), &wanted, page)?,
        };
        self.check_cancelled()?;
        self.readers.check_scanned(read.bytes).map_err(|exceeded| exceeded.to_string())?;
        Ok(read.with(Outcome::Export(exported)))
    }

    fn export_hours(&self, tenant: &str, wanted: &RowRequest<'_>) -> (Exported, ReadStats) {
        let mut windows = BTreeSet::from_iter(self.ids.iter().map(|segment| segment.window));
        let next = windows.iter().nth(HOURS_MAX).copied();
        windows.retain(|window| next.is_none_or(|next| *window < next));
        let segments: Vec<SegmentId> = self.ids.iter().copied().filter(|id| windows.contains(&id.window)).collect();
        let list = |request: &ScanRequest<'_>, _: &Tagger<'_>| {
            self.store.portions(&ScanRequest { segments: &segments, ..request.clone() })
        };
        let ((portions, outcome), mut read) = (self.with_request(tenant, wanted, list), ReadStats::default());
        read.add_missing(outcome);
        let of_others = portions.iter().filter(|portion| portion.is_of_others);
        let unread = (of_others.map(|portion| (portion.segment, portion.seqs.clone())).collect(), BTreeMap::new());
        let portions = portions.into_iter().map(|portion| (portion.segment, portion.seqs, portion.bytes)).collect();
        (Exported { portions, unread, deletions: self.deletions(tenant, windows), next, ..Exported::default() }, read)
    }

    fn export_page(
        &self,
        (tenant, part): (&str, &Part),
        wanted: &RowRequest<'_>,
        page: &PageQuery,
    ) -> Result<(Exported, ReadStats), String> {
        let scan = part.scan().map_err(|error| error.to_string())?;
        let (picker, tests) = (scan.picker(self.cancelled), scan.line_tests(self.cancelled));
        let lines = picker.as_ref().map_or(LineText::Lines, |picker| LineText::Picked(picker));
        let wanted = RowRequest { tests: &tests, condition: Some(scan.condition()), lines, ..*wanted };
        let schema = Schema::new(match &page.values {
            Values::Columns { fields, .. } | Values::Keys { fields, .. } => fields,
            Values::Sample(_) => &[],
        });
        let mut encoder = Encoder::new(&page.values, &schema, tenant, self.tenants.len() > 1);
        let reader = scan.entry_reader(encoder.implied(), page.seed).map_err(|error| error.to_string())?;
        let mut reader = reader.ok_or("an export needs a log query")?.until(self.cancelled);
        let unread = Unread { batches: page.batches.clone(), marks: page.marks.clone() };
        let scanned = self.with_request(tenant, &wanted, |request, tagger| {
            self.store.scan_accepted(request, &unread, &mut |mut rows, accepted, first| {
                let stored = rows.streams.clone();
                tagger.tag(&mut rows);
                encoder.unselected = unselected(part.selectors(), &rows);
                for (stream, stored) in rows.streams.iter().zip(stored).filter(|(stream, _)| stream.rows.end > first) {
                    reader.begin_stream(&stream.labels, &stored.labels);
                    let range = stream.rows.start.max(first)..stream.rows.end;
                    encoder.add_stream(&mut reader, (&rows, accepted), range, request.is_cancelled)?;
                }
                if encoder.page.size_bytes() < PAGE_BYTES {
                    ControlFlow::Continue(())
                } else {
                    ControlFlow::Break(rows.len())
                }
            })
        });
        let (bytes, rows, blocks) =
            (scanned.outcome.bytes_scanned, scanned.outcome.rows_scanned, scanned.outcome.blocks_read);
        let mut read = ReadStats { bytes, rows, rows_kept: encoder.rows, blocks, ..ReadStats::default() };
        read.add_missing(scanned.outcome);
        let exported = Exported {
            portions: scanned.found.into_iter().map(|(segment, seqs)| (segment, seqs, 0)).collect(),
            deletions: self.deletions(tenant, [Window::of(wanted.range.start)].into()),
            next: None,
            unread: (scanned.unread.batches, scanned.unread.marks),
            rows: encoder.page.finish().into(),
        };
        Ok((exported, read))
    }

    fn deletions(&self, tenant: &str, windows: BTreeSet<Window>) -> BTreeMap<Window, BTreeSet<String>> {
        let ids = |window: Window| self.masks.ids(tenant, range_of_hour(window.0)).map(|id| id.to_string()).collect();
        windows.into_iter().map(|window| (window, ids(window))).collect()
    }
}

/// Encodes the entries of a page.
struct Encoder<'a> {
    page: PageWriter<'a>,
    rows: u64,
    columns: Columns,
    /// For a sample, the distance between its later rows.
    stride: Option<usize>,
    stripes: bool,
    /// Whether a column has the values of a key as it is written.
    has_keys: bool,
    /// Whether streams have the label of their tenant, which files do not need.
    is_tagged: bool,
    /// The columns that the current labels fill, and their values.
    label_fields: Vec<(usize, String)>,
    /// The current rows whose moved labels do not match the selector.
    unselected: BTreeSet<usize>,
}

/// Finds the columns of fields.
struct Columns {
    names: Vec<String>,
    by_name: HashMap<String, usize>,
    /// For each place among the values of a row: the name that was there last, and its column. Most rows have the same.
    recent: Vec<(String, Option<usize>)>,
    /// The result for each [`ReadField::number`] that has occurred.
    by_number: Vec<Option<Option<usize>>>,
}

impl<'a> Encoder<'a> {
    fn new(values: &Values, schema: &'a Schema, tenant: &'a str, is_tagged: bool) -> Self {
        let names = STANDARD_FIELDS.into_iter().chain(schema.chosen().iter().map(|column| column.field.as_str()));
        let (names, stride, stripes): (Vec<String>, _, _) = match values {
            Values::Columns { stripes, .. } | Values::Keys { stripes, .. } => {
                (names.map(str::to_owned).collect(), None, *stripes)
            }
            Values::Sample(stride) => (Vec::new(), Some(*stride as usize), false),
        };
        let (recent, by_number, label_fields, unselected) = Default::default();
        // The column of a key in another script also has the labels and the metadata that were sent with this key.
        let labels = names.iter().zip(0..).filter_map(|(key, column)| Some((foreign_label(key)?, column)));
        let by_name = labels.chain(names.iter().cloned().zip(0..)).collect();
        let columns = Columns { by_name, names, recent, by_number };
        let page = PageWriter::new(schema, tenant, UNITS, 2 * PAGE_BYTES);
        let has_keys = matches!(values, Values::Keys { .. });
        Self { page, rows: 0, columns, stride, stripes, has_keys, is_tagged, label_fields, unselected }
    }

    fn implied(&self) -> Implied<'_> {
        match self.stride {
            Some(_) => Implied::All,
            None if self.has_keys => Implied::All,
            None if self.columns.names.len() == STANDARD_FIELDS.len() => Implied::None,
            None => Implied::Names(&self.columns.names),
        }
    }

    /// Adds rows of one stream. Breaks with the next row if the page is overfull.
    fn add_stream(
        &mut self,
        reader: &mut EntryReader,
        (rows, accepted): (&Rows, &[Option<Timestamp>]),
        mut range: std::ops::Range<usize>,
        is_cancelled: &(dyn Fn() -> bool + Sync),
    ) -> ControlFlow<usize> {
        let (mut has_own_labels, rows_before) = (false, self.rows);
        let inner = if self.stripes { striped_rows(&rows.timestamps[range.clone()]) } else { 0..0 };
        let mut striped = range.start + inner.start..range.start + inner.end;
        while let Some(row) = range.next() {
            if self.page.size_bytes() >= PAGE_BYTES_MAX || is_cancelled() {
                return ControlFlow::Break(row);
            }
            if self.unselected.contains(&row) {
                continue;
            }
            let Some(entry) = reader.read(rows, row) else { continue };
            let has_changed_labels = entry.has_changed_labels();
            if has_changed_labels || !has_own_labels {
                self.set_labels(&entry);
                has_own_labels = !has_changed_labels;
            }
            // Each change of the labels would end a stripe.
            if has_changed_labels {
                striped = 0..0;
            }
            let accepted = accepted[row].map_or(Head::UNKNOWN, |time| time.as_nanos().div_euclid(1_000));
            let head = Head { time: rows.timestamps[row].as_nanos(), key: entry.key, accepted };
            self.add(head, &entry, rows.line(row), striped.contains(&row));
            if let Some(stride) = self.stride.filter(|_| self.rows - rows_before >= SAMPLE_FIRST_ROWS) {
                range.start = range.start.saturating_add(stride.saturating_sub(1));
            }
        }
        ControlFlow::Continue(())
    }

    fn set_labels(&mut self, entry: &ReadEntry<'_>) {
        self.page.labels(entry.labels().filter(|(name, _)| !self.is_tagged || *name != TENANT_LABEL));
        self.label_fields.clear();
        let field = |(name, value): (&str, &str)| Some((*self.columns.by_name.get(name)?, value.to_owned()));
        self.label_fields.extend(entry.labels().filter_map(field));
    }

    fn add(&mut self, head: Head, entry: &ReadEntry<'_>, stored: &[u8], is_striped: bool) {
        let Self { page, columns, stride, has_keys, label_fields, .. } = self;
        self.rows += 1;
        page.begin_row(head, entry.line, is_striped);
        label_fields.iter().for_each(|(column, value)| page.field(*column, value.as_bytes(), true));
        let mut place = 0;
        entry.metadata().for_each(|(name, value)| {
            let column = columns.find(&mut place, name);
            column.into_iter().for_each(|column| page.field(column, value.as_bytes(), true));
            if column.is_none_or(|column| column >= STANDARD_FIELDS.len()) {
                page.attribute(name, value.as_bytes());
            }
        });
        let is_sample = stride.is_some();
        if *has_keys || entry.has_equal_names() || (is_sample && may_have_foreign_keys(stored)) {
            let has_column = |name: &str| columns.by_name.contains_key(name);
            let wanted = if is_sample { Wanted::Sample } else { Wanted::Columns(&has_column) };
            let own = entry.labels().chain(entry.metadata());
            let mut filled = BTreeSet::from_iter(own.filter_map(|(name, _)| columns.by_name.get(name)));
            let mut column_of =
                |field: &ReadField<'_>| columns.by_name.get(field.name).filter(|at| filled.insert(*at)).copied();
            visit_fields(entry, stored, wanted, &mut |field| put(page, column_of(&field), field, is_sample));
        } else {
            entry.fields(
                #[inline(always)]
                |field| put(page, columns.of_field(&mut place, &field), field, is_sample),
            );
        }
        page.end_row();
    }
}

#[inline(always)]
fn put(page: &mut PageWriter<'_>, column: Option<usize>, field: ReadField<'_>, is_sample: bool) {
    match column {
        Some(column) => page.field(column, field.value, false),
        None if field.is_implied && !is_sample => {}
        None => page.attribute(field.name, field.value),
    }
}

impl Columns {
    /// Like [`Columns::find`], but compares no names if the field has a number.
    #[inline]
    fn of_field(&mut self, place: &mut usize, field: &ReadField<'_>) -> Option<usize> {
        let Some(number) = field.number else { return self.find(place, field.name) };
        if number >= self.by_number.len() {
            self.by_number.resize(number + 1, None);
        }
        *self.by_number[number].get_or_insert_with(|| self.by_name.get(field.name).copied())
    }

    /// Returns the column of the value at `place` in its row, and advances `place`.
    fn find(&mut self, place: &mut usize, name: &str) -> Option<usize> {
        if *place == self.recent.len() {
            self.recent.push((String::new(), None));
        }
        let (known, column) = &mut self.recent[*place];
        if known != name {
            name.clone_into(known);
            *column = self.by_name.get(name).copied();
        }
        *place += 1;
        *column
    }
}

/// The conversions of `unwrap`.
const UNITS: Units =
    Units { seconds: |text| unwrapped(text, Conversion::Duration), bytes: |text| unwrapped(text, Conversion::Bytes) };
/// Maximum hours in a list.
const HOURS_MAX: usize = 24;
/// The size from which a page ends after a block or a batch.
const PAGE_BYTES: usize = 6 << 20;
/// The size at which a page ends within a block or a batch, which the next page then reads again.
const PAGE_BYTES_MAX: usize = 16 << 20;
/// The number of rows of each stream in a block that a sample has all of.
const SAMPLE_FIRST_ROWS: u64 = 16;
