//! Shortens lines to the captures of a `pattern` or `regexp`. Each shape is read once for all its lines, and only the
//! columns of the needed captures are decoded. Lines without a shape are rebuilt and searched one by one.

mod outline;
mod table;
mod walk;

use std::hash::{BuildHasher, RandomState};

use logmesh_base::captures::{CAPTURE_END, Capturing, Status};
use logmesh_base::rows::{Detached, Excerpts, ValueNeed};

use crate::block::Block;
use crate::codes::Codes;
use crate::column::{Kind, Shape};
use crate::error::BlockError;
use crate::excerpt::detach;
use crate::members::Members;
use crate::needle::Needle;
use crate::reduce::Reduced;
use crate::rows::RowSet;
use crate::search::Searcher;
use outline::Outline;
use table::{Table, present};
use walk::{Group, Member, Walk};

/// Finds the captures in the shapes of a block.
struct Extraction<'b, 'a> {
    walk: Walk<'b, 'a>,
    /// Every line with captures contains one of these. Empty if there are no such texts.
    needles: Vec<Needle>,
    /// The rows with one capture, with two, and so on.
    tables: Vec<Table>,
    output: Output<'b>,
}

/// The excerpts of the selected rows. The first excerpt has no captures.
struct Output<'b> {
    needed: &'b [(String, ValueNeed)],
    excerpts: Excerpts,
    detached: &'b mut Detached,
}

impl Block<'_> {
    /// Returns the captures of the selected lines as excerpts. Adds the values that the excerpts lack to `detached`.
    pub(crate) fn captures(
        &self,
        rows: &RowSet,
        capturing: &dyn Capturing,
        detached: &mut Detached,
    ) -> Result<Excerpts, BlockError> {
        let (needed, seed) = (capturing.needed(), RandomState::new().hash_one(0));
        let excerpts = Excerpts { text: vec![CAPTURE_END], ends: vec![1], at: vec![0; rows.len(self.row_count)] };
        if needed.is_empty() {
            return Ok(excerpts);
        }
        let mut extraction = Extraction {
            walk: Walk { frames: &self.frames, reader: capturing.reader(), outline: Outline::default(), seed },
            needles: capturing.literals().iter().map(|text| Needle::new(&text.text, text.ignore_case)).collect(),
            tables: (1..=needed.len()).map(|count| Table::new(count, seed)).collect(),
            output: Output { needed, excerpts, detached },
        };
        for (shape, members) in self.directory.lines.shapes.iter().zip(self.members(rows)?) {
            if !members.is_empty() {
                extraction.add_shape(shape, members)?;
            }
        }
        let Extraction { tables, mut output, .. } = extraction;
        for Table { places, columns } in tables.into_iter().filter(|table| !table.places.is_empty()) {
            let columns = columns.into_iter().zip(needed).map(|(column, (_, need))| column.reduce(need));
            output.add(places, columns.collect())?;
        }
        Ok(output.excerpts)
    }

    /// Returns the selected rows of each shape.
    fn members(&self, rows: &RowSet) -> Result<Vec<Vec<Member>>, BlockError> {
        let shapes = &self.directory.lines.shapes;
        let member = |(row, place)| Member { row, place };
        match (&shapes[..], rows) {
            ([_], RowSet::All) => return Ok(vec![(0..self.row_count as u32).map(|row| member((row, row))).collect()]),
            ([_], RowSet::Some(rows)) => return Ok(vec![rows.iter().copied().zip(0..).map(member).collect()]),
            _ => {}
        }
        let places = self.places_of(rows)?;
        if *rows == RowSet::All {
            let mut members: Vec<_> = shapes.iter().map(|shape| vec![member((0, 0)); shape.row_count]).collect();
            for ((shape, row), place) in places.shape.iter().zip(&places.row).zip(0..) {
                members[usize::from(*shape)][*row as usize] = member((*row, place));
            }
            return Ok(members);
        }
        let mut members = vec![Vec::new(); shapes.len()];
        rows.iter(self.row_count).enumerate().for_each(|(place, row)| {
            members[usize::from(places.shape[row])].push(Member { row: places.row[row], place: place as u32 });
        });
        Ok(members)
    }
}

