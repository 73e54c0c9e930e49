//! Puts a report into words: its verdict, the problems of the data, and what to do about them.

use super::{Counts, Doubt, Estimate, Finding, Note, Report, UNITS_MIN, Variant, Verdict, first_open, named_control};
use crate::design::{Design, Measure};
use crate::events::Defect;
use crate::units::VALUE_MAX;

/// Returns the summary and the notes of a report that lacks only these.
pub(super) fn explain(
    design: &Design,
    counts: &Counts,
    doubts: &[Option<Doubt<'_>>],
    report: &Report,
) -> (String, Vec<Note>) {
    let mut notes = Vec::from_iter(counts.defects.iter().filter_map(|(key, count)| defect(design, *key, *count)));
    if report.mixed_units > 0 {
        let units = counted(report.mixed_units, "unit");
        let text = format!("left out {units} in several variants; assign variants by a hash of the unit");
        notes.push(note("mixed_units", report.mixed_units, text));
    }
    let control = report.control.as_deref().unwrap_or_default();
    if report.variants.len() > 1 && named_control(design, counts).is_none() {
        notes.push(note("guessed_control", 0, format!("took {control:?} as the control; --control names another")));
    }
    for (at, doubt) in doubts.iter().enumerate().filter(|_| !counts.variants.is_empty()) {
        notes.extend(unjoined(design, counts, at));
        notes.extend(doubt.and_then(|doubt| absence(design, counts, at, doubt)));
    }
    notes.extend(report.variants.iter().filter(|_| report.variants.len() > 1).filter_map(too_few));
    if matches!(&report.groups[..], [only] if only.name.is_empty()) {
        let text = "no exposure has the field in --by, so there are no groups; check its name".to_owned();
        notes.push(note("no_groups", report.units, text));
    }
    for group in &report.groups {
        for (variant, at) in group.variants.iter().filter_map(|variant| Some((variant, first_worse(variant)?))) {
            let (name, what, group) = (&variant.name, source_name(at + 1), &group.name);
            let text = format!("{name:?} is worse in the {what} for the group {group:?}; examine it before a rollout");
            notes.push(note("worse_group", variant.units, text));
        }
    }
    let summary = match obstacle(design, counts, doubts, report) {
        Some((reason, note)) => {
            notes.push(note);
            format!("No verdict: {reason}.")
        }
        None => summary(report, doubts),
    };
    (summary, notes)
}

fn summary(report: &Report, doubts: &[Option<Doubt<'_>>]) -> String {
    let mut sentences = Vec::new();
    for variant in &report.variants[1..] {
        sentences.push(sentence(report, doubts, variant));
        let is_told = variant.verdict == Some(Verdict::Fail) || variant.verdict_with_mixed_units.is_some();
        let trusted = (0..variant.outcomes.len()).filter(|at| !is_told && doubts[*at].is_none());
        sentences.extend(trusted.filter_map(|at| risk(report, variant, at)));
    }
    let is_waiting = |variant: &Variant| {
        let is_open = variant.verdict == Some(Verdict::NotEnoughData) && variant.verdict_with_mixed_units.is_none();
        is_open && first_open(&report.outcomes, doubts, variant).is_some_and(|at| doubts[at].is_none())
    };
    if report.is_final {
        sentences.push("This final test is valid once, at an end that did not depend on the results.".to_owned());
    } else if report.variants.iter().any(is_waiting) {
        sentences.push("If the experiment has reached its planned end, --final decides by the usual test.".to_owned());
    }
    sentences.join(" ")
}

fn sentence(report: &Report, doubts: &[Option<Doubt<'_>>], variant: &Variant) -> String {
    let (name, control) = (&variant.name, &report.variants[0].name);
    let is_small = |variant| too_few(variant).is_some();
    match variant.verdict.unwrap_or_default() {
        Verdict::Pass if variant.outcomes[0].finding() == Finding::Better => {
            format!("{name} is better than {control}.")
        }
        Verdict::Pass => format!("{name} is within the tolerance of {control}."),
        Verdict::Fail => {
            format!("{name} is worse than {control} in the {}.", source_name(first_worse(variant).unwrap_or(0) + 1))
        }
        Verdict::NotEnoughData if is_small(variant) || is_small(&report.variants[0]) => {
            format!("No verdict on {name}: too few units.")
        }
        Verdict::NotEnoughData if variant.verdict_with_mixed_units.is_some() => {
            let units = counted(report.mixed_units, "unit");
            format!("No verdict on {name}: counting the {units} in several variants in their first variant changes it.")
        }
        Verdict::NotEnoughData => {
            let at = first_open(&report.outcomes, doubts, variant).unwrap_or(0);
            let open = source_name(at + 1);
            match doubts[at] {
                Some(Doubt::Empty) => format!("No verdict on {name}: no unit has a line of the {open}."),
                Some(Doubt::Unjoined(other)) => {
                    format!("No verdict on {name}: no unit of {other} has a line of the {open}.")
                }
                Some(Doubt::FewValues) => format!("No verdict on {name}: too few units."),
                Some(Doubt::MostlyLeftOut | Doubt::UnevenValues(_) | Doubt::UnevenStart(_)) | None => {
                    undecided(report, variant, at)
                }
            }
        }
    }
}

/// Explains the open outcome with the index `at`, about whose lines there is no doubt.
fn undecided(report: &Report, variant: &Variant, at: usize) -> String {
    let (name, open) = (&variant.name, source_name(at + 1));
    let shows_harm = variant.outcomes.get(at).is_some_and(Estimate::shows_harm);
    let needed = match variant.units_needed {
        Some(units) => format!("If its values stay, about {} decide it.", counted(units, "more unit")),
        None => "If its values stay, even far more units will not decide it; check its --tolerance.".to_owned(),
    };
    match (report.is_final, shows_harm) {
        (true, true) => format!("No verdict on {name}: the {open} may be worse."),
        (true, false) => format!("No verdict on {name}: the final test does not decide the {open}."),
        (false, true) => format!("No verdict on {name} yet: the {open} may be worse. {needed}"),
        (false, false) => {
            format!("No verdict on {name} yet: the {open} needs more units, or has no difference. {needed}")
        }
    }
}

/// States the harm and the loss that is still possible in a guardrail, or in a goal that is within its tolerance.
fn risk(report: &Report, variant: &Variant, at: usize) -> Option<String> {
    let (name, found) = (source_name(at + 1), variant.outcomes[at].difference?);
    let (loss, control) = (found.possible_loss?, report.variants[0].outcomes.get(at)?.value?.abs());
    let size = |loss: f64| {
        let relative = if control > 0.0 { format!(" ({}%)", rounded(100.0 * loss / control)) } else { String::new() };
        match report.outcomes[at].measure {
            Measure::Rate => format!("{} points{relative}", rounded(100.0 * loss)),
            Measure::Sum | Measure::Mean => format!("{}{relative}", rounded(loss)),
        }
    };
    let possible = format!("a loss of up to {} is still possible", size(loss));
    match found.finding {
        _ if found.shows_harm => Some(format!("The {name} shows harm of {}, and {possible}.", size(found.value.abs()))),
        Finding::Better | Finding::Undecided if at == 0 => None,
        Finding::Better => Some(format!("The {name} is better.")),
        Finding::WithinTolerance | Finding::Undecided | Finding::Worse => Some(format!("In the {name}, {possible}.")),
    }
}

/// Rounds to three significant digits.
fn rounded(number: f64) -> f64 {
    format!("{number:.2e}").parse().unwrap_or(number)
}

/// Returns why no variant can have a verdict, briefly and as a note.
fn obstacle(
    design: &Design,
    counts: &Counts,
    doubts: &[Option<Doubt<'_>>],
    report: &Report,
) -> Option<(&'static str, Note)> {
    let (units, control) = (counted(report.units, "unit"), report.control.as_deref().unwrap_or_default());
    let (kind, reason, text) = match &report.variants[..] {
        _ if counts.is_incomplete => {
            ("incomplete", "the answer is incomplete", "lines may be missing; the other warnings say why".to_owned())
        }
        [] => {
            let text =
                format!("found 0 units with {}; check the query, the fields and the time range", design.exposure);
            ("no_exposures", "there are no units", text)
        }
        [only] => {
            let (name, field) = (&only.name, &design.variant);
            let text = format!(
                "found only 1 variant, {name:?}, with {units}; check --variant ({field}), or widen --exposure or the time range"
            );
            ("single_variant", "there is only one variant", text)
        }
        _ if let Some([one, other]) = &counts.alike_variants => {
            let text = format!(
                "the variants {one:?} and {other:?} differ only in their spelling; log one, or unify them in --exposure with \
                 label_format"
            );
            ("alike_variants", "a variant has two spellings", text)
        }
        [first, ..] if first.name != control => {
            let names = Vec::from_iter(report.variants.iter().map(|variant| format!("{:?}", variant.name))).join(", ");
            (
                "no_control",
                "the control has no units",
                format!("no unit saw {control:?}; give --control one of {names}"),
            )
        }
        all if report.split.is_some_and(|split| !split.matches) => {
            let share = |variant: &Variant| {
                let (found, intended) = (variant.units as f64 / report.units as f64, variant.intended_share);
                format!("{:?} has {:.1}% instead of {:.1}%", variant.name, 100.0 * found, 100.0 * intended)
            };
            let text = format!(
                "the split of {units} is a mismatch (sample ratio, p < 0.001): {}; state the intended split with --split, \
                 or repair the assignment or the logging",
                Vec::from_iter(all.iter().map(share)).join(", ")
            );
            ("wrong_split", "the split is not the intended one", text)
        }
        _ if let Some(found) = doubts.iter().enumerate().find_map(|(at, doubt)| left_out(at, (*doubt)?)) => found,
        _ if design.outcomes.is_empty() => {
            ("no_outcome", "there is no outcome", "only the units are counted; add --outcome for a verdict".to_owned())
        }
        _ => return None,
    };
    Some((reason, note(kind, report.units, text)))
}

/// Returns the kind, the reason and the text for a doubt that prevents any verdict.
fn left_out(at: usize, doubt: Doubt<'_>) -> Option<(&'static str, &'static str, String)> {
    let name = source_name(at + 1);
    match doubt {
        Doubt::MostlyLeftOut => {
            let text = format!("most lines of the {name} are left out; repair its fields, or filter these lines out");
            Some(("unusable_outcome", "most lines of an outcome are left out", text))
        }
        Doubt::UnevenValues(shares) => {
            let [more, fewer] = shares.map(|(variant, share)| format!("{:.1}% in {variant:?}", 100.0 * share));
            let text = format!(
                "of the lines of the {name}, {more} have no number, but {fewer}; find out why, because the rest may not be typical"
            );
            Some(("uneven_values", "a variant lacks more values than another", text))
        }
        Doubt::UnevenStart(shares) => {
            let [more, fewer] = shares.map(|(variant, share)| format!("{:.1}% in {variant:?}", 100.0 * share));
            let text = format!(
                "of the units, {more} have a line of the {name} before their exposure, but {fewer}; log the exposure before \
                 the variant acts, and check the clocks"
            );
            Some(("uneven_start", "the variants differ before the exposure", text))
        }
        Doubt::Empty | Doubt::Unjoined(_) | Doubt::FewValues => None,
    }
}

fn defect(design: &Design, (source, defect): (usize, Defect), count: u64) -> Option<Note> {
    let (unit, flag, value) = match source.checked_sub(1) {
        None => (&design.unit, "--unit", None),
        Some(at) => {
            design.outcomes.get(at).map(|outcome| (&outcome.unit, "--outcome-unit", outcome.value.as_deref()))?
        }
    };
    let value = value.unwrap_or_default();
    let lacking = |what: &str, field: &str, flag: &str| {
        format!("without a {what} in the field {field:?}; name the right field with {flag}, or filter these lines out")
    };
    let (kind, problem) = match defect {
        Defect::NoUnit => ("no_unit", lacking("unit", unit, flag)),
        Defect::NoVariant => ("no_variant", lacking("variant", &design.variant, "--variant")),
        Defect::NoValue => ("no_value", lacking("value", value, "--value")),
        Defect::NotANumber => {
            let advice = "log plain numbers, convert them with label_format, or name another field with --value";
            ("not_a_number", format!("whose {value:?} is not a number within ±{VALUE_MAX:e}; {advice}"))
        }
        Defect::PipelineError => {
            ("pipeline_error", "on which the query fails; add | __error__!=\"\" to the query to see why".to_owned())
        }
    };
    Some(note(kind, count, format!("left out {} of the {} {problem}", counted(count, "line"), source_name(source))))
}

/// Returns notes on the units whose lines of an outcome follow no exposure.
fn unjoined(design: &Design, counts: &Counts, at: usize) -> Vec<Note> {
    let (Some(coverage), name, mut notes) = (counts.coverage.get(at), source_name(at + 1), Vec::new()) else {
        return Vec::new();
    };
    let (theirs, ours, with_lines) = (&design.outcomes[at].unit, &design.unit, coverage.counted_units());
    if coverage.unmatched_units > 0 {
        let text = format!(
            "left out {} of the {name} without an exposure, and counted {with_lines}; if they took part, check that {theirs:?} \
             spells the ids as {ours:?} does in the exposures, and that the time range has these",
            counted(coverage.unmatched_units, "unit")
        );
        notes.push(note("unmatched_outcome", coverage.unmatched_units, text));
    }
    // Some units always have outcomes from before the experiment.
    if coverage.early_units > with_lines {
        let text = format!(
            "the {name} only precedes the first exposure for {}, and follows it for {with_lines}; unless these lines are older \
             than the experiment, check the clocks and the precision of the times",
            counted(coverage.early_units, "unit")
        );
        notes.push(note("early_outcome", coverage.early_units, text));
    }
    notes
}

/// Returns the note for a doubt about the absence of lines.
fn absence(design: &Design, counts: &Counts, at: usize, doubt: Doubt<'_>) -> Option<Note> {
    let (name, query) = (source_name(at + 1), &design.outcomes[at].query);
    let (kind, problem) = match doubt {
        Doubt::Empty if counts.coverage[at].read.total() == 0 => {
            ("no_outcome_lines", format!("the {name} has 0 lines; check its query, {query}"))
        }
        Doubt::Empty => ("empty_outcome", format!("0 lines of the {name} follow an exposure; check its ids and times")),
        Doubt::Unjoined(variant) => {
            let problem =
                format!("no unit of {variant:?} has a line of the {name}, but lines that are left out may be theirs");
            ("unjoined_variant", format!("{problem}; check the ids that this variant logs"))
        }
        Doubt::MostlyLeftOut | Doubt::UnevenValues(_) | Doubt::UnevenStart(_) | Doubt::FewValues => return None,
    };
    Some(note(kind, 0, format!("{problem}; if that is right, set --if-empty to pass")))
}

fn too_few(variant: &Variant) -> Option<Note> {
    let units = variant.outcomes.iter().map(|estimate| estimate.units).fold(variant.units, u64::min);
    let with = if units < variant.units { " with values" } else { "" };
    let advice = "wait for more, or widen the time range";
    (units < UNITS_MIN).then(|| {
        let text = format!("{:?} has {}{with}, and needs {UNITS_MIN}; {advice}", variant.name, counted(units, "unit"));
        note("too_few_units", units, text)
    })
}

fn first_worse(variant: &Variant) -> Option<usize> {
    variant.outcomes.iter().position(|estimate| estimate.finding() == Finding::Worse)
}

fn source_name(source: usize) -> String {
    match source {
        0 => "exposure".to_owned(),
        1 => "outcome".to_owned(),
        _ => format!("guardrail {}", source - 1),
    }
}

fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

fn note(kind: &str, count: u64, text: String) -> Note {
    Note { kind: kind.to_owned(), count, text }
}
