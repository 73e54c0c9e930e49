//! Loads YAML into a tree that knows the position of each value. Scalars stay text, so `007` is not a number.
//! All YAML is read here, because this reader limits its nesting and what its aliases stand for. It takes the events of
//! serde-saphyr's parser: through serde, `1.50` would become `1.5`, and anchors would be hidden.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Index;
use std::sync::{Arc, LazyLock};

use logmesh_ingest::text::{self, NotText};
use logmesh_template::{Interrupt, Interrupted};
use serde_saphyr::granit_parser::{ErrorKind, Event, Marker, Parser, ScalarStyle, ScanError, StrInput, options};
use thiserror::Error;

/// A value. An alias is the value of its anchor, and has that position.
#[derive(Clone, Debug, Default)]
pub struct Node {
    line: usize,
    column: usize,
    is_quoted: bool,
    /// Whether the value or one of its parts has an anchor.
    pub has_anchor: bool,
    /// The approximate bytes of the value if its aliases were copies.
    weight: usize,
    height: usize,
    /// The content.
    pub value: Arc<Value>,
}

/// The content of a [`Node`].
#[derive(Debug, Default, PartialEq)]
pub enum Value {
    /// Nothing, `~` or `null`.
    #[default]
    Null,
    /// Any other scalar.
    Text(String),
    /// A sequence.
    List(Vec<Node>),
    /// The keys that are texts differ. Includes the entries that `<<` has merged.
    Map(Vec<(Node, Node)>),
}

/// A mistake in a file.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("line {line}, column {column}: {message}")]
pub struct Mistake {
    /// The line, from 1.
    pub line: usize,
    /// The column in characters, from 1.
    pub column: usize,
    /// The description of the mistake.
    pub message: String,
}

/// Reads a file, and the files that are embedded in it, within common limits.
#[derive(Clone, Copy, Debug)]
pub struct Reader {
    /// Maximum bytes that all aliases stand for. Without a limit, a few lines could stand for gigabytes. The limits of
    /// values and repairs follow from it.
    bytes_max: usize,
    /// Whether a key must be text, and only maps can be merged.
    is_strict: bool,
    aliased_bytes: usize,
    values: usize,
    /// The bytes that were read again after repairs.
    repeated_bytes: usize,
}

/// Decodes a file, and normalises its line ends.
pub fn decode(bytes: &[u8]) -> Result<String, Mistake> {
    let message = "this is not text in UTF-8; save the file with that encoding".to_owned();
    let text = text::decode(bytes).map_err(|NotText { line, column }| Mistake { line, column, message })?;
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

impl Reader {
    /// Returns a reader whose aliases may stand for `bytes_max`.
    pub fn new(bytes_max: usize) -> Self {
        Self { bytes_max, is_strict: true, aliased_bytes: 0, values: 0, repeated_bytes: 0 }
    }

    /// Keeps keys that are no texts, and ignores merged values that are no maps.
    pub fn lenient(self) -> Self {
        Self { is_strict: false, ..self }
    }

    /// Returns the documents that are not empty. Adds a space to `text` where a comment directly follows a
    /// quote, because Prometheus and Loki accept that.
    pub fn load(&mut self, text: &mut String) -> Result<Vec<Node>, Mistake> {
        // The parser can hold all tokens between two brackets before it returns the first.
        if text.bytes().filter(|byte| *byte == b',').count() > self.values_max() {
            return Err(Mistake { line: 1, column: 1, message: self.too_many_values() });
        }
        loop {
            let options = options! { block_nesting_limit: DEPTH_MAX, flow_nesting_limit: DEPTH_MAX };
            let parser = Parser::new_from_str_with_options(text, options);
            let mut loader = Loader { text, parser, anchors: BTreeMap::new(), reader: *self };
            let (documents, after) = (loader.documents(), loader.reader);
            drop(loader);
            match documents {
                Err(error) if error.message == UNSPACED && self.repeated_bytes < REPEATED_FACTOR * self.bytes_max => {
                    self.repeated_bytes += text.len();
                    text.insert(offset_of(text, error.line, error.column), ' ');
                }
                documents => {
                    *self = after;
                    return documents;
                }
            }
        }
    }

    /// Returns whether a limit is exceeded, so that reading on is pointless.
    pub fn is_used_up(&self) -> bool {
        self.aliased_bytes > self.bytes_max || self.values > self.values_max()
    }

    fn values_max(&self) -> usize {
        self.bytes_max / BYTES_PER_VALUE
    }

    fn too_many_values(&self) -> String {
        format!("there are more than {} values", self.values_max())
    }
}

/// Returns the byte of a text at a line and a column, which count from 1.
pub fn offset_of(text: &str, line: usize, column: usize) -> usize {
    let start: usize = text.split_inclusive('\n').take(line.saturating_sub(1)).map(str::len).sum();
    start + text[start..].chars().take(column.saturating_sub(1)).map(char::len_utf8).sum::<usize>()
}

/// Adds a cause that an editor may not show, if the line of an error or a neighbour has one.
pub fn explain(source: &str, error: &mut Mistake) {
    error.message.extend(text::cause_near(source, error.line));
}

struct Loader<'t> {
    text: &'t str,
    parser: Parser<'t, StrInput<'t>>,
    anchors: BTreeMap<usize, Node>,
    reader: Reader,
}

