//! Collects the paths of rows in a tree, and counts them. This is the first pass of encoding a table.

use std::borrow::Cow;
use std::hash::{BuildHasher, RandomState};

use hashbrown::HashTable;
use logmesh_base::rows::Syntax;

use super::Form;
use super::walk::{Member, key};
use crate::bytes::{Span, equal, hash};
use crate::limits::{DEPTH_MAX, LEAD_BYTES_MAX, NODES_MAX, SHAPE_ROWS_MIN};

/// The members of rows in one syntax. All spans are parts of one buffer.
pub(super) struct Tree {
    pub(super) syntax: Syntax,
    /// Each node comes after its parent. The first one stands for the row itself.
    pub(super) nodes: Vec<Node>,
    /// The members of all rows.
    pub(super) entries: Vec<Entry>,
    /// The text of each row, and the end of its entries.
    pub(super) rows: Vec<(Span, u32)>,
    /// See [`Table::ambiguous`](super::Table::ambiguous).
    pub(super) ambiguous: Vec<u32>,
    pub(super) values_max: usize,
    /// The votes for the usual text before, between and after the members.
    votes: [Vote; 3],
    /// The nodes that are not twins, by the hash of their parent and decoded key.
    table: HashTable<(u64, u32)>,
    seed: u64,
}

/// A member that occurs at most once in each row.
#[derive(Clone, Copy, Debug)]
pub(super) struct Node {
    pub(super) parent: u32,
    pub(super) lead: Span,
    pub(super) form: Form,
    /// The number of rows that have it.
    pub(super) count: u32,
    /// The size of its values.
    pub(super) bytes: u32,
    /// The number of the last row that has it, counted from 1.
    last_row: u32,
    /// The node that followed it last time, or 0.
    next: u32,
    /// The node for the next occurrence of the same member in a row, or 0.
    twin: u32,
    /// The first node with the same parent and key. It keeps the two values below for all these nodes.
    namesake: u32,
    last_row_of_key: u32,
    key_was_object: bool,
}

/// A member of a row.
#[derive(Clone, Copy, Debug)]
pub(super) struct Entry {
    pub(super) node: u32,
    pub(super) start: u32,
    pub(super) end: u32,
}

/// Finds the text that most rows have, if there is one (Boyer and Moore, "MJRTY: A Fast Majority Vote Algorithm").
#[derive(Clone, Copy, Debug, Default)]
struct Vote {
    text: Option<Span>,
    lead: u32,
}

impl Tree {
    /// Returns a tree without rows.
    pub(super) fn new(syntax: Syntax) -> Self {
        let (entries, rows, ambiguous, values_max, votes, table) = Default::default();
        let (nodes, seed) = (vec![Node::new(0, Span::default(), Form::Object, 0)], RandomState::new().hash_one(0));
        Self { syntax, nodes, entries, rows, ambiguous, values_max, votes, table, seed }
    }

    /// Returns the number of rows.
    pub(super) fn row_count(&self) -> usize {
        self.rows.len()
    }

    /// Adds a row with these members.
    pub(super) fn add(&mut self, buffer: &[u8], row: Span, members: &[Member]) {
        let number = self.rows.len() as u32 + 1;
        let (mut parents, mut previous, mut objects, mut is_ambiguous) = ([0; DEPTH_MAX + 1], 0, 0, false);
        for member in members {
            let (parent, lead) = (parents[usize::from(member.depth)], member.lead(buffer));
            let mut at = self.nodes[previous].next as usize;
            if at == 0 || !self.nodes[at].is(buffer, parent, lead, member.form) {
                at = self.find_or_add(buffer, parent, member);
                self.nodes[previous].next = at as u32;
            }
            let (namesake, is_object) = (self.nodes[at].namesake as usize, member.form == Form::Object);
            let of_key = &mut self.nodes[namesake];
            let was_object = std::mem::replace(&mut of_key.key_was_object, is_object);
            if std::mem::replace(&mut of_key.last_row_of_key, number) == number {
                is_ambiguous |= was_object | is_object;
                at = self.unused_twin(at, number);
            }
            let node = &mut self.nodes[at];
            (node.last_row, node.count, node.bytes) = (number, node.count + 1, node.bytes + member.end - member.value);
            parents[usize::from(member.depth) + 1] = at as u32;
            self.entries.push(Entry { node: at as u32, start: member.start, end: member.end });
            (previous, objects) = (at, objects + usize::from(is_object));
        }
        self.values_max = self.values_max.max(members.len() - objects);
        self.ambiguous.extend(is_ambiguous.then_some(number - 1));
        self.rows.push((row, self.entries.len() as u32));
        if number % VOTE_INTERVAL == 1 {
            self.vote(buffer, row, members);
        }
    }

