//! Loads YAML into a tree that knows the position of each value. Scalars stay text, so `007` is not a number.
//! All YAML is read here, because this reader limits its nesting and what its aliases stand for.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::LazyLock;

use logmesh_ingest::text::{self, NotText};
use logmesh_template::{Interrupt, Interrupted};
use regex::Regex;
use thiserror::Error;
use yaml_rust2::parser::{Event, Parser};
use yaml_rust2::scanner::{Marker, TScalarStyle};

/// A value. An alias is the value of its anchor, and has that position.
#[derive(Clone, Debug)]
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
    pub value: Rc<Value>,
}

/// The content of a [`Node`].
#[derive(Debug)]
pub enum Value {
    /// Nothing, `~` or `null`.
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
    // JSON can write a character as two escapes, which YAML does not know.
    let json = text.contains("\\ud").then(|| serde_json::from_str::<serde_json::Value>(&text).ok()).flatten();
    let text = json.map_or(text, |json| json.to_string());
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

    /// Returns the documents that are not empty. Changes the white space of `text` where only Go's parser accepts it.
    pub fn load(&mut self, text: &mut String) -> Result<Vec<Node>, Mistake> {
        // The parser can hold all tokens between two brackets before it returns the first.
        if text.bytes().filter(|byte| *byte == b',').count() > self.values_max() {
            return Err(Mistake { line: 1, column: 1, message: self.too_many_values() });
        }
        let (mut open_quote, mut repairs) = (None, 0);
        loop {
            let mut loader = Loader { parser: Parser::new_from_str(text), anchors: BTreeMap::new(), reader: *self };
            let (documents, after) = (loader.documents(), loader.reader);
            let Err(error) = documents else {
                *self = after;
                return documents;
            };
            drop(loader);
            repairs += 1;
            let is_repaired = repairs <= REPAIRS_MAX && repair(text, &error).is_some();
            self.repeated_bytes += text.len();
            if !is_repaired || self.repeated_bytes > REPEATED_FACTOR * self.bytes_max {
                *self = Self { repeated_bytes: self.repeated_bytes, ..after };
                // A forgotten quote is the more likely cause of a later error.
                return Err(open_quote.filter(|_| !is_repaired).unwrap_or(error));
            }
            open_quote = Some(error).filter(|error| error.message.ends_with(IN_QUOTES));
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

/// Repairs a tab after a colon, a comment directly after a quote, and quoted lines that are not indented enough.
/// Prometheus and Loki accept these, so existing files have them.
fn repair(text: &mut String, Mistake { line, column, message }: &Mistake) -> Option<()> {
    let (start, at) = (offset_of(text, *line, 1), offset_of(text, *line, *column));
    if message.ends_with("must be followed by a valid YAML whitespace") {
        let tab = start + text[start..at].rfind(":\t")? + 1;
        text.replace_range(tab..=tab, " ");
    } else if message.ends_with("comments must be separated from other tokens by whitespace") {
        text.insert(at, ' ');
    } else if message.ends_with(IN_QUOTES) {
        let end = at + QUOTED.find(&text[at..])?.end();
        let indented = text[at..end].replace('\n', &format!("\n{}", " ".repeat(REPAIRED_INDENT)));
        text.replace_range(at..end, &indented);
    } else {
        return None;
    }
    Some(())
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
    parser: Parser<std::str::Chars<'t>>,
    anchors: BTreeMap<usize, Node>,
    reader: Reader,
}

impl Loader<'_> {
    fn documents(&mut self) -> Result<Vec<Node>, Mistake> {
        let mut documents = Vec::new();
        loop {
            match self.next()? {
                (Event::StreamEnd, _) => return Ok(documents),
                (Event::StreamStart | Event::DocumentStart | Event::DocumentEnd, _) => {}
                (event, mark) => documents.extend(Some(self.node(event, mark, 0)?).filter(|node| !node.is_null())),
            }
        }
    }

    fn next(&mut self) -> Result<(Event, Marker), Mistake> {
        self.parser.next_token().map_err(|error| error_at(error.marker(), format!("invalid YAML: {}", error.info())))
    }

    fn node(&mut self, event: Event, mark: Marker, depth: usize) -> Result<Node, Mistake> {
        let too_deep = || error_at(&mark, format!("values are nested deeper than {DEPTH_MAX} levels"));
        let is_quoted = matches!(event, Event::Scalar(_, TScalarStyle::SingleQuoted | TScalarStyle::DoubleQuoted, ..));
        self.reader.values += 1;
        let (value, anchor) = match event {
            _ if Interrupt::is_raised_here() => return Err(error_at(&mark, Interrupted.to_string())),
            _ if self.reader.values > self.reader.values_max() => {
                return Err(error_at(&mark, self.reader.too_many_values()));
            }
            _ if depth > DEPTH_MAX => return Err(too_deep()),
            Event::Alias(anchor) => return self.alias(anchor, &mark),
            Event::Scalar(text, TScalarStyle::Plain, anchor, _) if NULLS.contains(&&*text) => (Value::Null, anchor),
            Event::Scalar(text, _, anchor, _) => (Value::Text(text), anchor),
            Event::SequenceStart(anchor, _) => (Value::List(self.children(depth)?), anchor),
            Event::MappingStart(anchor, _) => {
                (Value::Map(entries(&self.children(depth)?, self.reader.is_strict)?), anchor)
            }
            _ => return Err(error_at(&mark, "invalid YAML: expected a value")),
        };
        let parts: Vec<&Node> = match &value {
            Value::Null | Value::Text(_) => Vec::new(),
            Value::List(items) => items.iter().collect(),
            Value::Map(entries) => entries.iter().flat_map(|(key, value)| [key, value]).collect(),
        };
        // The parser marks a map at its first colon.
        let first_key = parts.first().filter(|_| matches!(value, Value::Map(_))).map(|key| (key.line, key.column));
        let own = (mark.line(), mark.col() + 1);
        let (line, column) = first_key.filter(|(line, _)| *line == own.0).map_or(own, |key| key.min(own));
        let own_bytes = NODE_BYTES + if let Value::Text(text) = &value { text.len() } else { 0 };
        let weight = own_bytes + parts.iter().map(|part| part.weight).sum::<usize>();
        let height = parts.iter().map(|part| part.height + 1).max().unwrap_or(0);
        let has_anchor = anchor > 0 || parts.iter().any(|part| part.has_anchor);
        let node = Node { line, column, is_quoted, has_anchor, weight, height, value: Rc::new(value) };
        if anchor > 0 {
            self.anchors.insert(anchor, node.clone());
        }
        if height > DEPTH_MAX { Err(too_deep()) } else { Ok(node) }
    }

    fn children(&mut self, depth: usize) -> Result<Vec<Node>, Mistake> {
        let mut children = Vec::new();
        loop {
            match self.next()? {
                (Event::SequenceEnd | Event::MappingEnd, _) => return Ok(children),
                (event, mark) => children.push(self.node(event, mark, depth + 1)?),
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
            (Some("<<"), Value::List(maps)) => merged.extend(maps),
            (Some("<<"), _) => merged.push(value),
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

fn error_at(mark: &Marker, message: impl Into<String>) -> Mistake {
    Mistake { line: mark.line(), column: mark.col() + 1, message: message.into() }
}

/// Matches a quoted text at the start.
static QUOTED: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r#"(?s)^(?:'(?:[^']|'')*'|"(?:[^"\\]|\\.)*")"#).expect("the expression is valid"));
const IN_QUOTES: &str = "invalid indentation in quoted scalar";
/// Maximum repairs of a file. Each one reads it again.
const REPAIRS_MAX: usize = 100;
/// The spaces that one repair adds to each quoted line.
const REPAIRED_INDENT: usize = 8;
const NULLS: [&str; 5] = ["", "~", "null", "Null", "NULL"];
/// Maximum nesting of values. A rule file needs six levels, and each `match` of Promtail three.
const DEPTH_MAX: usize = 64;
/// A reader takes one value for this many bytes of its limit.
const BYTES_PER_VALUE: usize = 8;
/// After repairs, a reader reads at most this multiple of its limit again.
const REPEATED_FACTOR: usize = 4;
/// The weight of a value besides its text.
const NODE_BYTES: usize = 16;
