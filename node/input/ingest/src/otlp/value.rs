//! `AnyValue`, and its conversion to text and metadata.

use std::borrow::Cow;
use std::fmt::Write;

use data_encoding::{BASE64, HEXLOWER};

use super::model::Attributes;
use crate::cut::{MARKED_BYTES_MIN, common_length, cut_plain};
use crate::json::put_json_string;
use crate::metadata::{Metadata, PATH_BYTES_MAX};

/// `opentelemetry.proto.common.v1.AnyValue`. Bytes from JSON are already text (base64).
#[derive(Debug, Default, PartialEq)]
pub(super) enum Value<'a> {
    #[default]
    Empty,
    Text(Cow<'a, str>),
    Bool(bool),
    Int(i64),
    Double(f64),
    Bytes(&'a [u8]),
    List(Vec<Value<'a>>),
    Map(Attributes<'a>),
}

impl Value<'_> {
    /// Returns the value as text: strings unchanged, bytes in base64, lists and maps as JSON. The longest strings of
    /// JSON far above `bytes_max` are cut, because escapes can make them six times as long. It then still exceeds `bytes_max`.
    pub(super) fn to_text(&self, bytes_max: usize) -> Cow<'_, str> {
        let text = match self {
            Self::Empty => String::new(),
            Self::Text(text) => return Cow::Borrowed(text),
            Self::Bool(bool) => return Cow::Borrowed(if *bool { "true" } else { "false" }),
            Self::Int(int) => int.to_string(),
            Self::Double(double) => double_text(*double),
            Self::Bytes(bytes) => BASE64.encode(bytes),
            Self::List(_) | Self::Map(_) => {
                let mut out = String::new();
                self.put_json(&mut out, self.string_bytes_max(2 * bytes_max));
                out
            }
        };
        Cow::Owned(text)
    }

    /// Returns the length to which the strings must be cut so that they have about `bytes` together.
    fn string_bytes_max(&self, bytes: usize) -> usize {
        let (mut sum, mut lengths) = (0, Vec::new());
        self.measure(&mut |length| sum += length);
        if sum > bytes {
            self.measure(&mut |length| lengths.push(length));
        }
        common_length(lengths, bytes).max(MARKED_BYTES_MIN)
    }

    /// Passes the length of each string and key to `note`.
    fn measure(&self, note: &mut impl FnMut(usize)) {
        match self {
            Self::Empty | Self::Bool(_) | Self::Int(_) | Self::Double(_) => {}
            Self::Text(text) => note(text.len()),
            Self::Bytes(bytes) => note(BASE64.encode_len(bytes.len())),
            Self::List(values) => values.iter().for_each(|value| value.measure(note)),
            Self::Map(entries) => entries.iter().for_each(|(key, value)| {
                note(key.len());
                value.measure(note);
            }),
        }
    }

    fn put_json(&self, out: &mut String, string_bytes_max: usize) {
        match self {
            Self::Empty => out.push_str("null"),
            Self::Double(double) if double.is_finite() => out.push_str(&double_text(*double)),
            Self::Bool(_) | Self::Int(_) => out.push_str(&self.to_text(string_bytes_max)),
            Self::Text(_) | Self::Double(_) | Self::Bytes(_) => {
                put_json_string(out, &cut_plain(&self.to_text(string_bytes_max), string_bytes_max));
            }
            Self::List(values) => {
                for (at, value) in values.iter().enumerate() {
                    out.push(if at == 0 { '[' } else { ',' });
                    value.put_json(out, string_bytes_max);
                }
                out.push_str(if values.is_empty() { "[]" } else { "]" });
            }
            Self::Map(entries) => {
                for (at, (key, value)) in entries.iter().enumerate() {
                    out.push(if at == 0 { '{' } else { ',' });
                    put_json_string(out, &cut_plain(key, string_bytes_max));
                    out.push(':');
                    value.put_json(out, string_bytes_max);
                }
                out.push_str(if entries.is_empty() { "{}" } else { "}" });
            }
        }
    }

    /// Adds the value to `metadata` as `name`. A map adds each entry as `name_key`, and an empty value adds nothing.
    pub(super) fn put_metadata(&self, name: &str, metadata: &mut Metadata, bytes_max: usize) {
        match self {
            Self::Empty => {}
            Self::Map(entries) if name.len() < PATH_BYTES_MAX => {
                for (key, value) in entries {
                    value.put_metadata(&format!("{name}_{key}"), metadata, bytes_max);
                }
            }
            _ => metadata.put(name, &self.to_text(bytes_max)),
        }
    }
}

/// Returns the shortest text that parses as the same number. NaN and infinity are written as in protobuf's JSON
/// mapping.
fn double_text(double: f64) -> String {
    let mut out = String::new();
    if double.is_nan() {
        out.push_str("NaN");
    } else if double.is_infinite() {
        out.push_str(if double > 0.0 { "Infinity" } else { "-Infinity" });
    } else {
        write!(out, "{double:?}").expect("writing to a string cannot fail");
    }
    out
}

/// Returns `id` in hexadecimal, or an empty string if it is invalid: empty, all zero (OpenTelemetry, `logs.proto`,
/// `trace_id`) or too long.
pub(super) fn hex_id(id: &[u8]) -> Cow<'static, str> {
    if id.len() > ID_BYTES_MAX || id.iter().all(|byte| *byte == 0) {
        return Cow::Borrowed("");
    }
    Cow::Owned(HEXLOWER.encode(id))
}