impl<'t> Loader<'t> {
    fn documents(&mut self) -> Result<Vec<Node>, Mistake> {
        let mut documents = Vec::new();
        loop {
            match self.next()? {
                (Event::StreamEnd { .. }, _) => return Ok(documents),
                (Event::StreamStart { .. } | Event::DocumentStart { .. } | Event::DocumentEnd { .. }, _) => {}
                (event, mark) => documents.extend(Some(self.node(event, mark)?).filter(|node| !node.is_null())),
            }
        }
    }

    fn next(&mut self) -> Result<(Event<'t>, Marker), Mistake> {
        let next = self.parser.next_event().expect("no event is taken after the end or an error");
        next.map(|(event, span)| (event, span.start)).map_err(|error| describe(self.text, &error))
    }

    fn node(&mut self, event: Event<'_>, mark: Marker) -> Result<Node, Mistake> {
        let is_quoted =
            matches!(event.scalar(), Some((_, ScalarStyle::SingleQuoted { .. } | ScalarStyle::DoubleQuoted { .. })));
        let anchor = event.anchor_id();
        self.reader.values += 1;
        let value = match event {
            _ if Interrupt::is_raised_here() => return Err(error_at(&mark, Interrupted.to_string())),
            _ if self.reader.values > self.reader.values_max() => {
                return Err(error_at(&mark, self.reader.too_many_values()));
            }
            Event::Alias { anchor_id, .. } => return self.alias(anchor_id, &mark),
            Event::Scalar { value, style, .. } if style.is_plain() && NULLS.contains(&&*value) => Value::Null,
            Event::Scalar { value, .. } => Value::Text(value.into_owned()),
            Event::SequenceStart { .. } => Value::List(self.children()?),
            Event::MappingStart { .. } => Value::Map(entries(&self.children()?, self.reader.is_strict)?),
            _ => return Err(error_at(&mark, "invalid YAML: expected a value")),
        };
        let parts: Vec<&Node> = match &value {
            Value::Null | Value::Text(_) => Vec::new(),
            Value::List(items) => items.iter().collect(),
            Value::Map(entries) => entries.iter().flat_map(|(key, value)| [key, value]).collect(),
        };
        let (line, column) = (mark.line(), mark.col() + 1);
        let own_bytes = NODE_BYTES + if let Value::Text(text) = &value { text.len() } else { 0 };
        let weight = own_bytes + parts.iter().map(|part| part.weight).sum::<usize>();
        let height = parts.iter().map(|part| part.height + 1).max().unwrap_or(0);
        let has_anchor = anchor.is_some() || parts.iter().any(|part| part.has_anchor);
        let node = Node { line, column, is_quoted, has_anchor, weight, height, value: Arc::new(value) };
        self.anchors.extend(anchor.map(|anchor| (anchor, node.clone())));
        if height > DEPTH_MAX { Err(error_at(&mark, too_deep())) } else { Ok(node) }
    }

    fn children(&mut self) -> Result<Vec<Node>, Mistake> {
        let mut children = Vec::new();
        loop {
            match self.next()? {
                (Event::SequenceEnd { .. } | Event::MappingEnd { .. }, _) => return Ok(children),
                (event, mark) => children.push(self.node(event, mark)?),
            }
        }
    }

    fn alias(&mut self, anchor: usize, mark: &Marker) -> Result<Node, Mistake> {
        let node = self.anchors.get(&anchor).ok_or_else(|| error_at(mark, "an alias cannot be inside its anchor"))?;
        self.reader.aliased_bytes += node.weight;
        if self.reader.aliased_bytes > self.reader.bytes_max {
            return Err(error_at(mark, format!("aliases stand for more than {} bytes", self.reader.bytes_max)));
        }
        Ok(node.clone())
    }
}

/// Pairs keys and values. Own entries win over merged ones, and earlier merged maps over later ones.
fn entries(children: &[Node], is_strict: bool) -> Result<Vec<(Node, Node)>, Mistake> {
    let (mut entries, mut merged, mut keys) = (Vec::new(), Vec::new(), BTreeSet::new());
    for [key, value] in children.as_chunks::<2>().0 {
        let why = "a key must be text; put quotes around a value that begins with {";
        match (key.text(), &*value.value) {
            (None, _) if is_strict => return Err(key.error(why)),
            (Some("<<"), Value::List(maps)) if !key.is_quoted => merged.extend(maps),
            (Some("<<"), _) if !key.is_quoted => merged.push(value),
            (Some(name), _) if !keys.insert(name) => return Err(key.error(format!("{name:?} appears twice"))),
            _ => entries.push((key.clone(), value.clone())),
        }
    }
    for map in merged {
        match &*map.value {
            Value::Map(others) => {
                entries
                    .extend(others.iter().filter(|(key, _)| key.text().is_none_or(|name| keys.insert(name))).cloned());
            }
            _ if is_strict => return Err(map.error("<< can only merge maps")),
            Value::Null | Value::Text(_) | Value::List(_) => {}
        }
    }
    Ok(entries)
}

