//! Replaces the objects that have erased records, so that a new backup shares none of these with the earlier ones.

use logmesh_client::Failure;
use logmesh_protocol::deletion::{Deletion, DeletionTable};
use logmesh_protocol::query::overlaps;
use logmesh_query::Masks;
use parking_lot::Mutex;

use super::manifest::Entry;
use super::site::{Contents, Fault, Site};
use super::work::in_parallel;

/// Applies the erasures in `table` to `objects`, except those in `applied`. Removes the objects that cannot be read, and
/// returns their faults.
pub(super) fn erase(
    (site, contents): (&Site, &Contents),
    objects: &mut Vec<Entry>,
    table: &DeletionTable,
    applied: &DeletionTable,
) -> Result<Vec<Fault>, Failure> {
    let due = table.entries().filter(|(id, row)| row.is_erasure() && applied.row(*id).is_none());
    let (ids, rows): (Vec<_>, Vec<&Deletion>) = due.unzip();
    let is_reached = |entry: &mut Entry| rows.iter().any(|row| overlaps(entry.name.window, &row.reach()));
    let reached = Vec::from_iter(objects.extract_if(.., is_reached));
    if reached.is_empty() {
        return Ok(Vec::new());
    }
    let later = |why| Failure::NotDone(format!("{why}; use the logmesh of the release that the nodes run"));
    let eraser = Masks::new(table).eraser(&ids).map_err(later)?;
    let (objects, faults) = (Mutex::new(objects), Mutex::new(Vec::new()));
    in_parallel(&reached, |entry| {
        let erased = site
            .object(contents, &entry.name)?
            .and_then(|object| eraser.erase_object(None, &object).map_err(|error| Fault::new(entry.name, error)));
        match erased {
            Ok(None) => objects.lock().push(entry.clone()),
            Ok(Some(object)) => {
                site.put(&object.name().to_string(), object.bytes().clone())?;
                objects.lock().push(Entry::new(*object.name(), object.bytes().len() as u64, object.footer()));
            }
            Err(fault) => {
                site.mark(&fault.name);
                faults.lock().push(fault);
            }
        }
        Ok::<_, Failure>(())
    })?;
    Ok(faults.into_inner())
}
