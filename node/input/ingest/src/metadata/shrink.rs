//! Reduces the fields of a record to the limits of metadata, and loses as little as possible.

use super::Field;
use crate::cut::{common_length, cut};

/// Joins surplus fields into one, and then cuts the longest values to a common length.
pub(super) fn shrink(fields: &mut Vec<Field<'_>>, entries_max: usize, bytes_max: usize) {
    join_surplus(fields, entries_max, bytes_max);
    let names_bytes: usize = fields.iter().map(|field| field.name.len()).sum();
    let value_bytes_max =
        common_length(fields.iter().map(|field| field.value.len()).collect(), bytes_max - names_bytes);
    for field in fields.iter_mut().filter(|field| field.value.len() > value_bytes_max) {
        field.value = cut(&field.value, value_bytes_max).into_owned().into();
    }
}

/// Keeps the first fields whose names take at most half of the bytes. The others become the lines `name=value` of one
/// field.
fn join_surplus(fields: &mut Vec<Field<'_>>, entries_max: usize, bytes_max: usize) {
    let kept_max = if fields.len() <= entries_max { entries_max } else { entries_max.saturating_sub(1) };
    let (mut kept, mut names_bytes, mut surplus) = (0, 0, Vec::new());
    fields.retain(|Field { name, value, .. }| {
        if name == SURPLUS {
            surplus.push(value.to_string());
        } else if kept == kept_max || names_bytes + name.len() > bytes_max / 2 {
            surplus.push(format!("{name}={value}"));
        } else {
            (kept, names_bytes) = (kept + 1, names_bytes + name.len());
            return true;
        }
        false
    });
    if !surplus.is_empty() && kept < entries_max && names_bytes + SURPLUS.len() <= bytes_max {
        fields.push(Field { name: SURPLUS.into(), sent_as: SURPLUS, is_own: true, value: surplus.join("\n").into() });
    }
}

/// The entry with the fields that have no entry of their own.
const SURPLUS: &str = "surplus_fields";
