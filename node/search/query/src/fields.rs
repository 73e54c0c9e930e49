//! Detects the fields of log lines: structured metadata, labels that the query extracts, and labels that a parser would
//! extract. The query engine does the parsing, so fields have the same names as in queries.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use logmesh_logql::{self as logql, Merge, QueryParams, QueryResult, Stream, StreamEntry};
use logmesh_protocol::record::Labels;
use logmesh_protocol::rows::{Rows, StreamRows};
use logmesh_protocol::time::Timestamp;

/// The fields of a set of log lines, by name.
#[derive(Debug, Default)]
pub struct FieldTable {
    fields: BTreeMap<String, Field>,
}

/// A field of log lines.
#[derive(Debug, Default)]
pub struct Field {
    /// The distinct values.
    pub values: BTreeSet<String>,
    /// Whether a parser or the query extracts the field from any line. If not, the field is metadata.
    pub is_extracted: bool,
    /// The parsers that extract the field. Empty for metadata, and for labels that other stages of the query set.
    pub parsers: BTreeSet<&'static str>,
    /// The path of the field in JSON lines, outermost key first. Empty if no JSON line has it.
    pub json_path: Vec<String>,
    kind: Option<FieldKind>,
}

/// The type of a field's values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldKind {
    Boolean,
    Int,
    Float,
    Duration,
    Bytes,
    Text,
}

impl FieldTable {
    /// Detects the fields of all lines. The first parser that fits a line decides which fields it has.
    pub(crate) fn of(streams: &[Stream], parsers: &[&'static str]) -> Result<Self, String> {
        let entries = streams.iter().flat_map(|stream| stream.entries.iter().map(|entry| (&stream.labels, entry)));
        let lines: Vec<Line<'_>> = entries.map(|(labels, entry)| Line { labels, entry }).collect();
        let texts: Vec<&str> = lines.iter().map(|line| line.entry.line.as_str()).collect();
        let parsed: Vec<_> = parsers.iter().map(|parser| parse(&texts, parser)).collect::<Result<_, _>>()?;
        let mut table = Self::default();
        for (at, line) in lines.iter().enumerate() {
            let found: Vec<_> = parsers.iter().zip(&parsed).map(|(parser, all)| (*parser, &all[at][..])).collect();
            table.add_line(line, &found);
        }
        Ok(table)
    }

    /// Returns all fields, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Field)> {
        self.fields.iter().map(|(name, field)| (name.as_str(), field))
    }

    /// Returns the field with this name.
    pub fn field(&self, name: &str) -> Option<&Field> {
        self.fields.get(name)
    }

    /// Adds the fields of a line. `found` has what each parser finds in its text.
    fn add_line(&mut self, line: &Line<'_>, found: &[(&'static str, &[Pair])]) {
        for (name, value) in &line.entry.metadata {
            self.add(name, value);
        }
        let fitting = found.iter().find(|(_, pairs)| !pairs.is_empty() && pairs.iter().all(|(name, _)| name != ERROR));
        let mut added = BTreeSet::new();
        if let Some((parser, pairs)) = fitting {
            for (name, value) in *pairs {
                let name = line.name_of(name);
                self.add_extracted(&name, value, Some(*parser));
                added.insert(name);
            }
            if *parser == "json" {
                self.add_paths(line);
            }
        }
        // The query also runs its parsers on lines that they do not fit, such as JSON that was cut off.
        for (name, value) in line.entry.parsed.iter().filter(|(name, _)| !added.contains(name.as_str())) {
            let parser = found.iter().find(|(_, pairs)| pairs.iter().any(|(other, _)| line.name_of(other) == *name));
            self.add_extracted(name, value, parser.map(|(parser, _)| *parser));
        }
    }

    /// Sets the JSON paths of fields that have none yet.
    fn add_paths(&mut self, line: &Line<'_>) {
        logql::json_field_paths(&line.entry.line, &mut |name, path| {
            if let Some(field) = self.fields.get_mut(&*line.name_of(name)).filter(|field| field.json_path.is_empty()) {
                field.json_path = path.iter().map(|key| (*key).to_owned()).collect();
            }
        });
    }

    fn add_extracted(&mut self, name: &str, value: &str, parser: Option<&'static str>) {
        if let Some(field) = self.add(name, value) {
            field.is_extracted = true;
            field.parsers.extend(parser);
        }
    }

    /// Adds a value. Returns its field, unless that is ignored.
    fn add(&mut self, name: &str, value: &str) -> Option<&mut Field> {
        if name.starts_with("__") || (self.fields.len() >= FIELDS_MAX && !self.fields.contains_key(name)) {
            return None;
        }
        let field = self.fields.entry(name.to_owned()).or_default();
        field.kind = Some(FieldKind::of(value).joined(field.kind));
        if !field.values.contains(value) {
            field.values.insert(value.to_owned());
        }
        Some(field)
    }
}