impl<'b> Extraction<'b, '_> {
    fn add_shape(&mut self, shape: &'b Shape, mut members: Vec<Member>) -> Result<(), BlockError> {
        let shape = shape.table().map_or(Ok(None), |table| table.shape())?.unwrap_or(shape);
        // The tokens of plain text seldom affect the reader. Longer values are faster to search than to read.
        if shape.kind != Kind::Text && !self.needles.is_empty() {
            self.keep_candidates(shape, &mut members)?;
        }
        if members.is_empty() {
            return Ok(());
        }
        if shape.kind == Kind::Whole {
            return self.add_lines(shape, members);
        }
        let mut undecided = Vec::new();
        for mut group in self.walk.shape(shape, members)? {
            match group.progress.status {
                Status::Decided => self.add_group(&group)?,
                Status::Open | Status::NeedsLine => undecided.append(&mut group.members),
            }
        }
        if undecided.is_empty() { Ok(()) } else { self.add_lines(shape, undecided) }
    }

    /// Removes the members that contain no needle.
    fn keep_candidates(&self, shape: &'b Shape, members: &mut Vec<Member>) -> Result<(), BlockError> {
        let (searcher, mut is_found) = (Searcher { frames: self.walk.frames }, vec![false; shape.row_count]);
        for needle in &self.needles {
            match searcher.search_shape(shape, needle, &needle.pattern())? {
                RowSet::All => return Ok(()),
                RowSet::Some(rows) => rows.iter().for_each(|row| is_found[*row as usize] = true),
            }
        }
        members.retain(|member| is_found[member.row as usize]);
        Ok(())
    }

    fn add_group(&mut self, group: &Group) -> Result<(), BlockError> {
        let Some(last) = present(&group.progress.positions).checked_sub(1) else { return Ok(()) };
        let Walk { frames, outline, seed, .. } = &self.walk;
        match table::reduce_numbers(frames, outline, group, &self.output.needed[..=last], *seed)? {
            Some(columns) => self.output.add(group.members.iter().map(|member| member.place).collect(), columns),
            None => self.tables[last].add_group(frames, outline, group),
        }
    }

    /// Rebuilds and searches these lines.
    fn add_lines(&mut self, shape: &'b Shape, mut members: Vec<Member>) -> Result<(), BlockError> {
        members.sort_unstable_by_key(|member| member.row);
        let rows = match members.len() == shape.row_count {
            true => RowSet::All,
            false => RowSet::Some(members.iter().map(|member| member.row).collect()),
        };
        let (loaded, mut line) = (shape.load_rows(self.walk.frames, &rows)?, Vec::new());
        for member in members {
            line.clear();
            loaded.print(member.row as usize, &mut line);
            let positions = self.walk.reader.find(&line);
            if let Some(last) = present(positions).checked_sub(1) {
                self.tables[last].add_line(member.place, &line, positions)?;
            }
        }
        Ok(())
    }
}

impl Output<'_> {
    /// Adds the rows at these places among the selected ones. `columns` has their first captures.
    fn add(&mut self, places: Vec<u32>, columns: Vec<Reduced>) -> Result<(), BlockError> {
        let Self { needed, excerpts, detached } = self;
        let (count, members) =
            (places.len(), Members { rows: RowSet::All, places: Some(places), total: excerpts.at.len() });
        let mut values = Vec::with_capacity(columns.len());
        for (Reduced { coded, samples, keys }, (_, need)) in columns.into_iter().zip(*needed) {
            detach(need, samples, keys, &members, detached);
            values.push(coded);
        }
        let Codes { of, distinct } = Codes::combine(&mut values);
        let first = excerpts.ends.len() as u32;
        for combination in distinct {
            for (((name, _), column), code) in needed.iter().zip(&values).zip(combination) {
                let parts = [&[CAPTURE_END], name.as_bytes(), b"=", column.value(code)];
                parts.iter().for_each(|part| excerpts.text.extend_from_slice(part));
            }
            excerpts.text.push(CAPTURE_END);
            excerpts.ends.push(u32::try_from(excerpts.text.len()).map_err(|_| BlockError::OutOfMemory)?);
        }
        let mut of = of.unwrap_or_else(|| vec![0; count]);
        of.iter_mut().for_each(|code| *code += first);
        members.assign(of, &mut excerpts.at, 0);
        Ok(())
    }
}
