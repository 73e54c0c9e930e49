//! Reads the metadata of a block, which is a list of distinct values or a table.

use logmesh_base::rows::{Detached, Excerpts, Need, Shorten, Syntax};

use crate::block::Block;
use crate::codes::Coded;
use crate::column::{Numbers, Strings};
use crate::error::BlockError;
use crate::limits::TEXT_BYTES_MAX;
use crate::load::{Loaded, Texts};
use crate::members::Members;
use crate::needle::Needle;
use crate::rows::RowSet;
use crate::search::Searcher;
use crate::table::Table;
use crate::table::print::Others;
use crate::table::search::find_values;
use crate::table::walk::{self, Member};

/// The metadata of some rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Metadata {
    /// The distinct values. Some may belong to other rows.
    pub distinct: Vec<Vec<u8>>,
    /// For each row, the index of its metadata in `distinct`. Empty if no row of the block has metadata.
    pub at: Vec<u32>,
}

/// How a block stores its metadata.
#[derive(Debug)]
pub(crate) enum StoredMetadata {
    /// No row has any.
    None,
    /// The distinct values, and for each row the index of its value.
    List { distinct: Strings, at: Numbers },
    /// A column for each name.
    Table(Box<Table>),
}

impl Block<'_> {
    /// Returns the distinct metadata. Empty if no row has metadata.
    pub fn distinct_metadata(&self) -> Result<Vec<Vec<u8>>, BlockError> {
        match &self.directory.metadata {
            StoredMetadata::List { distinct, .. } => {
                let values = distinct.load(&self.frames)?;
                Ok((0..values.len()).map(|at| values.get(at).to_vec()).collect())
            }
            StoredMetadata::None | StoredMetadata::Table(_) => Ok(self.metadata()?.distinct),
        }
    }

    /// Returns the metadata of all rows.
    pub fn metadata(&self) -> Result<Metadata, BlockError> {
        self.metadata_of(&RowSet::All)
    }

    /// Returns the metadata of the selected rows.
    pub fn metadata_of(&self, rows: &RowSet) -> Result<Metadata, BlockError> {
        match &self.directory.metadata {
            StoredMetadata::None => Ok(Metadata::default()),
            StoredMetadata::List { at, .. } => {
                let (distinct, at) =
                    (self.distinct_metadata()?, rows.pick(&at.load(&self.frames)?, |index| index as u32));
                let is_valid = at.iter().copied().max().is_none_or(|last| (last as usize) < distinct.len());
                if is_valid { Ok(Metadata { at, distinct }) } else { Err(BlockError::Damaged) }
            }
            StoredMetadata::Table(table) => self.print_metadata(table, rows),
        }
    }

    /// Returns the metadata of the selected rows as excerpts with the names that the query needs, and adds the values that
    /// these lack to `detached`. The result has no rows if it would be empty for all.
    pub fn short_metadata(
        &self,
        rows: &RowSet,
        shorten: &dyn Shorten,
        detached: &mut Detached,
    ) -> Result<Excerpts, BlockError> {
        let mut excerpts = Excerpts::default();
        if let StoredMetadata::Table(table) = &self.directory.metadata {
            table.shorten(&self.frames, rows, shorten, None)?.add_to(
                &Members::all(RowSet::All),
                &mut excerpts,
                detached,
            );
        } else if let StoredMetadata::List { distinct, at } = &self.directory.metadata {
            let (distinct, mut short, mut members) = (distinct.load(&self.frames)?, Coded::default(), Vec::new());
            for at in 0..distinct.len() {
                put_short(distinct.get(at), shorten, &mut members, &mut short.text);
                short.ends.push(short.text.len() as u32);
            }
            if !short.text.is_empty() {
                let short = Loaded::Strings(Texts { text: &short.text, ends: short.ends });
                let Coded { of, text, ends } = Coded::texts(&short, 0..distinct.len());
                let (codes, indexes) = (of.unwrap_or_default(), at.indexes(&self.frames, distinct.len())?);
                excerpts = Excerpts { text, ends, at: rows.pick(&indexes, |index| codes[index as usize]) };
            }
        }
        Ok(if excerpts.text.is_empty() { Excerpts::default() } else { excerpts })
    }

    /// Returns the rows of `within` whose metadata `matches` accepts. Unless `needles` is empty, such metadata must have one
    /// of them in a value.
    pub fn find_metadata(
        &self,
        needles: &[&Needle],
        mut within: RowSet,
        matches: &dyn Fn(&[u8]) -> bool,
    ) -> Result<RowSet, BlockError> {
        match &self.directory.metadata {
            _ if within.is_empty() => {}
            StoredMetadata::Table(table) if !needles.is_empty() => {
                let mut candidates = RowSet::none();
                for needle in needles {
                    candidates = candidates.union(find_values(Searcher { frames: &self.frames }, table, needle)?);
                }
                within = within.intersection(candidates);
            }
            StoredMetadata::List { .. } if !self.distinct_metadata()?.iter().any(|metadata| matches(metadata)) => {
                within = RowSet::none();
            }
            StoredMetadata::None | StoredMetadata::List { .. } | StoredMetadata::Table(_) => {}
        }
        if within.is_empty() {
            return Ok(within);
        }
        let Metadata { distinct, at } = self.metadata_of(&within)?;
        if at.is_empty() {
            return Ok(RowSet::none());
        }
        let verdicts: Vec<bool> = distinct.iter().map(|metadata| matches(metadata)).collect();
        let rows = within.iter(self.row_count).zip(at).filter(|(_, at)| verdicts[*at as usize]);
        Ok(RowSet::Some(rows.map(|(row, _)| row as u32).collect()))
    }

    /// Returns whether reading all metadata takes about as long as reading the lines.
    pub fn has_metadata_table(&self) -> bool {
        matches!(self.directory.metadata, StoredMetadata::Table(_))
    }

    fn print_metadata(&self, table: &Table, rows: &RowSet) -> Result<Metadata, BlockError> {
        let loaded = Loaded::Table(Box::new(table.load(&self.frames, rows, Others::None)?));
        let coded = Coded::texts(&loaded, rows.iter(self.row_count));
        if coded.text.len() > TEXT_BYTES_MAX {
            return Err(BlockError::Damaged);
        }
        let distinct = (0..coded.len() as u32).map(|code| coded.value(code).to_vec()).collect();
        Ok(Metadata { distinct, at: coded.of.unwrap_or_default() })
    }
}

/// Appends the pairs of `metadata` that a query needs. `members` is a buffer.
fn put_short(metadata: &[u8], shorten: &dyn Shorten, members: &mut Vec<Member>, out: &mut Vec<u8>) {
    let (start, is_valid) = (out.len(), walk::metadata(metadata, 0, members).is_some());
    if !is_valid || shorten.lines(Syntax::Metadata).is_none_or(|need| members.len() > need.values_max) {
        return out.extend_from_slice(metadata);
    }
    for member in members {
        match shorten.field(Syntax::Metadata, &[walk::key(Syntax::Metadata, member.lead(metadata))]) {
            Need::Nothing => {}
            Need::Value(_) => out.extend_from_slice(&metadata[member.start as usize..member.end as usize]),
            Need::Line => {
                out.truncate(start);
                return out.extend_from_slice(metadata);
            }
        }
    }
}