/// A line of a result, with the labels of its stream.
struct Line<'a> {
    labels: &'a Labels,
    entry: &'a StreamEntry,
}

/// The name and the value of a field.
type Pair = (String, String);

impl Line<'_> {
    /// Returns the name under which a query finds the field `name` of the text. Stream labels and metadata keep theirs.
    fn name_of<'n>(&self, name: &'n str) -> Cow<'n, str> {
        let is_taken = self.labels.value(name).is_some() || self.entry.metadata.iter().any(|(other, _)| other == name);
        if is_taken { format!("{name}_extracted").into() } else { name.into() }
    }
}

impl Field {
    /// Returns the type of the values.
    pub fn kind(&self) -> FieldKind {
        self.kind.unwrap_or(FieldKind::Text)
    }
}

impl FieldKind {
    /// Returns the name of the type in Loki's API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Boolean => "boolean",
            Self::Int => "int",
            Self::Float => "float",
            Self::Duration => "duration",
            Self::Bytes => "bytes",
            Self::Text => "string",
        }
    }

    fn of(value: &str) -> Self {
        if value.parse::<i64>().is_ok() {
            Self::Int
        } else if value.parse::<f64>().is_ok_and(f64::is_finite) {
            Self::Float
        } else if matches!(value, "true" | "false") {
            Self::Boolean
        } else if logql::parse_duration(value).is_ok() {
            Self::Duration
        } else if is_size(value) {
            Self::Bytes
        } else {
            Self::Text
        }
    }

    /// Returns a type that can represent values of both types.
    fn joined(self, other: Option<Self>) -> Self {
        match (self, other) {
            (kind, None) => kind,
            (kind, Some(other)) if kind == other => kind,
            (Self::Int, Some(Self::Float)) | (Self::Float, Some(Self::Int)) => Self::Float,
            _ => Self::Text,
        }
    }
}

/// Returns whether a value is a size such as `10KB`.
fn is_size(value: &str) -> bool {
    let unit_at = value.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(value.len());
    let (number, unit) = value.split_at(unit_at);
    let unit = unit.trim_start().to_ascii_lowercase();
    let known = ["b", "kb", "mb", "gb", "tb", "pb", "kib", "mib", "gib", "tib", "pib"].contains(&unit.as_str());
    known && number.parse::<f64>().is_ok()
}

/// Returns the labels that `parser` extracts from each line.
fn parse(lines: &[&str], parser: &str) -> Result<Vec<Vec<Pair>>, String> {
    let expr = logql::parse(&format!("{{__of__=\"lines\"}} | {parser}")).map_err(|error| error.to_string())?;
    let (start, end) = (Timestamp::from_nanos(0), Timestamp::from_nanos(lines.len() as i64));
    let limit = u32::try_from(lines.len()).unwrap_or(u32::MAX);
    let params = QueryParams { limit, ..QueryParams::range(start, end, std::time::Duration::from_secs(1)) };
    let plan = logql::plan(&expr, &params).map_err(|error| error.to_string())?;
    let mut parsed = vec![Vec::new(); lines.len()];
    let Some(part) = plan.part() else { return Ok(parsed) };
    let mut runner = part.runner().map_err(|error| error.to_string())?;
    // Ignore the result. The limit equals the number of lines, so the runner never stops early.
    let _ = runner.add_rows(&rows(lines)).map_err(|error| error.to_string())?;
    let mut merge = Merge::new(&plan);
    merge.add(runner.finish().map_err(|error| error.to_string())?).map_err(|error| error.to_string())?;
    if let QueryResult::Streams(streams) = merge.finish().map_err(|error| error.to_string())? {
        for entry in streams.into_iter().flat_map(|stream| stream.entries) {
            parsed[entry.timestamp.as_nanos() as usize] = entry.parsed;
        }
    }
    Ok(parsed)
}

/// Converts lines to rows. The timestamp of each row is the index of its line.
fn rows(lines: &[&str]) -> Rows {
    let labels = Arc::new(Labels::new([("__of__".to_owned(), "lines".to_owned())]));
    let mut rows = Rows { streams: vec![StreamRows { labels, rows: 0..lines.len() }], ..Rows::default() };
    let mut text = Vec::new();
    for (at, line) in lines.iter().enumerate() {
        text.extend_from_slice(line.as_bytes());
        rows.timestamps.push(Timestamp::from_nanos(at as i64));
        rows.line_ends.push(u32::try_from(text.len()).unwrap_or(u32::MAX));
    }
    rows.lines = text.into();
    rows
}

const ERROR: &str = "__error__";
/// Maximum number of fields to detect. Further fields are ignored. A guess; no user interface shows this many.
const FIELDS_MAX: usize = 10_000;

