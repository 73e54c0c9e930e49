//! The stages that extract fields: `regex`, `json` and `logfmt`.

use std::sync::LazyLock;

use logmesh_collect::{JsonStage, LogfmtStage, RegexStage};
use regex::Regex;
use serde_json::Value;

use super::{Row, regex, with_defaults};

/// Extracts fields from the line or from another field.
#[derive(Debug)]
pub(super) struct Extractor {
    source: Option<String>,
    syntax: Syntax,
    drops_malformed: bool,
}

#[derive(Debug)]
enum Syntax {
    Regex(Regex),
    /// Each field with the paths of which the first that has a value applies.
    Json(Vec<(String, Vec<Path>)>),
    /// Each field with its key.
    Logfmt(Vec<(String, String)>),
}

type Path = Vec<Key>;
/// Fields with their values. `None` removes a field.
type Found = Vec<(String, Option<String>)>;

#[derive(Debug)]
enum Key {
    Name(String),
    /// A negative index counts from the end.
    Index(isize),
}

impl Extractor {
    pub(super) fn regex(stage: &RegexStage) -> Result<Self, String> {
        Ok(Self {
            source: stage.source.clone(),
            syntax: Syntax::Regex(regex(&stage.expression)?),
            drops_malformed: false,
        })
    }

    pub(super) fn json(stage: &JsonStage) -> Result<Self, String> {
        let parse = |(name, typed): (String, String)| match typed.split("||").map(path).collect() {
            Some(paths) => Ok((name, paths)),
            None => Err(format!("{typed:?} is not a path such as a.b, \"a.b\", a[0] or a || b")),
        };
        let fields = with_defaults(&stage.expressions).into_iter().map(parse).collect::<Result<_, _>>()?;
        let drops_malformed = stage.drop_malformed == Some(true);
        Ok(Self { source: stage.source.clone(), syntax: Syntax::Json(fields), drops_malformed })
    }

    pub(super) fn logfmt(stage: &LogfmtStage) -> Self {
        Self {
            source: stage.source.clone(),
            syntax: Syntax::Logfmt(with_defaults(&stage.mapping)),
            drops_malformed: false,
        }
    }

    /// Returns false if the record is dropped.
    pub(super) fn apply(&self, row: &mut Row<'_, '_>) -> bool {
        let Some(text) = row.text(self.source.as_deref()) else { return true };
        let found = match &self.syntax {
            Syntax::Regex(regex) => from_regex(regex, text),
            Syntax::Json(fields) => from_json(fields, text),
            Syntax::Logfmt(fields) => Some(from_logfmt(fields, text)),
        };
        let Some(found) = found else { return !self.drops_malformed };
        row.fields.extend(found);
        true
    }
}

fn from_regex(regex: &Regex, text: &str) -> Option<Found> {
    let groups = regex.captures(text)?;
    let field = |name: &str| (name.to_owned(), Some(groups.name(name).map_or("", |group| group.as_str()).to_owned()));
    Some(regex.capture_names().flatten().map(field).collect())
}

fn from_json(fields: &[(String, Vec<Path>)], text: &str) -> Option<Found> {
    let object = serde_json::from_str(text).ok().filter(Value::is_object)?;
    let value_of = |paths: &[Path]| {
        let values = || paths.iter().map(|path| follow(&object, path).unwrap_or(&Value::Null));
        match values().find(|value| is_true(value)).or_else(|| values().next_back())? {
            Value::Null => None,
            Value::String(text) => Some(text.clone()),
            Value::Number(number) if number.is_f64() => number.as_f64().map(|number| number.to_string()),
            other => Some(other.to_string()),
        }
    };
    Some(fields.iter().map(|(name, paths)| (name.clone(), value_of(paths))).collect())
}

fn follow<'a>(object: &'a Value, path: &[Key]) -> Option<&'a Value> {
    path.iter().try_fold(object, |value, key| match key {
        Key::Name(name) => value.get(name),
        Key::Index(at) if *at < 0 => value.get(value.as_array()?.len().checked_add_signed(*at)?),
        Key::Index(at) => value.get(at.unsigned_abs()),
    })
}

/// Returns whether JMESPath's `||` accepts a value.
fn is_true(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(on) => *on,
        Value::Number(_) => true,
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => !items.is_empty(),
        Value::Object(entries) => !entries.is_empty(),
    }
}

/// Parses the identifiers and indexes of JMESPath. Also accepts `@` and `-` in names without quotes.
fn path(typed: &str) -> Option<Path> {
    static KEY: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r#"^(?:\.(@?\w[\w@-]*)|\.("(?:[^"\\]|\\.)*")|\[(-?[0-9]+)\])"#).expect("the pattern is valid")
    });
    let (dotted, mut path) = (format!(".{}", typed.trim()), Path::new());
    // `@` is the whole object.
    let mut rest = if dotted == ".@" { "" } else { dotted.as_str() };
    while !rest.is_empty() {
        let key = KEY.captures(rest)?;
        path.push(match (key.get(1), key.get(2)) {
            (Some(name), _) => Key::Name(name.as_str().to_owned()),
            (None, Some(quoted)) => Key::Name(serde_json::from_str(quoted.as_str()).ok()?),
            (None, None) => Key::Index(key[3].parse().ok()?),
        });
        rest = &rest[key[0].len()..];
    }
    Some(path)
}

fn from_logfmt(fields: &[(String, String)], text: &str) -> Found {
    static PAIR: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r#"([^\s="]+)(?:=("(?:[^"\\]|\\.)*"|\S*))?"#).expect("the pattern is valid"));
    let mut found = Found::new();
    for pair in PAIR.captures_iter(text) {
        let value = pair.get(2).map_or("", |value| value.as_str());
        let unquoted = || serde_json::from_str(value).unwrap_or_else(|_| value.trim_matches('"').to_owned());
        let names = fields.iter().filter(|(_, key)| *key == pair[1]);
        found.extend(names.map(|(name, _)| (name.clone(), Some(unquoted()))));
    }
    found
}