impl Node {
    /// Returns whether the value is [`Value::Null`].
    pub fn is_null(&self) -> bool {
        matches!(*self.value, Value::Null)
    }

    /// Returns the value if it is a text.
    pub fn text(&self) -> Option<&str> {
        if let Value::Text(text) = &*self.value { Some(text) } else { None }
    }

    /// Returns the key and the value of an entry of a map.
    pub fn entry(&self, name: &str) -> Option<&(Node, Node)> {
        let Value::Map(entries) = &*self.value else { return None };
        entries.iter().find(|(key, _)| key.text() == Some(name))
    }

    /// Returns the value of an entry of a map, unless it is null.
    pub fn field(&self, name: &str) -> Option<&Node> {
        self.entry(name).map(|(_, value)| value).filter(|value| !value.is_null())
    }

    /// Returns an error at the beginning of the value.
    pub fn error(&self, message: impl Into<String>) -> Mistake {
        Mistake { line: self.line, column: self.column, message: message.into() }
    }

    /// Returns an error at the byte `at` of a text. Folding changes only white space, and escapes only add characters,
    /// so the other characters of the text appear in `source` in the same order.
    pub fn error_within(&self, source: &str, at: usize, message: String) -> Mistake {
        let text = self.text().unwrap_or_default();
        let lines = source.split('\n').zip(1..).skip(self.line.saturating_sub(1));
        let all = lines.flat_map(|(text, line)| text.chars().zip(1..).map(move |(c, column)| (c, line, column)));
        let mut written = all.skip(self.column - 1 + usize::from(self.is_quoted));
        let mut error = self.error(message);
        for (offset, wanted) in text.char_indices().filter(|(_, c)| !c.is_whitespace()) {
            let Some((_, line, column)) = written.find(|(c, ..)| *c == wanted) else { break };
            (error.line, error.column) = (line, column + usize::from(offset < at));
            if offset >= at {
                break;
            }
        }
        error
    }
}

impl PartialEq for Node {
    /// Ignores the positions.
    fn eq(&self, other: &Self) -> bool {
        self.value == other.value
    }
}

impl Index<&str> for Node {
    type Output = Self;

    /// Returns the value of an entry of a map, or null.
    fn index(&self, name: &str) -> &Self {
        self.field(name).unwrap_or(&NULL)
    }
}

fn describe(text: &str, error: &ScanError) -> Mistake {
    let mut mistake = error_at(error.marker(), format!("invalid YAML: {}", error.info()));
    let quote = match error.kind() {
        ErrorKind::RecursionLimitExceeded => return Mistake { message: too_deep(), ..mistake },
        ErrorKind::CommentNotSeparated => return Mistake { message: UNSPACED.to_owned(), ..mistake },
        ErrorKind::InvalidTrailingSingleQuotedScalar => '\'',
        ErrorKind::InvalidTrailingDoubleQuotedScalar => '"',
        _ => return mistake,
    };
    // If a closing quote was forgotten, the next opening one has ended the text, perhaps many lines later.
    let before = text[..offset_of(text, mistake.line, mistake.column)].rsplitn(3, quote).last().unwrap_or_default();
    if let Some((line, start)) = (1..).zip(before.split('\n')).last().filter(|(line, _)| *line < mistake.line) {
        mistake.message += &format!(" in line {}; this quote may not be closed", mistake.line);
        (mistake.line, mistake.column) = (line, start.chars().count() + 1);
    }
    mistake
}

fn too_deep() -> String {
    format!("values are nested deeper than {DEPTH_MAX} levels")
}

fn error_at(mark: &Marker, message: impl Into<String>) -> Mistake {
    Mistake { line: mark.line(), column: mark.col() + 1, message: message.into() }
}

/// The value of a missing entry.
pub static NULL: LazyLock<Node> = LazyLock::new(Node::default);
const UNSPACED: &str = "invalid YAML: a comment needs a space before it";
const NULLS: [&str; 5] = ["", "~", "null", "Null", "NULL"];
/// Maximum nesting of values. A rule file needs six levels, and each `match` of Promtail three.
const DEPTH_MAX: usize = 64;
/// A reader takes one value for this many bytes of its limit.
const BYTES_PER_VALUE: usize = 8;
/// After repairs, a reader reads at most this multiple of its limit again.
const REPEATED_FACTOR: usize = 4;
/// The weight of a value besides its text.
const NODE_BYTES: usize = 16;
