//! Compares the automaton with the `regex` crate and with the plain search of patterns.

use proptest::collection::vec;
use proptest::prelude::{Strategy, any, prop_assert_eq, prop_oneof, proptest};
use proptest::sample::select;

use super::*;

/// Returns the text of each capture.
fn texts(line: &str, positions: &[u64]) -> Vec<Option<String>> {
    let text = |[start, end]: &[u64; 2]| (*start != ABSENT).then(|| line[*start as usize..*end as usize].to_owned());
    positions.as_chunks().0.iter().map(text).collect()
}

/// Returns the needed captures without using the automaton.
fn expected(expression: &Expression, line: &str) -> Vec<Option<String>> {
    let text = |group: &usize| match &expression.syntax {
        Syntax::Pattern(pattern) => pattern.spans(line.as_bytes()).nth(group - 1).map(|span| line[span].to_owned()),
        Syntax::Regexp(regex) => regex.regex.groups(line).map(|found| found.get(*group).unwrap_or("").to_owned()),
    };
    expression.groups.iter().map(text).collect()
}

fn compile(stage: &Stage, needed: impl Fn(&str) -> bool) -> Option<Captures> {
    let expression = Arc::new(Expression::new(Syntax::of(stage)?, needed));
    Some(Captures { expression, needed: Vec::new(), idle: Mutex::default() })
}

/// Reads `before`, a hole with the properties of all `values`, and `after`. Returns the captures of each value, unless the
/// hole cannot be skipped.
fn skipping(captures: &Captures, before: &str, values: &[String], after: &str) -> Option<Vec<Vec<Option<String>>>> {
    let lengths = values.iter().map(|value| value.len() as u32);
    let mut hole = Hole { bytes: [0; 4], shortest: lengths.clone().min()?, longest: lengths.max()? };
    values.concat().bytes().for_each(|byte| hole.bytes[usize::from(byte / 64)] |= 1 << (byte % 64));
    let mut reader = captures.reader();
    let mut progress = reader.start();
    reader.read(&mut progress, Part { text: before.as_bytes(), position: 0, ends_line: false });
    let after_part = Part { text: after.as_bytes(), position: 2_000, ends_line: true };
    (reader.skip(&mut progress, &hole, 1_000, after_part) && progress.status == Status::Decided).then_some(())?;
    let found = values.iter().map(|value| {
        let starts = [0, before.len(), before.len() + value.len()];
        let offset = |at: &u64| starts.get(*at as usize / 1_000).map_or(ABSENT, |start| *start as u64 + at % 1_000);
        texts(&format!("{before}{value}{after}"), &progress.positions.iter().map(offset).collect::<Vec<_>>())
    });
    Some(found.collect())
}

fn stage() -> impl Strategy<Value = Stage> {
    let atoms = &["a", "b", "ab", " ", "é", "1", r"\d", r"\w", r"\S", ".", "[^a]", r"\b", r"\B", "^", "$", ""][..];
    let repeats = &["", "*", "+", "?", "*?", "+?", "??", "{2}", "{1,3}"][..];
    let regex = select(atoms).prop_map(str::to_owned).prop_recursive(4, 16, 4, move |inner| {
        prop_oneof![
            vec(inner.clone(), 2..5).prop_map(|parts| parts.concat()),
            vec(inner.clone(), 2..4).prop_map(|parts| format!("(?:{})", parts.join("|"))),
            (inner.clone(), select(repeats)).prop_map(|(inner, repeat)| format!("(?:{inner}){repeat}")),
            (inner, select(repeats)).prop_map(|(inner, repeat)| format!("(?P<@>{inner}){repeat}")),
        ]
    });
    let number =
        |text: String| text.split('@').enumerate().map(|(at, part)| format!("c{at}{part}")).collect::<String>();
    let regex = (select(&["", "", "(?i)", "(?m)", "(?s)"][..]), [regex.clone(), regex.clone(), regex])
        .prop_map(move |(flags, [a, b, c])| Stage::Regexp(number(format!("{flags}{a}(?P<@>{b}){c}"))[2..].to_owned()));
    let pattern = "[ab ]{0,1}(<[@_]>[ab1 é]{1,2}){0,3}<@>[ab ]{0,2}"
        .prop_map(move |text| Stage::Pattern(number(text)[2..].to_owned()));
    prop_oneof![2 => regex, 1 => pattern]
}

