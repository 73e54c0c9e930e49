//! Parses the labels of a stream in Loki's protobuf push: `{a="b", c="d"}`.
//!
//! Values are quoted as by Go's `strconv.Quote` (Go specification, "String literals") or raw in back quotes. The only
//! operator is `=`, because the text identifies one stream.

use crate::labels::LabelError;

/// Parses `text` into pairs in their original order. `labels::check` validates the names.
pub(crate) fn parse(text: &str) -> Result<Vec<(String, String)>, LabelError> {
    let mut parser = Parser { text, at: 0 };
    parser.take('{')?;
    let mut pairs = Vec::new();
    while !parser.took('}') {
        if !pairs.is_empty() {
            parser.take(',')?;
            // Like Prometheus' parser, this accepts a comma before the closing brace.
            if parser.took('}') {
                break;
            }
        }
        // Prometheus 3 quotes names with other characters.
        parser.skip_space();
        let name = if parser.rest().starts_with('"') { parser.value()? } else { parser.name() };
        parser.take('=')?;
        pairs.push((name, parser.value()?));
    }
    parser.skip_space();
    if parser.at < text.len() { Err(parser.expected("the end")) } else { Ok(pairs) }
}

struct Parser<'a> {
    text: &'a str,
    at: usize,
}

impl Parser<'_> {
    fn rest(&self) -> &str {
        &self.text[self.at..]
    }

    fn skip_space(&mut self) {
        self.at += self.rest().len() - self.rest().trim_ascii_start().len();
    }

    fn took(&mut self, character: char) -> bool {
        self.skip_space();
        let found = self.rest().starts_with(character);
        self.at += if found { character.len_utf8() } else { 0 };
        found
    }

    fn take(&mut self, character: char) -> Result<(), LabelError> {
        let wanted = match character {
            '{' => "\"{\"",
            ',' => "\",\" or \"}\"",
            _ => "\"=\"",
        };
        if self.took(character) { Ok(()) } else { Err(self.expected(wanted)) }
    }

    fn name(&mut self) -> String {
        self.skip_space();
        let rest = self.rest();
        let end =
            rest.find(|c: char| c.is_ascii_whitespace() || matches!(c, '=' | '!' | '~' | ',' | '{' | '}' | '"' | '`'));
        let name = rest[..end.unwrap_or(rest.len())].to_owned();
        self.at += name.len();
        name
    }

    fn value(&mut self) -> Result<String, LabelError> {
        if self.took('`') {
            let end = self.rest().find('`').ok_or_else(|| self.expected("a closing back quote"))?;
            let value = self.rest()[..end].to_owned();
            self.at += end + 1;
            return Ok(value);
        }
        if !self.took('"') {
            return Err(self.expected("a quoted value"));
        }
        let mut value = Vec::new();
        loop {
            let end = self.rest().find(['"', '\\']).ok_or_else(|| self.expected("a closing quote"))?;
            value.extend_from_slice(&self.rest().as_bytes()[..end]);
            let quote = self.rest().as_bytes()[end] == b'"';
            self.at += end + 1;
            if quote {
                // Escapes such as `\xff` can produce invalid UTF-8, which becomes U+FFFD.
                return Ok(String::from_utf8(value)
                    .unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned()));
            }
            self.escape(&mut value)?;
        }
    }

    fn escape(&mut self, value: &mut Vec<u8>) -> Result<(), LabelError> {
        let letter = self.rest().bytes().next().ok_or_else(|| self.expected("an escape"))?;
        let plain = match letter {
            b'"' | b'\\' | b'\'' => letter,
            b'n' => b'\n',
            b't' => b'\t',
            b'r' => b'\r',
            b'a' => 7,
            b'b' => 8,
            b'v' => 11,
            b'f' => 12,
            b'x' => self.code(1, 2, 16)? as u8,
            b'0'..=b'3' => self.code(0, 3, 8)? as u8,
            b'u' => return self.character(4, value),
            b'U' => return self.character(8, value),
            _ => return Err(self.expected("an escape")),
        };
        value.push(plain);
        self.at += match letter {
            b'x' | b'0'..=b'3' => 3,
            _ => 1,
        };
        Ok(())
    }

    /// Parses the code in an escape: a number of `digits` digits, which starts `skip` bytes after the current position.
    fn code(&self, skip: usize, digits: usize, radix: u32) -> Result<u32, LabelError> {
        let text = self.rest().get(skip..skip + digits).ok_or_else(|| self.expected("an escape"))?;
        text.chars().try_fold(0, |code, digit| {
            let digit = digit.to_digit(radix).ok_or_else(|| self.expected("an escape"))?;
            Ok(code * radix + digit)
        })
    }

    fn character(&mut self, digits: usize, value: &mut Vec<u8>) -> Result<(), LabelError> {
        // Eight hexadecimal digits fill 32 bits, so this cannot overflow.
        let code = self.code(1, digits, 16)?;
        let character = char::from_u32(code).ok_or_else(|| self.expected("a Unicode code point"))?;
        value.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        self.at += 1 + digits;
        Ok(())
    }

    fn expected(&self, wanted: &'static str) -> LabelError {
        LabelError::Selector { at: self.at, wanted }
    }
}

