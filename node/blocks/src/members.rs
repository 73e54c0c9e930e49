//! Splits a set of rows by their shapes.

use crate::load::Places;
use crate::rows::RowSet;

/// The selected rows of a shape.
pub(crate) struct Members {
    /// Their indexes within the shape.
    pub(crate) rows: RowSet,
    /// Their indexes among all selected rows. `None` if the shape has all selected rows.
    pub(crate) places: Option<Vec<u32>>,
    /// The number of all selected rows, if `places` is known.
    total: usize,
}

/// Returns the selected rows of each shape. `places` has the place of each row, and may be `None` if there is only one
/// shape.
pub(crate) fn members(places: Option<&Places>, shape_count: usize, rows: &RowSet) -> Vec<Members> {
    let Some(places) = places else { return vec![Members { rows: rows.clone(), places: None, total: 0 }] };
    let mut members = vec![(Vec::new(), Vec::new()); shape_count];
    for (place, row) in (0..).zip(rows.iter(places.shape.len())) {
        let (rows, places_of) = &mut members[places.shape[row] as usize];
        rows.push(places.row[row]);
        places_of.push(place);
    }
    let (members, total) = (members.into_iter(), rows.len(places.shape.len()));
    members.map(|(rows, places)| Members { rows: RowSet::Some(rows), places: Some(places), total }).collect()
}

impl Members {
    /// Returns the number of members before a place among all selected rows.
    pub(crate) fn count_before(&self, place: usize) -> usize {
        self.places.as_ref().map_or(place, |places| places.partition_point(|other| (*other as usize) < place))
    }

    /// Copies one value for each member to its place among all selected rows. If `all` is empty, the other rows get the
    /// value `missing`.
    pub(crate) fn assign<T: Copy>(&self, values: Vec<T>, all: &mut Vec<T>, missing: T) {
        let Some(places) = &self.places else { return *all = values };
        all.resize(self.total, missing);
        places.iter().zip(values).for_each(|(place, value)| all[*place as usize] = value);
    }
}
