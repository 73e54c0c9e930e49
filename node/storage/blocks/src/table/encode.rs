//! Encodes the rows of a [`Tree`] as a table.

use logmesh_base::rows::Syntax;
use logmesh_base::varint::{put_bytes, put_u64, take_bytes};

use super::index::add_field;
use super::order::{Successions, put_order};
use super::presence::Presence;
use super::tree::{Entry, Node, Tree};
use super::{Form, SYNTAXES};
use crate::bytes::{Span, Values, WIDE, append, equal};
use crate::encode::Level;
use crate::error::BlockError;
use crate::forms;
use crate::index::IndexBuilder;
use crate::limits::DEPTH_MAX;
use crate::writer::Writer;

/// Distributes the values of rows to columns. This is the second pass of encoding a table.
struct Builder<'a> {
    buffer: &'a [u8],
    /// The usual text before, between and after the members.
    usual: [&'a [u8]; 3],
    /// The objects and the fields. The first one stands for the row itself.
    parts: Vec<Part<'a>>,
    /// The part of each node, or 0 if the node is rare.
    part_of: Vec<u16>,
    successions: Successions,
    /// The fields of all rows, and the end of each row among them.
    sequence: Vec<u16>,
    ends: Vec<u32>,
    joints: Collected,
    /// The unusual joints of the current row.
    unusual: Vec<u8>,
}

/// An object or a field.
struct Part<'a> {
    parent: u16,
    lead: &'a [u8],
    form: Form,
    values: Collected,
    /// The fields of [`Form::Rest`] of an object, in the order in which a row uses them.
    rests: Vec<u16>,
}

/// The values of a column, and their rows.
#[derive(Default)]
struct Collected {
    bytes: Vec<u8>,
    spans: Vec<Span>,
    rows: Vec<u32>,
}

/// An object of the current row that has begun and not ended.
#[derive(Clone, Copy, Default)]
struct Open {
    part: u16,
    /// Its last member so far.
    last: Option<u16>,
    /// The number of its members of [`Form::Rest`] so far.
    rests: u16,
}

/// Writes the columns of a table, and returns its description. `buffer` has the text of the rows.
pub(super) fn put_table(
    writer: &mut Writer,
    level: &mut Level,
    buffer: &[u8],
    tree: Tree,
) -> Result<Vec<u8>, BlockError> {
    let (mut builder, mut start) = (Builder::new(buffer, &tree), 0);
    for (row, end) in &tree.rows {
        builder.add_row(&tree.nodes, *row, &tree.entries[std::mem::replace(&mut start, *end as usize)..*end as usize]);
    }
    let (objects, fields) = builder.usual_order();
    let mut numbers = vec![0u16; builder.parts.len()];
    [&objects, &fields].iter().flat_map(|parts| parts.iter().zip(0..)).for_each(|(part, at)| numbers[*part] = at);

    let mut out = Vec::new();
    put_u64(&mut out, SYNTAXES.iter().take_while(|syntax| **syntax != tree.syntax).count() as u64);
    put_u64(&mut out, tree.values_max as u64);
    builder.usual.iter().for_each(|text| put_bytes(&mut out, text));
    put_u64(&mut out, objects.len() as u64 - 1);
    for object in objects[1..].iter().map(|at| &builder.parts[*at]) {
        put_u64(&mut out, numbers[usize::from(object.parent)].into());
        put_bytes(&mut out, object.lead);
    }
    let mut output = Output { writer, level, out, row_count: tree.row_count() };
    put_u64(&mut output.out, fields.len() as u64);
    for field in fields.iter().map(|at| &builder.parts[*at]) {
        put_u64(&mut output.out, numbers[usize::from(field.parent)].into());
        output.put_field(field, tree.syntax)?;
        add_field(&mut output.writer.index, tree.syntax, &builder.leads_of(field), field.form, field.values.values());
    }
    let mut ambiguous = Collected::default();
    tree.ambiguous.iter().for_each(|row| ambiguous.push(*row, &[], Span::default()));
    [&builder.orders(&numbers), &builder.joints, &ambiguous]
        .into_iter()
        .try_for_each(|cells| output.put_cells(cells))?;
    Ok(output.out)
}

