//! Reads MessagePack token by token. It borrows from the input and never allocates for a length that the input claims.

use std::fmt::Write;

use data_encoding::HEXLOWER;
use rmp::Marker;

use crate::json::put_json_string;
use crate::wire::text;

/// The unread part of the input. All methods return `None` if it ends too early.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

/// A scalar, or the header of an array or a map.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Token<'a> {
    Nil,
    Boolean(bool),
    Integer(i128),
    Float(f64),
    /// A string or binary value. Senders use both types for both purposes.
    Bytes(&'a [u8]),
    /// The type of an extension, followed by its content.
    Extension(&'a [u8]),
    Array(u64),
    Map(u64),
}

impl Token<'_> {
    /// Returns the number of values that follow this token and belong to it.
    pub(crate) fn children(self) -> u64 {
        match self {
            Self::Array(length) => length,
            Self::Map(length) => 2 * length,
            Self::Nil | Self::Boolean(_) | Self::Integer(_) | Self::Float(_) | Self::Bytes(_) | Self::Extension(_) => 0,
        }
    }
}

impl<'a> Reader<'a> {
    pub(crate) fn token(&mut self) -> Option<Token<'a>> {
        Some(match Marker::from_u8(self.take(1)?[0]) {
            Marker::Null | Marker::Reserved => Token::Nil,
            Marker::True => Token::Boolean(true),
            Marker::False => Token::Boolean(false),
            Marker::FixPos(number) => Token::Integer(number.into()),
            Marker::FixNeg(number) => Token::Integer(number.into()),
            Marker::U8 => Token::Integer(self.number(1)?.into()),
            Marker::U16 => Token::Integer(self.number(2)?.into()),
            Marker::U32 => Token::Integer(self.number(4)?.into()),
            Marker::U64 => Token::Integer(self.number(8)?.into()),
            Marker::I8 => Token::Integer((self.number(1)? as i8).into()),
            Marker::I16 => Token::Integer((self.number(2)? as i16).into()),
            Marker::I32 => Token::Integer((self.number(4)? as i32).into()),
            Marker::I64 => Token::Integer((self.number(8)? as i64).into()),
            Marker::F32 => Token::Float(f32::from_bits(self.number(4)? as u32).into()),
            Marker::F64 => Token::Float(f64::from_bits(self.number(8)?)),
            Marker::FixStr(length) => Token::Bytes(self.take(length.into())?),
            Marker::Str8 | Marker::Bin8 => Token::Bytes(self.counted(1, 0)?),
            Marker::Str16 | Marker::Bin16 => Token::Bytes(self.counted(2, 0)?),
            Marker::Str32 | Marker::Bin32 => Token::Bytes(self.counted(4, 0)?),
            Marker::FixExt1 => Token::Extension(self.take(2)?),
            Marker::FixExt2 => Token::Extension(self.take(3)?),
            Marker::FixExt4 => Token::Extension(self.take(5)?),
            Marker::FixExt8 => Token::Extension(self.take(9)?),
            Marker::FixExt16 => Token::Extension(self.take(17)?),
            Marker::Ext8 => Token::Extension(self.counted(1, 1)?),
            Marker::Ext16 => Token::Extension(self.counted(2, 1)?),
            Marker::Ext32 => Token::Extension(self.counted(4, 1)?),
            Marker::FixArray(length) => Token::Array(length.into()),
            Marker::Array16 => Token::Array(self.number(2)?),
            Marker::Array32 => Token::Array(self.number(4)?),
            Marker::FixMap(length) => Token::Map(length.into()),
            Marker::Map16 => Token::Map(self.number(2)?),
            Marker::Map32 => Token::Map(self.number(4)?),
        })
    }

    /// Consumes only the length of a string or binary value, if one is next.
    pub(crate) fn bytes_length(&mut self) -> Option<u64> {
        let mut rest = *self;
        let length = match Marker::from_u8(rest.take(1)?[0]) {
            Marker::FixStr(length) => length.into(),
            Marker::Str8 | Marker::Bin8 => rest.number(1)?,
            Marker::Str16 | Marker::Bin16 => rest.number(2)?,
            Marker::Str32 | Marker::Bin32 => rest.number(4)?,
            _ => return None,
        };
        *self = rest;
        Some(length)
    }

    /// Returns the next token without consuming it.
    pub(crate) fn peek(mut self) -> Option<Token<'a>> {
        self.token()
    }

    /// Consumes `count` values of any depth without recursion, and returns a reader for them.
    pub(crate) fn values(&mut self, mut count: u64) -> Option<Self> {
        let start = self.0;
        while count > 0 {
            count = (count - 1).saturating_add(self.token()?.children());
        }
        Some(Self(&start[..start.len() - self.0.len()]))
    }

    /// Consumes a value and appends it as JSON. Values that JSON cannot express, and those more than `depth_max`
    /// levels deep, become strings with their bytes in hexadecimal.
    pub(crate) fn put_json(&mut self, out: &mut String, depth_max: usize) -> Option<()> {
        let start = *self;
        match self.token()? {
            Token::Nil => out.push_str("null"),
            Token::Boolean(value) => write!(out, "{value}").ok()?,
            Token::Integer(value) => write!(out, "{value}").ok()?,
            Token::Float(value) if value.is_finite() => write!(out, "{value:?}").ok()?,
            Token::Float(value) => write!(out, "\"{value}\"").ok()?,
            Token::Bytes(bytes) => put_json_string(out, &text(bytes)),
            Token::Array(length) if depth_max > 0 => {
                put_list(out, ['[', ']'], length, |out| self.put_json(out, depth_max - 1))?;
            }
            Token::Map(length) if depth_max > 0 => {
                put_list(out, ['{', '}'], length, |out| self.put_member(out, depth_max - 1))?;
            }
            Token::Array(_) | Token::Map(_) | Token::Extension(_) => {
                *self = start;
                put_json_string(out, &HEXLOWER.encode(self.values(1)?.0));
            }
        }
        Some(())
    }

    fn put_member(&mut self, out: &mut String, depth_max: usize) -> Option<()> {
        let key_at = out.len();
        self.put_json(out, 0)?;
        if !out.ends_with('"') {
            out.insert(key_at, '"');
            out.push('"');
        }
        out.push(':');
        self.put_json(out, depth_max)
    }

    /// Consumes a length of `length_bytes`, and then that many bytes plus `extra_bytes`.
    fn counted(&mut self, length_bytes: u64, extra_bytes: u64) -> Option<&'a [u8]> {
        let length = self.number(length_bytes)?;
        self.take(length + extra_bytes)
    }

    /// Consumes a big-endian number without a marker.
    pub(crate) fn number(&mut self, bytes: u64) -> Option<u64> {
        Some(self.take(bytes)?.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    fn take(&mut self, bytes: u64) -> Option<&'a [u8]> {
        self.0.split_off(..usize::try_from(bytes).ok()?)
    }
}

fn put_list(
    out: &mut String,
    [open, close]: [char; 2],
    length: u64,
    mut put: impl FnMut(&mut String) -> Option<()>,
) -> Option<()> {
    out.push(open);
    for at in 0..length {
        if at > 0 {
            out.push(',');
        }
        put(out)?;
    }
    out.push(close);
    Some(())
}
