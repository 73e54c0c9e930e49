//! Extracts values from a JSON line by their paths, and reads the labels of lines packed by Promtail.

use super::text::unescape;
use super::{JsonError, JsonScanner, NON_FINITE, Raw, Scan};
use crate::paths::PathStep;
use crate::pipeline::labels::{FieldSink, TooManyFields, as_text};

/// A sink that ignores all fields, for scans that only need the positions of values.
pub(super) struct NoFields;

impl FieldSink for NoFields {
    fn wants(&mut self, _: &str) -> Result<bool, TooManyFields> {
        Ok(false)
    }

    fn take(&mut self, _: &str, _: &str) {}

    fn rules_out(&mut self, _: usize) -> Result<bool, TooManyFields> {
        Ok(true)
    }
}

/// The position of a value in a line, or `None` if the path does not exist.
pub(crate) type Place = Option<(usize, usize)>;

impl JsonScanner {
    /// Finds the values at the given paths, at most 64. If a key occurs twice, the first one is used.
    pub(crate) fn pick(
        &mut self,
        line: &[u8],
        paths: &[Vec<PathStep>],
        places: &mut Vec<Place>,
    ) -> Result<(), JsonError> {
        places.clear();
        places.resize(paths.len(), None);
        let mut scan = Scan { line, at: 0, depth: 0, scratch: self, sink: &mut NoFields };
        scan.skip_blank();
        if !matches!(scan.peek(), Some(b'{' | b'[')) {
            return Err(JsonError::Object);
        }
        let all = if paths.len() >= 64 { u64::MAX } else { (1 << paths.len()) - 1 };
        Picks { scan: &mut scan, paths, places }.value(all, 0)
    }

    /// Calls `each` for every top-level field of the object `line` whose value is a string. `line` must be valid JSON.
    pub(crate) fn texts(&mut self, line: &[u8], mut each: impl FnMut(&str, &str)) -> Result<(), JsonError> {
        let mut scan = Scan { line, at: 0, depth: 0, scratch: self, sink: &mut NoFields };
        let (mut name, mut text) = (String::new(), String::new());
        scan.skip_blank();
        scan.expect(b'{', JsonError::Object)?;
        loop {
            scan.skip_blank();
            if scan.peek() == Some(b'}') {
                return Ok(());
            }
            let key = scan.string()?;
            scan.skip_blank();
            scan.expect(b':', JsonError::Malformed)?;
            scan.skip_blank();
            if scan.peek() == Some(b'"') {
                let value = scan.string()?;
                name.clear();
                text.clear();
                push_raw(line, key, &mut name);
                push_raw(line, value, &mut text);
                each(&name, &text);
            } else {
                scan.value(false)?;
            }
            scan.skip_blank();
            scan.at += usize::from(scan.peek() == Some(b','));
        }
    }
}

/// Appends the value at the given position as the value of a label: strings unquoted, null and [`NON_FINITE`] as empty,
/// anything else verbatim.
pub(crate) fn push_value(line: &[u8], (start, end): (usize, usize), out: &mut String) {
    match line.get(start..end).unwrap_or_default() {
        b"null" => {}
        [b'"', content @ .., b'"'] => push_content(content, out),
        other if NON_FINITE.iter().any(|word| word.as_bytes() == other) => {}
        other => out.push_str(&as_text(other)),
    }
}

fn push_raw(line: &[u8], raw: Raw, out: &mut String) {
    push_content(&line[raw.start..raw.end], out);
}

fn push_content(content: &[u8], out: &mut String) {
    if memchr::memchr(b'\\', content).is_some() {
        unescape(content, out);
    } else {
        out.push_str(&as_text(content));
    }
}

/// Searches a line for several paths at once. A set of paths is a bit mask.
struct Picks<'p, 'l, 's> {
    scan: &'p mut Scan<'l, 's, NoFields>,
    paths: &'p [Vec<PathStep>],
    places: &'p mut Vec<Place>,
}