impl<'a> Builder<'a> {
    fn new(buffer: &'a [u8], tree: &Tree) -> Self {
        let (mut parts, mut part_of) = (Vec::new(), vec![0u16; tree.nodes.len()]);
        for ((at, node), _) in tree.nodes.iter().enumerate().zip(tree.kept()).filter(|(_, is_kept)| *is_kept) {
            part_of[at] = parts.len() as u16;
            let mut part = Part::new(part_of[node.parent as usize], node.lead.of(buffer), node.form);
            if node.form != Form::Object {
                part.values.bytes.reserve(node.bytes as usize + WIDE);
                part.values.spans.reserve(node.count as usize);
                part.values.rows.reserve(node.count as usize);
            }
            parts.push(part);
        }
        let (usual, sequence) = (tree.usual(buffer), Vec::with_capacity(tree.entries.len()));
        let (successions, ends, joints, unusual) = Default::default();
        Self { buffer, usual, parts, part_of, successions, sequence, ends, joints, unusual }
    }

    fn add_row(&mut self, nodes: &[Node], row: Span, mut entries: &[Entry]) {
        let (number, first) = (self.ends.len() as u32, self.sequence.len());
        let (mut open, mut depth) = ([Open::default(); DEPTH_MAX], 0);
        // The end of the previous value. `None` within the leads of a field.
        let mut joint_start = Some(row.start);
        while let Some((entry, rest)) = entries.split_first() {
            let parent = nodes[entry.node as usize].parent;
            let (parent_part, depth_before) = (self.part_of[parent as usize], depth);
            while open[depth].part != parent_part {
                depth -= 1;
            }
            if let Some(start) = joint_start.take() {
                let place = self.sequence.len() - first;
                let usual = (depth_before - depth, self.usual[usize::from(place > 0)], &[][..]);
                self.add_joint(place, Span::new(start as usize, entry.start as usize), usual);
            }
            let (mut part, mut end) = (self.part_of[entry.node as usize], entry.end);
            entries = rest;
            if part == 0 {
                let is_rare =
                    |next: &Entry| self.part_of[next.node as usize] == 0 && nodes[next.node as usize].parent == parent;
                while let Some((next, rest)) =
                    entries.split_first().filter(|(next, _)| next.start < end || is_rare(next))
                {
                    (end, entries) = (end.max(next.end), rest);
                }
                part = self.next_rest(&mut open[depth]);
            }
            self.successions.add(open[depth].last.replace(part), part);
            if self.parts[usize::from(part)].form == Form::Object {
                depth += 1;
                open[depth] = Open { part, ..Open::default() };
            } else {
                self.parts[usize::from(part)].add(number, self.buffer, entry.start as usize..end as usize);
                self.sequence.push(part);
                joint_start = Some(end);
            }
        }
        let (place, start) = (self.sequence.len() - first, joint_start.expect("an object has a member"));
        let usual = (depth, if place == 0 { self.usual[0] } else { &[] }, self.usual[2]);
        self.add_joint(place, Span::new(start as usize, (row.start + row.len) as usize), usual);
        if !self.unusual.is_empty() {
            self.joints.push(number, &self.unusual, Span::new(0, self.unusual.len()));
            self.unusual.clear();
        }
        self.ends.push(self.sequence.len() as u32);
    }

    /// Notes the joint after `place` fields, unless it consists of this number of braces and these two texts.
    #[inline(always)]
    fn add_joint(&mut self, place: usize, joint: Span, (braces, one, other): (usize, &[u8], &[u8])) {
        let joint = joint.of(self.buffer);
        let is_usual = joint.len() == braces + one.len() + other.len()
            && joint[..braces].iter().all(|byte| *byte == b'}')
            && equal(&joint[braces..braces + one.len()], one)
            && (other.is_empty() || joint.ends_with(other));
        if !is_usual {
            put_u64(&mut self.unusual, place as u64);
            put_bytes(&mut self.unusual, joint);
        }
    }

    /// Returns the field for the next run of rare members in an object.
    fn next_rest(&mut self, object: &mut Open) -> u16 {
        let (parent, at) = (usize::from(object.part), usize::from(object.rests));
        object.rests += 1;
        if at == self.parts[parent].rests.len() {
            let part = self.parts.len() as u16;
            self.parts[parent].rests.push(part);
            self.parts.push(Part::new(object.part, &[], Form::Rest));
        }
        self.parts[parent].rests[at]
    }

