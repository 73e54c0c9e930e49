//! Reads the members whose paths are too rare to have fields.

use logmesh_base::varint::take_bytes;

use super::{Field, Form, Table, walk};
use crate::error::BlockError;
use crate::frames::Frames;
use crate::rows::RowSet;

/// Receives a row, and the path, the form and the text of one of its values.
pub(crate) type VisitValue<'a> = dyn FnMut(usize, &[&[u8]], Form, &[u8]) + 'a;

impl Table {
    /// Passes the values that a field of [`Form::Rest`] has in the selected rows to `visit`.
    pub(crate) fn visit_rest(
        &self,
        frames: &Frames<'_>,
        field: &Field,
        rows: &RowSet,
        visit: &mut VisitValue<'_>,
    ) -> Result<(), BlockError> {
        let (mut outer, mut text, mut members) = (Vec::new(), Vec::new(), Vec::new());
        self.path_of(field.parent, &mut outer);
        self.visit(frames, &field.cells, rows, &mut |row, value| {
            value.clone_into(&mut text);
            walk::rest(self.syntax, &mut text, &mut members).ok_or(BlockError::Damaged)?;
            let mut path = outer.clone();
            for member in &members {
                path.truncate(outer.len() + usize::from(member.depth));
                path.push(walk::key(self.syntax, member.lead(&text)));
                let mut value = &text[member.value as usize..member.end as usize - member.form.end().len()];
                if member.form == Form::Prefixed {
                    value = take_bytes(&mut value)?;
                }
                if member.form != Form::Object {
                    visit(row, &path, member.form, value);
                }
            }
            Ok(())
        })
    }
}
