//! Loads YAML into a tree that knows the position of each value. Scalars stay text, so `007` is not a number.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::LazyLock;

use regex::Regex;
use yaml_rust2::parser::{Event, Parser};
use yaml_rust2::scanner::{Marker, TScalarStyle};

use super::file::RuleError;

/// A value. An alias is the value of its anchor, and has that position.
#[derive(Clone, Debug)]
pub(super) struct Node {
    line: usize,
    column: usize,
    is_quoted: bool,
    /// Whether the value or one of its parts has an anchor.
    pub(super) has_anchor: bool,
    /// The approximate bytes of the value if its aliases were copies.
    weight: usize,
    height: usize,
    pub(super) value: Rc<Value>,
}

#[derive(Debug)]
pub(super) enum Value {
    Null,
    Text(String),
    List(Vec<Node>),
    /// The keys are texts, and differ. Includes the entries that `<<` has merged.
    Map(Vec<(Node, Node)>),
}

/// Decodes UTF-8, or UTF-16 with a byte order mark, and normalises the line ends.
pub(super) fn decode(bytes: &[u8]) -> Result<String, RuleError> {
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        String::from_utf16_lossy(&bytes.chunks_exact(2).map(|pair| unit([pair[0], pair[1]])).collect::<Vec<_>>())
    };
    let text = match bytes {
        [0xff, 0xfe, ..] => utf16(u16::from_le_bytes),
        [0xfe, 0xff, ..] => utf16(u16::from_be_bytes),
        _ => str::from_utf8(bytes).map_err(|error| not_text(&bytes[..error.valid_up_to()]))?.to_owned(),
    };
    if let Some(at) = text.find('\0') {
        return Err(not_text(&text.as_bytes()[..at]));
    }
    // JSON can write a character as two escapes, which YAML does not know.
    let json = text.contains("\\ud").then(|| serde_json::from_str::<serde_json::Value>(&text).ok()).flatten();
    let text = json.map_or(text, |json| json.to_string());
    Ok(text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n"))
}

fn not_text(before: &[u8]) -> RuleError {
    let before = String::from_utf8_lossy(before);
    let (line, column) = (before.split('\n').count(), before.chars().rev().take_while(|c| *c != '\n').count() + 1);
    RuleError { line, column, message: "this is not text in UTF-8; save the file with that encoding".to_owned() }
}

/// Returns the documents that are not empty. Changes the white space of `text` where only Go's parser accepts it.
pub(super) fn load(text: &mut String) -> Result<Vec<Node>, RuleError> {
    let mut open_quote = None;
    for _ in 0..REPAIRS_MAX {
        let error = match load_strictly(text) {
            Ok(documents) => return Ok(documents),
            Err(error) => error,
        };
        if repair(text, &error).is_none() {
            // A forgotten quote is the more likely cause of a later error.
            return Err(open_quote.unwrap_or(error));
        }
        open_quote = Some(error).filter(|error| error.message.ends_with(IN_QUOTES));
    }
    load_strictly(text)
}

/// Repairs a tab after a colon, a comment directly after a quote, and quoted lines that are not indented enough.
/// Prometheus and Loki accept these, so existing files have them.
fn repair(text: &mut String, RuleError { line, column, message }: &RuleError) -> Option<()> {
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
    (text.len() <= ALIASED_BYTES_MAX).then_some(())
}

/// Returns the byte of a text at a line and a column, which count from 1.
pub(super) fn offset_of(text: &str, line: usize, column: usize) -> usize {
    let start: usize = text.split_inclusive('\n').take(line.saturating_sub(1)).map(str::len).sum();
    start + text[start..].chars().take(column.saturating_sub(1)).map(char::len_utf8).sum::<usize>()
}

/// Adds a cause that an editor may not show, if the line of an error or a neighbour has one.
pub(super) fn explain(source: &str, error: &mut RuleError) {
    let cause = |(text, line): (&str, usize)| match text {
        _ if text.contains('\u{a0}') => Some(format!("; line {line} has a non-breaking space")),
        _ if text.trim_start_matches(' ').starts_with('\t') => Some(format!("; line {line} is indented with a tab")),
        _ if text.starts_with("```") => Some(format!("; line {line} is a fence of Markdown")),
        _ => None,
    };
    error.message.extend(source.split('\n').zip(1..).skip(error.line.saturating_sub(2)).take(3).find_map(cause));
}

fn load_strictly(text: &str) -> Result<Vec<Node>, RuleError> {
    let mut loader = Loader { parser: Parser::new_from_str(text), anchors: BTreeMap::new(), aliased_bytes: 0 };
    let mut documents = Vec::new();
    loop {
        match loader.next()? {
            (Event::StreamEnd, _) => return Ok(documents),
            (Event::StreamStart | Event::DocumentStart | Event::DocumentEnd, _) => {}
            (event, mark) => documents.extend(Some(loader.node(event, mark, 0)?).filter(|node| !node.is_null())),
        }
    }
}

