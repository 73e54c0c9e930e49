//! Replaces parts of a text. The parts are *places*: ascending ranges of bytes that neither overlap nor are empty.

use std::ops::Range;

/// Returns the places that cover `parts`.
pub(super) fn of(mut parts: Vec<Range<usize>>) -> Vec<Range<usize>> {
    parts.retain(|part| !part.is_empty());
    parts.sort_by_key(|part| part.start);
    parts.dedup_by(|next, kept| {
        let overlaps = next.start < kept.end;
        if overlaps {
            kept.end = kept.end.max(next.end);
        }
        overlaps
    });
    parts
}

/// Returns a text with `replacement` in each place.
pub(super) fn replace(text: &str, places: &[Range<usize>], replacement: &str) -> String {
    let (mut replaced, mut copied) = (String::new(), 0);
    for place in places {
        replaced.extend([&text[copied..place.start], replacement]);
        copied = place.end;
    }
    replaced + &text[copied..]
}

/// Returns where a part of a text is after [`replace`]. It includes the replacement of each place that it overlaps.
pub(super) fn follow(part: &Range<usize>, places: &[Range<usize>], replacement: &str) -> Range<usize> {
    let moved = |at: usize, before: &[Range<usize>]| {
        at + before.len() * replacement.len() - before.iter().map(Range::len).sum::<usize>()
    };
    let (before, from) = places.split_at(places.partition_point(|place| place.end <= part.start));
    let until = &places[..places.partition_point(|place| place.start < part.end)];
    let start = from.first().map_or(part.start, |place| place.start.min(part.start));
    let end = until.last().map_or(part.end, |place| place.end.max(part.end));
    moved(start, before)..moved(end, until)
}