/// The length of a trace id. Span ids have 8 bytes.
pub(super) const ID_BYTES_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use logmesh_base::record::metadata_pairs;

    use super::*;
    use crate::Limits;

    fn sample() -> Value<'static> {
        let text = |text: &'static str| Value::Text(text.into());
        Value::Map(vec![
            ("a".into(), Value::List(vec![Value::Int(-1), Value::Double(1.5), Value::Bool(true), Value::Empty])),
            ("b.c".into(), Value::Map(vec![("d".into(), text("x\"y")), ("e".into(), Value::Bytes(b"\x00\xff"))])),
            ("f".into(), Value::Double(f64::NAN)),
            ("g".into(), Value::List(Vec::new())),
        ])
    }

    #[test]
    fn values_are_converted_to_json() {
        let wanted = r#"{"a":[-1,1.5,true,null],"b.c":{"d":"x\"y","e":"AP8="},"f":"NaN","g":[]}"#;
        assert_eq!(sample().to_text(1000), wanted);
        assert!(serde_json::from_str::<serde_json::Value>(wanted).is_ok());
        assert_eq!(Value::Double(1e300).to_text(10), "1e300");
        assert_eq!(Value::Double(f64::NEG_INFINITY).to_text(10), "-Infinity");
    }

    #[test]
    fn json_far_beyond_the_limit_stays_valid_and_too_long() {
        let long = Value::List((0..9).map(|_| Value::Text(format!("{}end", "x".repeat(99_999)).into())).collect());
        let text = long.to_text(1000);
        let strings: Vec<String> = serde_json::from_str(&text).unwrap();
        assert!((1001..2100).contains(&text.len()) && strings[8].ends_with("end"), "{text}");
    }

    #[test]
    fn maps_are_flattened_into_metadata() {
        let mut metadata = Metadata::new(&Limits::default());
        sample().put_metadata("m", &mut metadata, 1000);
        let wanted =
            [("m_a", "[-1,1.5,true,null]"), ("m_b_c_d", "x\"y"), ("m_b_c_e", "AP8="), ("m_f", "NaN"), ("m_g", "[]")];
        assert_eq!(metadata_pairs(metadata.bytes()), wanted);
    }

    #[test]
    fn invalid_ids_are_omitted() {
        assert_eq!(hex_id(&[0x0a, 0xff]), "0aff");
        assert_eq!(hex_id(&[]), "");
        assert_eq!(hex_id(&[0; 16]), "");
        assert_eq!(hex_id(&[1; 17]), "");
    }
}
