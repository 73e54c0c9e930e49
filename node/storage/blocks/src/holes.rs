//! Describes the values of a column by their bytes and lengths. Uses only the directory, and reads no value.

use std::sync::LazyLock;

use logmesh_base::captures::Hole;

use crate::bytes::{groups, is_token};
use crate::column::{Column, Format, Kind, Numbers, Shape, Shapes, Strings};

impl Kind {
    /// Returns the properties that a hole has in every shape of this kind, after the constant text `before`.
    pub(crate) fn hole(self, before: &[u8]) -> Hole {
        if matches!(self, Self::Text | Self::Tokens) || self == Self::Quoted && !before.ends_with(b"\"") {
            return Hole { bytes: *TOKEN_BYTES, shortest: 1, longest: u32::MAX };
        }
        Hole { bytes: [!(u64::from(self == Self::Quoted) << b'"'), !0, !0, !0], ..ANY }
    }
}

impl Column {
    /// Returns the properties of the values. `known` has those that follow from the shape.
    pub(crate) fn hole(&self, known: &Hole) -> Hole {
        let own = match self {
            Self::Constant(value) => exactly(value),
            Self::Number { format, numbers, .. } => {
                concatenation(&concatenation(&exactly(&format.prefix), &format.hole(numbers)), &exactly(&format.suffix))
            }
            Self::Hexadecimal { digits, upper, .. } => {
                let letters = 0x3f << if *upper { b'A' - 64 } else { b'a' - 64 };
                Hole { bytes: [DIGIT_BITS, letters, 0, 0], shortest: *digits as u32, longest: *digits as u32 }
            }
            Self::Dictionary { values, .. } | Self::Strings(values) => values.hole(),
            Self::Split(split) => split.hole(),
            Self::Indexed { values, .. } => values.hole(known),
            Self::Table(_) => ANY,
        };
        Hole {
            bytes: std::array::from_fn(|at| own.bytes[at] & known.bytes[at]),
            shortest: own.shortest.max(known.shortest),
            longest: own.longest.min(known.longest),
        }
    }
}

impl Format {
    /// Returns the properties of these numbers without their prefix and suffix.
    pub(crate) fn hole(&self, numbers: &Numbers) -> Hole {
        let (minimum, maximum) = (numbers.minimum, numbers.maximum());
        if self.decimals == 0 && (0..=maximum).contains(&minimum) {
            let digits = |number: i64| (number.max(1).ilog10() + 1).max(self.digits.into());
            return Hole { bytes: [DIGIT_BITS, 0, 0, 0], shortest: digits(minimum), longest: digits(maximum) };
        }
        let others = u64::from(minimum < 0 || maximum < 0) << b'-' | u64::from(self.decimals > 0) << b'.';
        Hole { bytes: [DIGIT_BITS | others, 0, 0, 0], shortest: 1, longest: u32::MAX }
    }
}

impl Strings {
    fn hole(&self) -> Hole {
        Hole { bytes: bytes_of_groups(self.groups), shortest: 0, longest: self.longest as u32 }
    }
}

impl Shapes {
    fn hole(&self) -> Hole {
        let either = |one: Hole, other: Hole| Hole {
            bytes: union(&one, &other),
            shortest: one.shortest.min(other.shortest),
            longest: one.longest.max(other.longest),
        };
        self.shapes.iter().map(Shape::hole).reduce(either).unwrap_or_default()
    }
}

impl Shape {
    fn hole(&self) -> Hole {
        let mut columns = self.columns.iter();
        self.skeleton.split(|byte| *byte == 0).fold(Hole::default(), |all, constant| {
            let column = columns.next().map(|column| column.hole(&self.kind.hole(constant)));
            concatenation(&concatenation(&all, &exactly(constant)), &column.unwrap_or_default())
        })
    }
}

/// Returns the set of the bytes for which `has` is true, in the form of [`Hole::bytes`].
pub(crate) fn byte_set(has: impl Fn(u8) -> bool) -> [u64; 4] {
    let mut bytes = [0; 4];
    (0..=u8::MAX).for_each(|byte| bytes[usize::from(byte / 64)] |= u64::from(has(byte)) << (byte % 64));
    bytes
}

/// Returns the bytes that belong to these groups of characters.
fn bytes_of_groups(mut groups: u32) -> [u64; 4] {
    let (mut bytes, table) = ([0; 4], &*GROUP_BYTES);
    while groups != 0 {
        bytes.iter_mut().zip(table[groups.trailing_zeros() as usize]).for_each(|(all, word)| *all |= word);
        groups &= groups - 1;
    }
    bytes
}

fn exactly(text: &[u8]) -> Hole {
    let mut bytes = [0; 4];
    text.iter().for_each(|byte| bytes[usize::from(byte / 64)] |= 1 << (byte % 64));
    Hole { bytes, shortest: text.len() as u32, longest: text.len() as u32 }
}

fn concatenation(one: &Hole, other: &Hole) -> Hole {
    let (shortest, longest) = (one.shortest.saturating_add(other.shortest), one.longest.saturating_add(other.longest));
    Hole { bytes: union(one, other), shortest, longest }
}

fn union(one: &Hole, other: &Hole) -> [u64; 4] {
    std::array::from_fn(|at| one.bytes[at] | other.bytes[at])
}

/// The properties of any text.
pub(crate) const ANY: Hole = Hole { bytes: [!0; 4], shortest: 0, longest: u32::MAX };

const DIGIT_BITS: u64 = 0x3ff << b'0';

static TOKEN_BYTES: LazyLock<[u64; 4]> = LazyLock::new(|| byte_set(is_token));

/// The bytes of each group of characters.
static GROUP_BYTES: LazyLock<[[u64; 4]; 32]> =
    LazyLock::new(|| std::array::from_fn(|group| byte_set(|byte| groups(&[byte]) == 1 << group)));
