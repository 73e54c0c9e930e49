//! Adds the columns of a table of lines to the index. This is cheaper than adding the lines, because keys and values repeat.

use logmesh_base::condition::FieldSource;
use logmesh_base::reading::{has_plain_pairs, has_signs, is_plain_value};
use logmesh_base::rows::Syntax;

use super::{Form, walk};
use crate::bytes::Values;
use crate::index::{FieldValues, IndexBuilder};

/// Adds a field. `leads` are those of the objects around it, from the outermost one, and then its own.
pub(super) fn add_field(index: &mut IndexBuilder, syntax: Syntax, leads: &[&[u8]], form: Form, values: Values<'_>) {
    let source = match syntax {
        Syntax::Json => FieldSource::Json,
        Syntax::Logfmt => FieldSource::Logfmt,
        Syntax::Metadata => return,
    };
    let mut path = Vec::from_iter(leads.iter().map(|lead| walk::key(syntax, lead)));
    let mut all = FieldValues::NONE;
    leads.iter().for_each(|lead| index.add_part(lead));
    let has_values = syntax == Syntax::Logfmt && form != Form::Key;
    let mut is_unusual = index.has_unusual_pairs || (has_values && path.iter().any(|key| has_signs(key)));
    index.add_column(values, |value| {
        add_value(&mut all, form, value);
        if has_values && form != Form::Quoted && !is_unusual {
            is_unusual = if form == Form::Rest { !has_plain_pairs(value) } else { !is_plain_value(value) };
        }
    });
    index.has_unusual_pairs = is_unusual;
    // Logfmt finds pairs within the strings of JSON.
    let has_pair = |text: &[u8]| text.iter().skip_while(|byte| **byte > b' ').any(|byte| *byte == b'=');
    let has_pairs = || memchr::memchr(b'=', values.buffer).is_some() && values.iter().any(has_pair);
    if syntax == Syntax::Json && (leads.iter().copied().any(has_pair) || has_pairs()) {
        index.fields.add_unknown(FieldSource::Logfmt);
    }
    if form != Form::Rest {
        return index.fields.add(source, &path, all);
    }
    path.pop();
    for value in values.iter() {
        if index.fields.is_unknown(source) || add_members(index, (syntax, source), &path, value).is_none() {
            return index.fields.add_unknown(source);
        }
    }
}

/// Adds the fields in a value of [`Form::Rest`].
fn add_members(
    index: &mut IndexBuilder,
    (syntax, source): (Syntax, FieldSource),
    parent: &[&[u8]],
    value: &[u8],
) -> Option<()> {
    let (mut text, mut members) = (value.to_vec(), Vec::new());
    walk::rest(syntax, &mut text, &mut members)?;
    let mut path = parent.to_vec();
    for member in members {
        path.truncate(parent.len() + usize::from(member.depth));
        path.push(walk::key(syntax, member.lead(&text)));
        let (mut values, end) = (FieldValues::NONE, member.end as usize - member.form.end().len());
        add_value(&mut values, member.form, text.get(member.value as usize..end)?);
        index.fields.add(source, &path, values);
    }
    Some(())
}

/// Adds a value, unless all parsers skip it.
#[inline]
fn add_value(values: &mut FieldValues, form: Form, value: &[u8]) {
    match form {
        Form::Literal if value == b"null" => {}
        Form::Quoted | Form::Number | Form::Literal | Form::Word | Form::Malformed | Form::Prefixed => {
            values.add(value)
        }
        Form::Nested | Form::Key | Form::Rest | Form::Object => {}
    }
}