impl Picks<'_, '_, '_> {
    /// Parses the next value and stores its position for each path that ends here. `active` contains the paths whose
    /// first `depth` steps lead to this value.
    fn value(&mut self, active: u64, depth: usize) -> Result<(), JsonError> {
        let start = self.scan.at;
        let deeper = self.select(active, |path| path.len() > depth);
        match self.scan.peek() {
            Some(b'{') if deeper != 0 => self.object(deeper, depth)?,
            Some(b'[') if deeper != 0 => self.array(deeper, depth)?,
            _ => self.scan.value(false)?,
        }
        for at in bits(active & !deeper) {
            self.places[at].get_or_insert((start, self.scan.at));
        }
        Ok(())
    }

    fn object(&mut self, active: u64, depth: usize) -> Result<(), JsonError> {
        self.scan.enter()?;
        let (mut decoded, mut seen) = (String::new(), 0);
        self.items(b'}', |picks| {
            let key = picks.scan.string()?;
            let mut name = &picks.scan.line[key.start..key.end];
            if key.escaped {
                decoded.clear();
                unescape(name, &mut decoded);
                name = decoded.as_bytes();
            }
            picks.scan.skip_blank();
            picks.scan.expect(b':', JsonError::Malformed)?;
            picks.scan.skip_blank();
            // If a key occurs twice, the first one is used.
            let here = picks.select(
                active & !seen,
                |path| matches!(&path[depth], PathStep::Key(wanted) if wanted.as_bytes() == name),
            );
            seen |= here;
            if here == 0 { picks.scan.value(false) } else { picks.value(here, depth + 1) }
        })
    }

    fn array(&mut self, active: u64, depth: usize) -> Result<(), JsonError> {
        self.scan.enter()?;
        let mut index = 0;
        self.items(b']', |picks| {
            let here = picks.select(active, |path| path[depth] == PathStep::Index(index));
            index += 1;
            picks.value(here, depth + 1)
        })
    }

    /// Parses elements separated by commas, up to `close`.
    fn items(&mut self, close: u8, mut item: impl FnMut(&mut Self) -> Result<(), JsonError>) -> Result<(), JsonError> {
        self.scan.skip_blank();
        if self.scan.peek() == Some(close) {
            self.scan.leave();
            return Ok(());
        }
        loop {
            self.scan.skip_blank();
            item(self)?;
            self.scan.skip_blank();
            match self.scan.peek() {
                Some(b',') => self.scan.at += 1,
                Some(byte) if byte == close => {
                    self.scan.leave();
                    return Ok(());
                }
                _ if close == b'}' => return Err(JsonError::Object),
                _ => return Err(JsonError::Array),
            }
        }
    }

    fn select(&self, mask: u64, wanted: impl Fn(&[PathStep]) -> bool) -> u64 {
        bits(mask).filter(|at| wanted(&self.paths[*at])).fold(0, |mask, at| mask | (1 << at))
    }
}

/// Returns the indices of the set bits.
fn bits(mut mask: u64) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let at = (mask != 0).then(|| mask.trailing_zeros() as usize)?;
        mask &= mask - 1;
        Some(at)
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop_assert_eq, proptest};
    use serde_json::Value;

    use super::*;
    use crate::paths::parse_path;

    fn pick(line: &str, paths: &[&str]) -> Result<Vec<Option<String>>, JsonError> {
        let paths: Vec<Vec<PathStep>> = paths.iter().map(|path| parse_path(path).expect(path)).collect();
        let mut places = Vec::new();
        JsonScanner::default().pick(line.as_bytes(), &paths, &mut places)?;
        let text = |place: (usize, usize)| {
            let mut out = String::new();
            push_value(line.as_bytes(), place, &mut out);
            out
        };
        Ok(places.into_iter().map(|place| place.map(text)).collect())
    }

    #[test]
    fn values_are_found_by_their_paths() {
        let line = r#"{"a":{"b":[1,{"c":"x\"y"}],"b":2},"n":null,"t":true,"d.e":"f","é":"g","a":5}"#;
        let cases = [
            ("a.b", Some("[1,{\"c\":\"x\\\"y\"}]")),
            ("a.b[0]", Some("1")),
            ("a.b[1].c", Some("x\"y")),
            ("a[\"b\"][1][\"c\"]", Some("x\"y")),
            ("a.b[2]", None),
            ("a.b.c", None),
            ("n", Some("")),
            ("t", Some("true")),
            ("t.x", None),
            ("d.e", None),
            ("[\"d.e\"]", Some("f")),
            ("é", Some("g")),
            ("a", Some(r#"{"b":[1,{"c":"x\"y"}],"b":2}"#)),
        ];
        let paths: Vec<&str> = cases.iter().map(|(path, _)| *path).collect();
        let found = pick(line, &paths).unwrap();
        for ((path, wanted), found) in cases.iter().zip(&found) {
            assert_eq!(found.as_deref(), *wanted, "{path}");
        }
        assert_eq!(pick("[[1],2]", &["[0][0]", "[1]"]), Ok(vec![Some("1".to_owned()), Some("2".to_owned())]));
        assert_eq!(pick("{\"a\":1} x", &["a"]), Ok(vec![Some("1".to_owned())]));
        assert_eq!(pick("7", &["a"]), Err(JsonError::Object));
    }

    proptest! {
        #[test]
        fn the_same_lines_are_valid_as_for_serde_json(noise in "[{}\\[\\]:,\"a1 .e\\-\\\\nult]{0,16}", wrapped: bool) {
            let line = if wrapped { format!("{{\"a\":{noise}}}") } else { noise };
            let first = serde_json::Deserializer::from_str(&line).into_iter::<Value>().next();
            let sound = matches!(first, Some(Ok(Value::Object(_) | Value::Array(_))));
            let too_large = matches!(first, Some(Err(error)) if error.to_string().contains("out of range"));
            prop_assert_eq!(too_large || pick(&line, &["a.a", "a[0].a", "[1]"]).is_ok() == sound, true, "{}", line);
        }

        #[test]
        fn random_bytes_never_panic(bytes: Vec<u8>) {
            let _ = JsonScanner::default().texts(&bytes, |_, _| {});
            let _ = JsonScanner::default().pick(&bytes, &[vec![PathStep::Index(0)]], &mut Vec::new());
        }
    }
}
