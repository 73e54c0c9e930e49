//! Lists the names or values of labels from the summaries in window indexes. Never reads single streams.

use std::collections::BTreeSet;

use logmesh_base::segment::SegmentId;
use logmesh_base::selection::Known;

use crate::db::View;
use crate::period::Period;
use crate::scan::hidden::{Hiding, Unerased};
use crate::scan::list::{StreamRequest, beyond_indexes};
use crate::sort_rows::label_of;
use crate::ticks::{ALL_TICKS, Ticks};
use crate::window_index::WindowIndex;

/// Which texts to list.
#[derive(Clone, Copy)]
pub struct TextRequest<'a> {
    /// The tenant and the time.
    pub streams: StreamRequest<'a>,
    /// The label whose values are wanted. `None` asks for the names of all labels.
    pub name: Option<&'a str>,
    /// Returns whether all streams of a set are wanted or none, or `None` if too little is known of their labels.
    pub decide: &'a Decide<'a>,
    /// The deletions of the tenant. An index lists nothing until those of the requested windows are erased.
    pub hiding: Option<&'a dyn Hiding>,
}

type Decide<'a> = dyn for<'k> Fn(&dyn Fn(&str) -> Known<'k>) -> Option<bool> + 'a;

/// Passes the texts that indexes have to `sink`, and returns the other segments. An index also lists the segments of the same
/// windows that other nodes read, unless their class may have expired.
pub(crate) fn label_texts(
    view: &View<'_>,
    request: TextRequest<'_>,
    segments: &[SegmentId],
    sink: &mut dyn FnMut(&str),
) -> Vec<SegmentId> {
    let unerased = Unerased::default();
    beyond_indexes(view, request.streams, segments, |index, same| {
        let classes = BTreeSet::from_iter(same.iter().map(|segment| (segment.window, segment.class())));
        let is_listed = |segment: &&SegmentId| same.binary_search_by_key(&segment.window, |it| it.window).is_ok();
        let listed = Vec::from_iter(index.cover.segments.iter().filter(is_listed));
        listed.iter().all(|segment| classes.contains(&(segment.window, segment.class()))).then_some(())?;
        let hours = classes.iter().fold(0, |all, (window, _)| all | index.period.ticks(Period::hour(*window).times()));
        let within = hours & index.within(&request.streams.range);
        let is_pending =
            |all| listed.iter().any(|it| unerased.covers(view, all, it, (it.window.start(), it.window.end())));
        match (request.decide)(&|name| index.own.known(name)) {
            Some(false) => Some(()),
            _ if request.hiding.is_some_and(is_pending) => None,
            Some(true) => of_all(index, request, within, sink),
            None => {
                let is_required = |name: &str| request.streams.required.iter().any(|label| label.name == name);
                index.with_rollups(
                    |name| is_required(name) || request.name == Some(name),
                    |it| of_rollups(it, request, within, sink),
                )?
            }
        }
    })
}

fn of_all(index: &WindowIndex<'_>, request: TextRequest<'_>, within: Ticks, sink: &mut dyn FnMut(&str)) -> Option<()> {
    if let (None, ALL_TICKS, Some(labels)) = (request.name, within, &index.own.labels) {
        labels.iter().for_each(|label| sink(&label.name));
        return Some(());
    }
    let mut names = index.names()?;
    let texts = match request.name.map(|name| names.remove(name)) {
        None => names.into_iter().map(|(name, (active, _))| (name, active)).collect(),
        Some(Some((_, values))) => values?,
        Some(None) => return Some(()),
    };
    texts.iter().filter(|(_, active)| *active & within != 0).for_each(|(text, _)| sink(text));
    Some(())
}

fn of_rollups(
    index: &WindowIndex<'_>,
    request: TextRequest<'_>,
    within: Ticks,
    sink: &mut dyn FnMut(&str),
) -> Option<()> {
    let labels = index.own.labels.as_ref()?;
    index.streams(&index.candidates(request.streams.required)?, |_, rollup| {
        let known = |name: &str| match index.own.label(name) {
            Some(label) if label.is_omitted => index.own.known(name),
            Some(_) | None => {
                str::from_utf8(label_of(rollup.labels, name).unwrap_or_default()).map_or(Known::Nothing, Known::Value)
            }
        };
        if rollup.active & within == 0 || !(request.decide)(&known)? {
            return Some(());
        }
        for label in labels.iter().filter(|label| request.name.is_none_or(|name| name == label.name)) {
            match (known(&label.name), request.name) {
                (Known::Value(""), _) => {}
                (Known::Value(value), Some(_)) => sink(value),
                (Known::Value(_) | Known::Present, None) => sink(&label.name),
                (Known::Present | Known::Nothing, _) => return None,
            }
        }
        Some(())
    })
}
