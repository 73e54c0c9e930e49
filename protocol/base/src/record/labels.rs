//! The labels of a stream.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::ChunkError;
use crate::varint::{put_bytes, take_bytes, take_str};

/// A sorted set of names with values: the labels of a stream.
///
/// All text is in one allocation, because a query can keep the labels of 100,000 streams in memory.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Labels {
    /// Names and values, alternating, without separators.
    text: String,
    /// The length of each name and value.
    lengths: Vec<(u32, u32)>,
}

impl Labels {
    /// Returns the labels with these pairs. If a name occurs twice, only the last pair is used. Labels with an empty
    /// value are left out, because an empty label equals a missing one.
    pub fn new(pairs: impl IntoIterator<Item = (String, String)>) -> Self {
        let sorted: BTreeMap<String, String> = pairs.into_iter().collect();
        let mut labels = Self::default();
        sorted.iter().filter(|(_, value)| !value.is_empty()).for_each(|(name, value)| labels.push(name, value));
        labels
    }

    /// Returns the value of the label `name`, if it exists.
    pub fn value(&self, name: &str) -> Option<&str> {
        let mut start = 0;
        for (name_len, value_len) in &self.lengths {
            let (middle, end) = (start + *name_len as usize, start + *name_len as usize + *value_len as usize);
            if self.text.as_bytes()[start..middle] == *name.as_bytes() {
                return Some(&self.text[middle..end]);
            }
            start = end;
        }
        None
    }

    /// Returns the pairs in order of their names.
    #[inline]
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&str, &str)> {
        let mut rest = self.text.as_str();
        self.lengths.iter().map(move |(name_len, value_len)| {
            let pair;
            (pair, rest) = rest.split_at(*name_len as usize + *value_len as usize);
            pair.split_at(*name_len as usize)
        })
    }

    /// Returns the number of labels.
    pub fn len(&self) -> usize {
        self.lengths.len()
    }

    /// Tells whether there are no labels.
    pub fn is_empty(&self) -> bool {
        self.lengths.is_empty()
    }

    /// Returns the approximate memory that the labels use, in bytes.
    pub fn size_bytes(&self) -> usize {
        size_of::<Self>() + self.text.capacity() + self.lengths.capacity() * size_of::<(u32, u32)>()
    }

    /// Returns the canonical bytes: length-prefixed names and values, in order of the names.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.text.len() + 2 * self.len());
        for (name, value) in self.iter() {
            put_bytes(&mut out, name.as_bytes());
            put_bytes(&mut out, value.as_bytes());
        }
        out
    }

    /// Tells whether `input` equals [`Labels::to_bytes`].
    pub fn has_bytes(&self, mut input: &[u8]) -> bool {
        let mut is_next = |text: &str| take_bytes(&mut input) == Ok(text.as_bytes());
        self.iter().all(|(name, value)| is_next(name) && is_next(value)) && input.is_empty()
    }

    /// Decodes canonical bytes. Unsorted, duplicate and empty labels are errors.
    pub fn from_bytes(mut input: &[u8]) -> Result<Self, ChunkError> {
        let mut labels = Self { text: String::with_capacity(input.len()), lengths: Vec::new() };
        let mut previous = None;
        while !input.is_empty() {
            let (name, value) = (take_str(&mut input)?, take_str(&mut input)?);
            if value.is_empty() || previous.replace(name) >= Some(name) {
                return Err(ChunkError::LabelsUnsorted);
            }
            labels.push(name, value);
        }
        Ok(labels)
    }

    fn push(&mut self, name: &str, value: &str) {
        let length = |text: &str| u32::try_from(text.len()).expect("labels come from messages of limited size");
        self.text.extend([name, value]);
        self.lengths.push((length(name), length(value)));
    }
}

impl Ord for Labels {
    fn cmp(&self, other: &Self) -> Ordering {
        self.iter().cmp(other.iter())
    }
}

impl PartialOrd for Labels {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Serialize for Labels {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter())
    }
}

impl<'de> Deserialize<'de> for Labels {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Vec::<(String, String)>::deserialize(deserializer).map(Self::new)
    }
}

impl fmt::Display for Labels {
    /// Prints a LogQL selector: `{app="web", zone="a"}`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("{")?;
        for (at, (name, value)) in self.iter().enumerate() {
            let comma = if at == 0 { "" } else { ", " };
            write!(f, "{comma}{name}={value:?}")?;
        }
        f.write_str("}")
    }
}

impl fmt::Debug for Labels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::btree_map;
    use proptest::prelude::{prop_assert_eq, proptest};

    use super::*;
    use crate::codec;

    proptest! {
        #[test]
        fn labels_behave_like_a_list_of_pairs(
            one in btree_map("[aé]{1,2}", "[aé]{1,2}", 0..3), other in btree_map("[aé]{1,2}", "[aé]{1,2}", 0..3),
        ) {
            let (labels, others) = (Labels::new(one.clone()), Labels::new(other.clone()));
            prop_assert_eq!(labels.cmp(&others), one.cmp(&other));
            prop_assert_eq!(labels == others, one == other);
            prop_assert_eq!(labels.has_bytes(&others.to_bytes()), one == other);
            prop_assert_eq!(labels.value("é"), one.get("é").map(String::as_str));
            prop_assert_eq!(codec::encode(1, &labels), codec::encode(1, &Vec::from_iter(one)));
        }
    }
}
