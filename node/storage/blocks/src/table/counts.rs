//! The value counts of a table (see [`crate::counts`]).
//!
//! Instead of a skeleton, a table has a list of all its paths. Its first column counts the rows, and each path has another.
//! A counted value is the text after the key, without a colon. It is empty for the rows that lack the path.

use std::collections::BTreeMap;

use logmesh_base::rows::{KeptValue, Need, Shorten, Syntax, Template};
use logmesh_base::varint::{put_bytes, put_u64, take_bytes, take_u64};

use super::{Field, Form, SYNTAXES, Table, walk};
use crate::codes::Coded;
use crate::counts::{SHORT_ROWS_MAX, VALUES_MAX, count_values, values_max};
use crate::error::BlockError;
use crate::frames::Frames;
use crate::rows::RowSet;

/// The values at a path.
#[derive(Default)]
struct Path<'t> {
    fields: Vec<&'t Field>,
    /// The rows in which the path is a rare member, with the form and the text of its value.
    rare: Vec<(usize, Form, Vec<u8>)>,
}

/// The paths of a table, by their stored form: a list of keys.
type Paths<'t> = BTreeMap<Vec<u8>, Path<'t>>;

impl Table {
    /// Returns the stored form of the paths and of their counts, or `None` if the paths do not fit into `bytes_max`. `cells` has
    /// the cell of each selected row.
    pub(crate) fn value_counts(
        &self,
        frames: &Frames<'_>,
        rows: &RowSet,
        cells: &[u32],
        bytes_max: usize,
    ) -> Result<Option<[Vec<u8>; 2]>, BlockError> {
        let Some((paths, is_malformed)) = self.paths(frames, rows)? else { return Ok(None) };
        let has_pairs = self.fields.iter().any(|field| field.has_pairs);
        let mut head =
            vec![TAG + u8::from(self.syntax != Syntax::Json), u8::from(has_pairs) | u8::from(is_malformed) << 1];
        // Rounding gives most blocks the same bytes.
        put_u64(&mut head, self.values_max.next_power_of_two() as u64);
        paths.keys().for_each(|path| put_bytes(&mut head, path));
        let Some(total) = count_values(&Coded { ends: vec![0], ..Coded::default() }, cells) else { return Ok(None) };
        let Some(mut left) = bytes_max.checked_sub(head.len() + total.len() + 2 * paths.len() + 16) else {
            return Ok(None);
        };
        // The most common paths get the space first.
        let mut common =
            Vec::from_iter(paths.values().enumerate().filter(|(_, path)| path.count() * RARITY_MAX >= self.row_count));
        common.sort_by_key(|(_, path)| self.row_count.saturating_sub(path.count()));
        let mut columns = vec![Vec::new(); paths.len()];
        for (at, path) in common {
            let counts = self.code(frames, rows, path)?.and_then(|coded| count_values(&coded, cells));
            columns[at] = counts.filter(|counts| counts.len() <= left).unwrap_or_default();
            left -= columns[at].len();
        }
        let mut out = Vec::new();
        [total].iter().chain(&columns).for_each(|column| put_bytes(&mut out, column));
        Ok(Some([head, out]))
    }

    /// Returns all paths, and whether there are malformed pairs. Returns `None` if counts could not replace the rows.
    fn paths(&self, frames: &Frames<'_>, rows: &RowSet) -> Result<Option<(Paths<'_>, bool)>, BlockError> {
        let rare: usize =
            self.fields.iter().filter(|field| field.form == Form::Rest).map(|field| field.cells.count).sum();
        if rare > RARE_MAX || self.ambiguous.count > 0 {
            return Ok(None);
        }
        let (mut paths, mut keys, mut is_malformed) = (Paths::new(), Vec::new(), false);
        for field in &self.fields {
            if field.form == Form::Rest {
                self.visit_rest(frames, field, rows, &mut |row, keys, form, value| match form {
                    Form::Malformed => is_malformed = true,
                    _ => paths.entry(stored(keys)).or_default().rare.push((row, form, value.to_vec())),
                })?;
            } else if field.form == Form::Malformed {
                is_malformed = true;
            } else {
                self.path_of(field.parent, &mut keys);
                keys.push(walk::key(self.syntax, self.text(field.lead)));
                paths.entry(stored(&keys)).or_default().fields.push(field);
            }
        }
        Ok(Some((paths, is_malformed)))
    }