    fn find_or_add(&mut self, buffer: &[u8], parent: u32, member: &Member) -> usize {
        let (syntax, lead) = (self.syntax, member.lead(buffer));
        let name = decoded_key(syntax, lead);
        let hashed = hash(&name, self.seed ^ u64::from(parent) << 32);
        let (new, mut namesake) = (self.nodes.len() as u32, None);
        for (_, at) in self.table.iter_hash(hashed).filter(|(other, _)| *other == hashed) {
            let node = &self.nodes[*at as usize];
            if node.is(buffer, parent, lead, member.form) {
                return *at as usize;
            }
            if namesake.is_none() && node.parent == parent && decoded_key(syntax, node.lead.of(buffer)) == name {
                namesake = Some(node.namesake);
            }
        }
        let lead = Span::new(member.start as usize, member.value as usize);
        self.nodes.push(Node::new(parent, lead, member.form, namesake.unwrap_or(new)));
        // A key that is spelled in countless ways must not make each search long. Its further nodes stay rare.
        if self.table.iter_hash(hashed).filter(|(other, _)| *other == hashed).count() < SPELLINGS_MAX {
            self.table.insert_unique(hashed, (hashed, new), |(hashed, _)| *hashed);
        }
        new as usize
    }

    /// Returns the first node among `at` and its twins that the row with this number does not have yet.
    fn unused_twin(&mut self, mut at: usize, number: u32) -> usize {
        while self.nodes[at].last_row == number {
            let Node { parent, lead, form, twin, namesake, .. } = self.nodes[at];
            if twin == 0 {
                self.nodes[at].twin = self.nodes.len() as u32;
                self.nodes.push(Node::new(parent, lead, form, namesake));
            }
            at = self.nodes[at].twin as usize;
        }
        at
    }

    fn vote(&mut self, buffer: &[u8], row: Span, members: &[Member]) {
        let mut outer = members.iter().filter(|member| member.depth == 0);
        let Some(first) = outer.next() else { return };
        let comma = outer.clone().next().map(|second| (first.end, second.start));
        let end = outer.next_back().unwrap_or(first).end;
        let texts = [Some((row.start, first.start)), comma, Some((end, row.start + row.len))];
        for (vote, text) in self.votes.iter_mut().zip(texts) {
            let text = text.map(|(start, end)| Span::new(start as usize, end as usize));
            text.into_iter().filter(|text| text.len as usize <= LEAD_BYTES_MAX).for_each(|text| vote.add(buffer, text));
        }
    }

    /// Returns the usual text before, between and after the members.
    pub(super) fn usual<'b>(&self, buffer: &'b [u8]) -> [&'b [u8]; 3] {
        let plain = match self.syntax {
            Syntax::Json => ["{", ",", "}"],
            Syntax::Logfmt => ["", " ", ""],
            Syntax::Metadata => [""; 3],
        };
        std::array::from_fn(|at| self.votes[at].text.map_or(plain[at].as_bytes(), |text| text.of(buffer)))
    }

    /// Returns for each node whether it becomes an object or a field of the table. The parent of such a node does, too.
    pub(super) fn kept(&self) -> Vec<bool> {
        let mut counts: Vec<u32> =
            self.nodes.iter().map(|node| node.count).filter(|count| *count >= SHAPE_ROWS_MIN).collect();
        let count_min = match counts.len().checked_sub(NODES_MAX + 1) {
            Some(surplus) => *counts.select_nth_unstable(surplus).1 + 1,
            None => SHAPE_ROWS_MIN,
        };
        let mut kept = vec![true];
        for node in &self.nodes[1..] {
            kept.push(
                kept[node.parent as usize] && node.count >= count_min && node.lead.len as usize <= LEAD_BYTES_MAX,
            );
        }
        kept
    }
}

impl Node {
    fn new(parent: u32, lead: Span, form: Form, namesake: u32) -> Self {
        let (count, bytes, last_row, next, twin, last_row_of_key, key_was_object) = Default::default();
        Self { parent, lead, form, count, bytes, last_row, next, twin, namesake, last_row_of_key, key_was_object }
    }

    #[inline(always)]
    fn is(&self, buffer: &[u8], parent: u32, lead: &[u8], form: Form) -> bool {
        self.parent == parent && self.form == form && equal(self.lead.of(buffer), lead)
    }
}

impl Vote {
    fn add(&mut self, buffer: &[u8], text: Span) {
        if self.lead == 0 {
            self.text = Some(text);
        }
        self.lead = if self.text.is_some_and(|best| equal(best.of(buffer), text.of(buffer))) {
            self.lead + 1
        } else {
            self.lead - 1
        };
    }
}

/// Returns the key in a lead. Keys that a parser considers equal have equal results.
#[inline]
fn decoded_key(syntax: Syntax, lead: &[u8]) -> Cow<'_, [u8]> {
    let key = key(syntax, lead);
    if syntax != Syntax::Json || key.iter().all(|byte| byte.is_ascii() && *byte != b'\\') {
        return Cow::Borrowed(key);
    }
    let (text, mut units) = (String::from_utf8_lossy(key), Vec::new());
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match if character == '\\' { characters.next() } else { None } {
            Some('u') => units.extend(u16::from_str_radix(&String::from_iter(characters.by_ref().take(4)), 16)),
            Some(escape) => units.push("bfnrt".find(escape).map_or(escape as u16, |at| [8, 12, 10, 13, 9][at])),
            None => units.extend_from_slice(character.encode_utf16(&mut [0; 2])),
        }
    }
    Cow::Owned(String::from_utf16_lossy(&units).into_bytes())
}

/// One in this many rows votes for the usual joints.
const VOTE_INTERVAL: u32 = 7;

/// Maximum combinations of type and white space with which a key can get fields.
const SPELLINGS_MAX: usize = 32;