#[cfg(test)]
mod tests {
    use super::*;

    fn check(lines: &[&str], want: &[(&str, &str, usize, &[&str])]) {
        let entry = |(at, line): (usize, &&str)| StreamEntry {
            timestamp: Timestamp::from_nanos(at as i64),
            line: (*line).to_owned(),
            metadata: vec![("trace".to_owned(), at.to_string())],
            parsed: Vec::new(),
        };
        let entries = lines.iter().enumerate().map(entry).collect();
        let streams = [Stream { labels: Labels::new([("app".to_owned(), "x".to_owned())]), entries }];
        let table = FieldTable::of(&streams, &["json", "logfmt"]).unwrap();
        let found: Vec<(&str, &str, usize, Vec<&str>)> = table
            .iter()
            .filter(|(name, _)| *name != "trace")
            .map(|(name, field)| {
                (name, field.kind().name(), field.values.len(), field.parsers.iter().copied().collect())
            })
            .collect();
        let want: Vec<_> = want.iter().map(|(name, kind, count, by)| (*name, *kind, *count, by.to_vec())).collect();
        assert_eq!(found, want);
        assert_eq!(table.field("trace").unwrap().values.len(), lines.len());
    }

    #[test]
    fn each_line_is_parsed_by_the_first_parser_that_fits() {
        check(
            &[r#"{"status":200,"took":"1.5s","user":{"name":"a"}}"#, r#"{"status":404,"took":"20ms"}"#],
            &[
                ("status", "int", 2, &["json"]),
                ("took", "duration", 2, &["json"]),
                ("user_name", "string", 1, &["json"]),
            ],
        );
        check(
            &["level=info size=10KB ok=true ratio=0.5", r#"{"level":"info","ratio":2}"#],
            &[
                ("level", "string", 1, &["json", "logfmt"]),
                ("ok", "boolean", 1, &["logfmt"]),
                ("ratio", "float", 2, &["json", "logfmt"]),
                ("size", "bytes", 1, &["logfmt"]),
            ],
        );
        check(&["just words"], &[]);
    }

    #[test]
    fn a_field_with_the_name_of_a_label_or_of_metadata_is_renamed() {
        check(
            &[r#"{"app":"y","of":1}"#, "trace=2 app=z"],
            &[
                ("app_extracted", "string", 2, &["json", "logfmt"]),
                ("of", "int", 1, &["json"]),
                ("trace_extracted", "int", 1, &["logfmt"]),
            ],
        );
    }

    #[test]
    fn labels_of_the_query_have_the_parser_that_finds_them() {
        let pairs = |pairs: &[(&str, &str)]| pairs.iter().map(|&(name, value)| (name.into(), value.into())).collect();
        let entries = vec![StreamEntry {
            timestamp: Timestamp::from_nanos(0),
            line: r#"{"app":"y","msg":"paid sum=5 today"}"#.to_owned(),
            metadata: pairs(&[("trace", "t")]),
            parsed: pairs(&[("app_extracted", "y"), ("msg", "paid sum=5 today"), ("sum", "5"), ("formatted", "f")]),
        }];
        let streams = [Stream { labels: Labels::new([("app".to_owned(), "x".to_owned())]), entries }];
        let table = FieldTable::of(&streams, &["json", "logfmt"]).unwrap();
        let show = |(name, field): (&str, &Field)| format!("{name} {} {:?}", field.is_extracted, field.parsers);
        let expected = [
            r#"app_extracted true {"json"}"#,
            "formatted true {}",
            r#"msg true {"json"}"#,
            r#"sum true {"logfmt"}"#,
            "trace false {}",
        ];
        assert_eq!(table.iter().map(show).collect::<Vec<_>>(), expected);
        assert_eq!(table.field("app_extracted").unwrap().json_path, ["app"]);
    }

    #[test]
    fn fields_of_json_lines_have_a_path() {
        let entry = |line: &str| StreamEntry {
            timestamp: Timestamp::from_nanos(0),
            line: line.to_owned(),
            metadata: vec![("trace".to_owned(), "t".to_owned())],
            parsed: Vec::new(),
        };
        let entries = vec![entry(r#"{"user":{"full.name":"a"},"user_full_name":"b"}"#), entry("plain=1")];
        let streams = [Stream { labels: Labels::new([("app".to_owned(), "x".to_owned())]), entries }];
        let table = FieldTable::of(&streams, &["json", "logfmt"]).unwrap();
        assert_eq!(table.field("user_full_name").unwrap().json_path, ["user", "full.name"]);
        assert!(table.field("plain").unwrap().json_path.is_empty());
        assert!(table.field("trace").unwrap().json_path.is_empty());
    }
}
