//! Compares the counts of Loki, of the import and of the mesh.

use logmesh_client::output::human_count;

use super::reader::{Span, show_time};
use super::state::Tally;

/// The entries that both sides count in a day.
pub(super) struct Day {
    pub(super) span: Span,
    pub(super) loki: u64,
    pub(super) mesh: u64,
}

/// The result, for the user.
pub struct Report {
    /// The sentences to print.
    pub lines: Vec<String>,
    /// Whether the mesh has all entries, except those that its rules drop.
    pub is_complete: bool,
}

pub(super) fn report(tally: &Tally, days: &[Day]) -> Report {
    let (loki, mesh): (u64, u64) = (days.iter().map(|day| day.loki).sum(), days.iter().map(|day| day.mesh).sum());
    let (lost, short): (u64, Vec<&Day>) =
        (tally.rejected + tally.dropped, days.iter().filter(|day| day.mesh < day.loki).collect());
    let (read, missing): (u64, u64) = (tally.stored + lost, short.iter().map(|day| day.loki - day.mesh).sum());
    let is_short = missing > lost || read < loki || mesh < tally.stored.min(loki);
    let verdict = if missing == 0 && mesh == loki && !is_short { ": the counts agree" } else { "" };
    let mut lines = vec![format!("Loki counts {}, and the mesh {}{verdict}.", human_count(loki), human_count(mesh))];
    for (count, what) in [
        (tally.rejected, "entries were rejected by the mesh"),
        (tally.dropped, "entries were dropped by rules"),
        (tally.adapted, "entries were cut or changed to fit a limit"),
        (mesh.saturating_sub(loki.max(tally.stored)), "entries of the mesh in this range come from elsewhere"),
        (loki.saturating_sub(read), "entries that Loki counts were not among those that it returned"),
        (read.saturating_sub(loki), "entries that Loki returned are not among those that it counts"),
    ] {
        lines.extend((count > 0).then(|| format!("{} {what}.", human_count(count))));
    }
    if is_short {
        lines.push(
            "Entries are missing. Loki may have received them late, or the mesh may have deleted them. Copy again:"
                .into(),
        );
        lines.extend(short.iter().take(DAYS_SHOWN_MAX).map(|Day { span, loki, mesh }| {
            format!("  --from {} --to {}   (Loki {loki}, mesh {mesh})", show_time(span.start), show_time(span.end))
        }));
        lines.extend(
            (short.len() > DAYS_SHOWN_MAX).then(|| format!("  and {} more days", short.len() - DAYS_SHOWN_MAX)),
        );
        lines.extend(short.is_empty().then(|| "  the whole range".into()));
    } else if read == 0 {
        lines.push("Loki has no such entries. Check the tenant, the query and the times.".into());
    }
    Report { lines, is_complete: !is_short && tally.rejected == 0 }
}

/// Maximum number of days with missing entries that are listed.
const DAYS_SHOWN_MAX: usize = 31;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_entries_of_the_mesh_hide_no_missing_ones() {
        let stored = |stored| Tally { stored, ..Tally::default() };
        for (tally, counts, is_complete, said) in [
            (stored(9), [(4, 4), (5, 5)], true, "the counts agree"),
            (stored(9), [(4, 6), (5, 5)], true, "2 entries of the mesh"),
            (stored(9), [(4, 5), (5, 4)], false, "(Loki 5, mesh 4)"),
            (stored(8), [(4, 9), (5, 9)], false, "1 entries that Loki counts"),
            (Tally { dropped: 2, ..stored(7) }, [(4, 3), (5, 4)], true, "2 entries were dropped"),
            (Tally { dropped: 2, ..stored(7) }, [(4, 2), (5, 4)], false, "Entries are missing"),
            (Tally { rejected: 2, ..stored(7) }, [(4, 3), (5, 4)], false, "2 entries were rejected"),
        ] {
            let report =
                report(&tally, &counts.map(|(loki, mesh)| Day { span: Span { start: 0, end: 1 }, loki, mesh }));
            let text = report.lines.join("\n");
            assert!(report.is_complete == is_complete && text.contains(said), "{counts:?}: {text}");
        }
    }
}