    /// Returns the counted value of each selected row. Returns `None` if there are too many, or if a row has two.
    fn code(&self, frames: &Frames<'_>, rows: &RowSet, path: &Path<'_>) -> Result<Option<Coded>, BlockError> {
        let (mut all, mut of, mut is_twice) = (Coded { ends: vec![0], ..Coded::default() }, Vec::new(), false);
        let mut set = |place: usize, code: usize| {
            of.resize(rows.len(self.row_count), 0);
            is_twice |= std::mem::replace(&mut of[place], code as u32) != 0;
        };
        for Field { cells, form, .. } in &path.fields {
            let column = &self.column(cells)?.1;
            if cells.count > SHORT_ROWS_MAX && !column.has_few_values() {
                return Ok(None);
            }
            let members = self.members(frames, cells, rows)?;
            let (coded, first, mut at) = (column.code(frames, (&members.rows, cells.count))?, all.len(), 0);
            if first + coded.len() > 1 + values_max(path.count()) {
                return Ok(None);
            }
            members.for_each(cells.count, |place, _| {
                set(place, first + coded.of.as_ref().map_or(0, |codes| codes[at] as usize));
                at += 1;
            });
            (0..coded.len() as u32).for_each(|code| self.add_value(&mut all, *form, coded.value(code)));
        }
        for (row, form, value) in &path.rare {
            set(rows.places(&(*row..*row)).start, all.len());
            self.add_value(&mut all, *form, value);
        }
        Ok((!is_twice && !of.is_empty() && all.len() <= 1 + VALUES_MAX).then_some(Coded { of: Some(of), ..all }))
    }

    fn add_value(&self, coded: &mut Coded, form: Form, value: &[u8]) {
        let start: &[u8] = match self.syntax {
            Syntax::Logfmt if form == Form::Key => b" ",
            Syntax::Logfmt => b"=",
            Syntax::Json | Syntax::Metadata => b"",
        };
        coded.text.extend([start, form.end(), value, form.end()].into_iter().flatten());
        coded.ends.push(coded.text.len() as u32);
    }
}

impl Path<'_> {
    fn count(&self) -> usize {
        self.fields.iter().map(|field| field.cells.count).sum::<usize>() + self.rare.len()
    }
}

fn stored(keys: &[&[u8]]) -> Vec<u8> {
    let mut out = Vec::new();
    keys.iter().for_each(|key| put_bytes(&mut out, key));
    out
}

/// Returns the syntax of a table, if `head` belongs to one and not to a shape.
pub(crate) fn syntax(head: &[u8]) -> Option<Syntax> {
    SYNTAXES[..2].get(usize::from(head.first()?.checked_sub(TAG)?)).copied()
}

/// Returns the excerpt of a row without the needed path.
pub(crate) fn empty_excerpt(syntax: Syntax) -> &'static [u8] {
    if syntax == Syntax::Json { b"{}" } else { b" " }
}

/// Returns the form of a table's excerpts, if the query needs at most one of its paths.
pub(crate) fn template(syntax: Syntax, head: &[u8], shorten: &dyn Shorten) -> Result<Option<Template>, BlockError> {
    let ([_, flags], mut input) = head.split_first_chunk().ok_or(BlockError::Damaged)?;
    let (values_max, Some(need)) = (take_u64(&mut input)?, shorten.lines(syntax)) else { return Ok(None) };
    let needs_rows =
        flags & 1 != 0 && need.has_hidden_fields || flags & 2 != 0 && (!need.skips_malformed || shorten.reads_text());
    if needs_rows || values_max > need.values_max as u64 {
        return Ok(None);
    }
    let (mut template, mut keys, mut column) = (Template::default(), Vec::new(), 0);
    while !input.is_empty() {
        let mut path = take_bytes(&mut input)?;
        keys.clear();
        column += 1;
        while !path.is_empty() {
            keys.push(take_bytes(&mut path)?);
        }
        match shorten.field(syntax, &keys) {
            Need::Nothing => continue,
            Need::Value(need) if need.sample.is_none() && template.values.is_empty() => {}
            Need::Value(_) | Need::Line => return Ok(None),
        }
        let mut before = keys.concat();
        if syntax == Syntax::Json {
            before = keys.iter().flat_map(|key| [&b"{\""[..], key, b"\":"]).flatten().copied().collect();
            template.end = vec![b'}'; keys.len()];
        }
        template.values.push(KeptValue { before, value: column, is_quoted: false, needed: None });
    }
    Ok(Some(template))
}

/// The first byte for a table of JSON, which differs from that for each kind of shape. Logfmt has the next number.
const TAG: u8 = 0x80;

/// Maximum runs of rare members in a counted table. With more, the paths would take too much space.
const RARE_MAX: usize = 1024;

/// A path is counted only if at least one of this many rows has it. Rarer ones are read quickly.
const RARITY_MAX: usize = 16;
