//! Reads YAML as Promtail does: with merged maps, and with scalars as they are written.

use std::collections::BTreeSet;

use yaml_rust2::parser::{Event, MarkedEventReceiver, Parser};
use yaml_rust2::scanner::{Marker, TScalarStyle};
use yaml_rust2::{Yaml, YamlLoader};

/// Returns the documents of a file. Every scalar is a string or null.
pub(super) fn load(bytes: &[u8]) -> Result<Vec<Yaml>, String> {
    let text = decode(bytes)?;
    let invalid = |error| format!("is not valid YAML: {error}");
    // Only this call reports repeated keys.
    YamlLoader::load_from_str(&text).map_err(invalid)?;
    let mut loader = Verbatim::default();
    Parser::new_from_str(&text).load(&mut loader, true).map_err(invalid)?;
    let mut documents = loader.0.documents().to_vec();
    documents.iter_mut().for_each(resolve_merges);
    Ok(documents)
}

/// Returns the items of a list. Any other value besides null counts as a list of one.
pub(super) fn items(list: &Yaml) -> impl Iterator<Item = &Yaml> {
    let single = (!list.is_array() && is_set(list)).then_some(list);
    list.as_vec().into_iter().flatten().chain(single)
}

/// Returns the entries of a map. A string counts as a key without a value, so that it is not overlooked.
pub(super) fn entries(map: &Yaml) -> impl Iterator<Item = (&str, &Yaml)> {
    let entries = map.as_hash().into_iter().flatten().map(|(key, value)| (key.as_str().unwrap_or("?"), value));
    entries.chain(map.as_str().map(|key| (key, &NULL))).chain(map.is_array().then_some(("(a list)", &NULL)))
}

pub(super) fn scalar(value: &Yaml) -> Option<&str> {
    value.as_str()
}

/// Returns whether a value is neither missing nor null.
pub(super) fn is_set(value: &Yaml) -> bool {
    !value.is_null() && !value.is_badvalue()
}

/// Returns whether a value is true in YAML 1.1.
pub(super) fn is_true(value: &Yaml) -> bool {
    scalar(value).is_some_and(|text| ["true", "yes", "on", "y"].contains(&text.to_lowercase().as_str()))
}

/// Returns whether any string in a value passes a test.
pub(super) fn has_text(value: &Yaml, test: &dyn Fn(&str) -> bool) -> bool {
    let mut children =
        value.as_vec().into_iter().flatten().chain(value.as_hash().into_iter().flat_map(|map| map.values()));
    scalar(value).is_some_and(test) || children.any(|child| has_text(child, test))
}

/// Adds each `${NAME}` in a value. In a `replacement`, `${1}` is a group.
pub(super) fn add_variables(value: &Yaml, names: &mut BTreeSet<String>) {
    for after in scalar(value).into_iter().flat_map(|text| text.split("${").skip(1)) {
        let name = after.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').next().unwrap_or_default();
        names.extend(name.starts_with(|c: char| !c.is_ascii_digit()).then(|| format!("${{{name}}}")));
    }
    let children = value.as_vec().into_iter().flatten().chain(value.as_hash().into_iter().flat_map(|map| map.values()));
    children.for_each(|child| add_variables(child, names));
}

/// Loads plain scalars as strings, because a layout such as `060102` or a label such as `007` is not a number.
#[derive(Default)]
struct Verbatim(YamlLoader);

impl MarkedEventReceiver for Verbatim {
    fn on_event(&mut self, mut event: Event, mark: Marker) {
        if let Event::Scalar(text, style @ TScalarStyle::Plain, ..) = &mut event {
            if ["", "~", "null", "Null", "NULL"].contains(&text.as_str()) {
                "~".clone_into(text);
            } else {
                *style = TScalarStyle::SingleQuoted;
            }
        }
        self.0.on_event(event, mark);
    }
}

/// Decodes UTF-8, or UTF-16 with a byte order mark.
fn decode(bytes: &[u8]) -> Result<String, String> {
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        String::from_utf16(&bytes.chunks_exact(2).map(|pair| unit([pair[0], pair[1]])).collect::<Vec<_>>()).ok()
    };
    let text = match bytes {
        [0xff, 0xfe, ..] => utf16(u16::from_le_bytes),
        [0xfe, 0xff, ..] => utf16(u16::from_be_bytes),
        _ => String::from_utf8(bytes.to_vec()).ok(),
    };
    let text = text.filter(|text| !text.contains('\0')).ok_or("is not text in UTF-8; save it with that encoding")?;
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

/// Replaces each key `<<` with the entries of its maps. Own keys win, and then those of earlier maps.
fn resolve_merges(value: &mut Yaml) {
    value.as_mut_vec().into_iter().flatten().for_each(resolve_merges);
    let Some(map) = value.as_mut_hash() else { return };
    map.values_mut().for_each(resolve_merges);
    let Some(merged) = map.remove(&Yaml::String("<<".to_owned())) else { return };
    for (key, value) in items(&merged).filter_map(Yaml::as_hash).flatten() {
        map.entry(key.clone()).or_insert_with(|| value.clone());
    }
}

static NULL: Yaml = Yaml::Null;