proptest! {
    #[test]
    fn the_automaton_finds_the_same_captures_in_lines_parts_and_holes(
        stage in stage(), unneeded in any::<u8>(),
        lines in vec((TEXT, prop_oneof![vec("[12]{1,4}", 1..4), vec("[ab]{2}", 1..4), vec(TEXT, 1..4)], TEXT), 30),
    ) {
        let captures = compile(&stage, |name| name != format!("c{}", unneeded % 4)).unwrap();
        for (before, values, after) in lines {
            let lines: Vec<String> = values.iter().map(|value| format!("{before}{value}{after}")).collect();
            let expected: Vec<_> = lines.iter().map(|line| expected(&captures.expression, line)).collect();
            if let Some(found) = skipping(&captures, &before, &values, &after) {
                prop_assert_eq!(&found, &expected, "{:?}", lines);
            }
            let (mut reader, line) = (captures.reader(), &lines[0]);
            prop_assert_eq!(&texts(line, reader.find(line.as_bytes())), &expected[0], "{:?}", line);
            let (mut progress, (one, other)) = (reader.start(), line.as_bytes().split_at(line.len() / 2));
            reader.read(&mut progress, Part { text: one, position: 0, ends_line: false });
            reader.read(&mut progress, Part { text: other, position: one.len() as u64, ends_line: true });
            prop_assert_eq!(progress.status, Status::Decided);
            prop_assert_eq!(&texts(line, &progress.positions), &expected[0], "{:?}", line);
        }
    }
}

#[test]
fn a_hole_is_skipped_unless_its_values_matter() {
    let (regexp, pattern) = (|text: &str| Stage::Regexp(text.into()), |text: &str| Stage::Pattern(text.into()));
    let cases = [
        (regexp(r"took (?P<ms>\d+)ms"), ["7", "1234"], true),
        (regexp(r"(?P<all>.*)"), ["7", "a b"], true),
        (regexp(r"(?P<ms>\d{1,3})ms"), ["7", "123"], true),
        (regexp(r"(?P<ms>\d{1,3})ms"), ["7", "1234"], false),
        (regexp(r"(?P<first>\d)\d"), ["17", "23"], true),
        (regexp(r"(?P<ms>5\d)ms"), ["51", "23"], false),
        (pattern("<_> <ms> <_>"), ["7", "x1"], true),
        (pattern("<_> <ms> <_>"), ["7", "x 1"], false),
    ];
    for (stage, values, skips) in cases {
        let found = skipping(&compile(&stage, |_| true).unwrap(), "took ", &values.map(String::from), "ms in all");
        assert_eq!(found.is_some(), skips, "{stage:?} {values:?}");
    }
}

#[test]
fn expressions_beyond_the_limits_use_the_other_engine() {
    let groups: String = (0..40).map(|at| format!("(?P<c{at}>.)")).collect();
    // Most pieces of 15 letters occur only once, so each needs a state of its own.
    let letter = |at: u32| if twox_hash::XxHash3_64::oneshot(&at.to_le_bytes()) >> 63 == 0 { 'a' } else { 'b' };
    let line: String = (0..8_000).map(letter).chain(['c']).collect();
    for pattern in [&groups, "(?P<x>a[ab]{200})c|(?P<y>c)", "(?P<x>a[ab]{14}c)|(?P<y>c)"] {
        let captures = compile(&Stage::Regexp(pattern.to_owned()), |_| true).unwrap();
        let mut reader = captures.reader();
        let mut progress = reader.start();
        reader.read(&mut progress, Part { text: line.as_bytes(), position: 0, ends_line: true });
        assert_eq!(progress.status, Status::NeedsLine, "{pattern}");
        assert_eq!(texts(&line, reader.find(line.as_bytes())), expected(&captures.expression, &line), "{pattern}");
    }
}

const TEXT: &str = "[aabbA1 é\n]{0,5}";