    /// Returns the leads of the objects around a field, from the outermost one, and then that of the field.
    fn leads_of(&self, field: &Part<'a>) -> Vec<&'a [u8]> {
        let parent = |part: &&Part<'a>| (part.parent != 0).then(|| &self.parts[usize::from(part.parent)]);
        let mut leads = Vec::from_iter(std::iter::successors(Some(field), parent).map(|part| part.lead));
        leads.reverse();
        leads
    }

    /// Returns the objects and the fields in their usual order. The fields of an object are consecutive.
    fn usual_order(&self) -> (Vec<usize>, Vec<usize>) {
        let mut members = vec![Vec::new(); self.parts.len()];
        for part in self.successions.usual_order(self.parts.len()).into_iter().filter(|part| *part != 0) {
            members[usize::from(self.parts[part].parent)].push(part);
        }
        let (mut objects, mut fields, mut stack) = (Vec::new(), Vec::new(), vec![0]);
        while let Some(part) = stack.pop() {
            if self.parts[part].form == Form::Object { &mut objects } else { &mut fields }.push(part);
            stack.extend(members[part].iter().rev());
        }
        (objects, fields)
    }

    /// Returns the order of each row whose fields do not ascend. `numbers` has the place of each field in the table.
    fn orders(&self, numbers: &[u16]) -> Collected {
        let (mut orders, mut fields, mut left, mut start) = (Collected::default(), Vec::new(), Vec::new(), 0);
        for (row, end) in (0..).zip(&self.ends) {
            let parts = &self.sequence[std::mem::replace(&mut start, *end as usize)..*end as usize];
            fields.clear();
            fields.extend(parts.iter().map(|part| numbers[usize::from(*part)]));
            if !fields.is_sorted() {
                let start = orders.bytes.len();
                put_order(&fields, &mut left, &mut orders.bytes);
                orders.spans.push(Span::new(start, orders.bytes.len()));
                orders.rows.push(row);
            }
        }
        orders
    }
}

impl<'a> Part<'a> {
    fn new(parent: u16, lead: &'a [u8], form: Form) -> Self {
        Self { parent, lead, form, values: Collected::default(), rests: Vec::new() }
    }

    /// Adds the value of the member at these positions of `buffer`.
    #[inline(always)]
    fn add(&mut self, row: u32, buffer: &[u8], member: std::ops::Range<usize>) {
        let (mut start, end) = (member.start + self.lead.len(), member.end - self.form.end().len());
        if self.form == Form::Prefixed {
            start = end - take_bytes(&mut &buffer[start..end]).expect("the value was read before").len();
        }
        self.values.push(row, buffer, Span::new(start, end));
    }
}

impl Collected {
    #[inline(always)]
    fn push(&mut self, row: u32, buffer: &[u8], value: Span) {
        self.spans.push(Span { start: self.bytes.len() as u32, len: value.len });
        append(&mut self.bytes, buffer, value.start as usize, value.len as usize);
        self.rows.push(row);
    }

    fn values(&self) -> Values<'_> {
        Values { buffer: &self.bytes, spans: &self.spans }
    }
}

/// Writes columns, and appends their descriptions to `out`.
struct Output<'w> {
    writer: &'w mut Writer,
    level: &'w mut Level,
    out: Vec<u8>,
    row_count: usize,
}

impl Output<'_> {
    fn put_field(&mut self, field: &Part<'_>, syntax: Syntax) -> Result<(), BlockError> {
        let values = field.values.values();
        let has_pair = |value: &[u8]| value.iter().skip_while(|byte| **byte > b' ').any(|byte| *byte == b'=');
        let has_pairs =
            syntax == Syntax::Json && memchr::memchr(b'=', values.buffer).is_some() && values.iter().any(has_pair);
        put_u64(&mut self.out, 2 * field.form as u64 + u64::from(has_pairs));
        put_bytes(&mut self.out, field.lead);
        self.writer.skips_letters = syntax == Syntax::Metadata || !IndexBuilder::needs_letters(values);
        let written = self.put_cells(&field.values);
        self.writer.skips_letters = true;
        written
    }

    /// Writes the number of values. If there are any, the places of the pieces follow, then the rows and the column.
    fn put_cells(&mut self, cells: &Collected) -> Result<(), BlockError> {
        put_u64(&mut self.out, cells.rows.len() as u64);
        if cells.rows.is_empty() {
            return Ok(());
        }
        self.writer.directory.clear();
        Presence::put(self.writer, &cells.rows, self.row_count)?;
        forms::put(self.writer, self.level, cells.values())?;
        let mut description = Vec::new();
        put_bytes(&mut description, &self.writer.frames.take_places());
        description.extend_from_slice(&self.writer.directory);
        put_bytes(&mut self.out, &description);
        Ok(())
    }
}