#[cfg(test)]
mod tests {
    use logmesh_base::record::Labels;
    use proptest::prelude::{prop_assert, prop_assert_eq, proptest};

    use super::*;

    fn check(text: &str, wanted: &[(&str, &str)]) {
        let owned: Vec<_> = wanted.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        assert_eq!(parse(text), Ok(owned), "{text}");
    }

    #[test]
    fn valid_selectors_are_parsed() {
        check("{}", &[]);
        check(r#"{a="b"}"#, &[("a", "b")]);
        check(" { a = \"b\" ,\n c=\"\" , } ", &[("a", "b"), ("c", "")]);
        check(r#"{a=`x\"y`, b="{,}"}"#, &[("a", r#"x\"y"#), ("b", "{,}")]);
        check(r#"{a="\a\b\f\n\r\t\v\\\"\'"}"#, &[("a", "\u{7}\u{8}\u{c}\n\r\t\u{b}\\\"'")]);
        check(r#"{a="\x41\101\u00e9\U0001F600é"}"#, &[("a", "AAé😀é")]);
        check(r#"{a="\xff"}"#, &[("a", "\u{fffd}")]);
        check(r#"{"a.b"="c", d.e="f"}"#, &[("a.b", "c"), ("d.e", "f")]);
        check(r#"{="b"}"#, &[("", "b")]);
    }

    #[test]
    fn invalid_selectors_are_rejected() {
        for bad in [
            "",
            "{",
            "a",
            r#"{a="b""#,
            r#"{a="b"} x"#,
            r#"{a="b" c="d"}"#,
            r#"{a=b}"#,
            r#"{a!="b"}"#,
            r#"{a=~"b"}"#,
            r#"{a="b}"#,
            r#"{a="\q"}"#,
            r#"{a="\x4"}"#,
            r#"{a="\ud800"}"#,
            r#"{a="\U99999999"}"#,
            r#"{a="\"#,
            r#"{,}"#,
            r#"{a=`b}"#,
            r#"{a="\é"}"#,
            r#"{a="\xé"}"#,
            r#"{a="\400"}"#,
        ] {
            assert!(matches!(parse(bad), Err(LabelError::Selector { .. })), "{bad}");
        }
    }

    proptest! {
        #[test]
        fn quoted_values_survive_a_round_trip(pairs in proptest::collection::btree_map("[a-z_][a-z0-9_]{0,4}", ".{1,8}", 0..4)) {
            let quoted = |value: &str| {
                value.chars().map(|c| match c {
                    '"' => "\\\"".to_owned(),
                    '\\' => "\\\\".to_owned(),
                    c if c.is_control() => format!("\\U{:08x}", u32::from(c)),
                    c => c.to_string(),
                }).collect::<String>()
            };
            let inner: Vec<String> = pairs.iter().map(|(name, value)| format!("{name}=\"{}\"", quoted(value))).collect();
            let read = parse(&format!("{{{}}}", inner.join(", "))).unwrap();
            prop_assert_eq!(Labels::new(read), Labels::new(pairs));
        }

        #[test]
        fn random_bytes_never_panic(text in "[{}=,\"`\\\\xuU0-9aé ]{0,24}") {
            if let Ok(pairs) = parse(&text) {
                prop_assert!(pairs.len() <= text.len());
            }
        }
    }
}