struct Loader<'t> {
    parser: Parser<std::str::Chars<'t>>,
    anchors: BTreeMap<usize, Node>,
    aliased_bytes: usize,
}

impl Loader<'_> {
    fn next(&mut self) -> Result<(Event, Marker), RuleError> {
        self.parser.next_token().map_err(|error| error_at(error.marker(), format!("invalid YAML: {}", error.info())))
    }

    fn node(&mut self, event: Event, mark: Marker, depth: usize) -> Result<Node, RuleError> {
        let too_deep = || error_at(&mark, format!("values are nested deeper than {DEPTH_MAX} levels"));
        let is_quoted = matches!(event, Event::Scalar(_, TScalarStyle::SingleQuoted | TScalarStyle::DoubleQuoted, ..));
        let (value, anchor) = match event {
            _ if depth > DEPTH_MAX => return Err(too_deep()),
            Event::Alias(anchor) => return self.alias(anchor, &mark),
            Event::Scalar(text, TScalarStyle::Plain, anchor, _) if NULLS.contains(&&*text) => (Value::Null, anchor),
            Event::Scalar(text, _, anchor, _) => (Value::Text(text), anchor),
            Event::SequenceStart(anchor, _) => (Value::List(self.children(depth)?), anchor),
            Event::MappingStart(anchor, _) => (Value::Map(entries(&self.children(depth)?)?), anchor),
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

    fn children(&mut self, depth: usize) -> Result<Vec<Node>, RuleError> {
        let mut children = Vec::new();
        loop {
            match self.next()? {
                (Event::SequenceEnd | Event::MappingEnd, _) => return Ok(children),
                (event, mark) => children.push(self.node(event, mark, depth + 1)?),
            }
        }
    }

    fn alias(&mut self, anchor: usize, mark: &Marker) -> Result<Node, RuleError> {
        let node = self.anchors.get(&anchor).ok_or_else(|| error_at(mark, "an alias cannot be inside its anchor"))?;
        self.aliased_bytes += node.weight;
        if self.aliased_bytes > ALIASED_BYTES_MAX {
            return Err(error_at(mark, format!("aliases stand for more than {ALIASED_BYTES_MAX} bytes")));
        }
        Ok(node.clone())
    }
}

/// Pairs keys and values. Own entries win over merged ones, and earlier merged maps over later ones.
fn entries(children: &[Node]) -> Result<Vec<(Node, Node)>, RuleError> {
    let (mut entries, mut merged, mut keys) = (Vec::new(), Vec::new(), BTreeSet::new());
    for [key, value] in children.as_chunks::<2>().0 {
        let why = "a key must be text; put quotes around a value that begins with {";
        match (key.text().ok_or_else(|| key.error(why))?, &*value.value) {
            ("<<", Value::List(maps)) => merged.extend(maps),
            ("<<", _) => merged.push(value),
            (name, _) if !keys.insert(name) => return Err(key.error(format!("{name:?} appears twice"))),
            _ => entries.push((key.clone(), value.clone())),
        }
    }
    for map in merged {
        let Value::Map(others) = &*map.value else { return Err(map.error("<< can only merge maps")) };
        entries.extend(others.iter().filter(|(key, _)| key.text().is_some_and(|name| keys.insert(name))).cloned());
    }
    Ok(entries)
}

impl Node {
    pub(super) fn is_null(&self) -> bool {
        matches!(*self.value, Value::Null)
    }

    pub(super) fn text(&self) -> Option<&str> {
        if let Value::Text(text) = &*self.value { Some(text) } else { None }
    }

    /// Returns the key and the value of an entry of a map.
    pub(super) fn entry(&self, name: &str) -> Option<&(Node, Node)> {
        let Value::Map(entries) = &*self.value else { return None };
        entries.iter().find(|(key, _)| key.text() == Some(name))
    }

    /// Returns the value of an entry of a map, unless it is null.
    pub(super) fn field(&self, name: &str) -> Option<&Node> {
        self.entry(name).map(|(_, value)| value).filter(|value| !value.is_null())
    }

    /// Returns an error at the beginning of the value.
    pub(super) fn error(&self, message: impl Into<String>) -> RuleError {
        RuleError { line: self.line, column: self.column, message: message.into() }
    }

    /// Returns an error at the byte `at` of a text. Folding changes only white space, and escapes only add characters,
    /// so the other characters of the text appear in `source` in the same order.
    pub(super) fn error_within(&self, source: &str, at: usize, message: String) -> RuleError {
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

fn error_at(mark: &Marker, message: impl Into<String>) -> RuleError {
    RuleError { line: mark.line(), column: mark.col() + 1, message: message.into() }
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
/// Maximum nesting of values. A rule file needs six levels.
const DEPTH_MAX: usize = 32;
/// Maximum bytes that the aliases of a file stand for. Without a limit, a few lines could stand for gigabytes.
const ALIASED_BYTES_MAX: usize = 16 << 20;
/// The weight of a value besides its text.
const NODE_BYTES: usize = 16;
