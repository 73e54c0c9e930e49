//! Stripes must give the same files as rows.

use std::ops::Range;

use super::*;
use crate::encoding::{Bits, DELTA_MAX, put_deltas, take_deltas};

/// Some entries of a stream, which are numbered in the order of their times, and when they were accepted.
type Run = (usize, Range<i64>, i64);

fn wide_schema() -> Schema {
    let texts = ["id", "some", "few", "none"].map(|name| (name, Kind::String));
    schema(&[&texts[..], &[("n", Kind::Int), ("big", Kind::Int), ("x", Kind::Float), ("ok", Kind::Boolean)]].concat())
}

/// Returns a page in which three entries share each time.
fn page_of_runs(schema: &Schema, runs: &[Run], stripes: bool) -> Vec<u8> {
    let mut page = writer(schema);
    for (stream, numbers, accepted) in runs {
        let labels = [("pod", ["a", "b", "c"][*stream]), ("service_name", "web")];
        page.labels(labels.into_iter().take(if *stream == 2 { 0 } else { 2 }));
        let striped =
            if stripes { striped_rows(&Vec::from_iter(numbers.clone().map(|number| number / 3))) } else { 0..0 };
        for (at, number) in numbers.clone().enumerate() {
            let accepted = if number % 5 == 0 { Head::UNKNOWN } else { *accepted };
            let head = Head { time: 1_001 * (number / 3), key: [*stream as u64, number as u64], accepted };
            page.begin_row(head, format!("line {number}").as_bytes(), striped.contains(&at));
            let n = if number % 100 == 2 { "-".to_owned() } else { (number * number % 1_000).to_string() };
            let texts = [number, number % 300, number % 2].map(|number| format!("text {number}"));
            let others = [
                n,
                number.wrapping_mul(i64::MAX / 3).to_string(),
                format!("{number}.25"),
                (number % 7 < 3).to_string(),
            ];
            for (column, text) in [0, 1, 2, 4, 5, 6, 7].into_iter().zip(texts.into_iter().chain(others)) {
                if number % (column + 9) != 1 {
                    page.field(STANDARD_FIELDS.len() + column as usize, text.as_bytes(), false);
                }
            }
            (0..number % 3).for_each(|at| page.attribute(&format!("key{at}"), format!("{number} {at}").as_bytes()));
            page.end_row();
        }
    }
    page.finish()
}

/// Returns the rows, the misfits, the digest, and the number of stripes that have stayed whole.
fn export_runs(
    runs: &[Run],
    stripes: bool,
    format: Format,
    memory_bytes: usize,
) -> (Vec<Value>, Vec<u64>, Digest, usize) {
    let (directory, schema, mut whole) = (tempfile::tempdir().unwrap(), &wide_schema(), 0);
    let mut sorter = Sorter::new(schema, format, directory.path(), memory_bytes);
    let count = sorter.add(&page_of_runs(schema, runs, stripes)).unwrap();
    assert_eq!(count, runs.iter().map(|(_, numbers, _)| numbers.clone().count() as u64).sum::<u64>());
    let mut files = Files::new(schema, format, "team", directory.path(), u64::MAX);
    let digest = sorter.finish(|rows| {
        whole += usize::from(matches!(rows, Sorted::Stripe(_)));
        files.add(rows)
    });
    let written = files.finish().unwrap();
    let rows = if format == Format::Parquet { parquet_rows(&written) } else { json_rows(&written) };
    (rows, written.misfits, digest.unwrap(), whole)
}

#[test]
fn stripes_stay_whole_unless_they_overlap_and_give_the_same_rows() {
    for (runs, expected_whole) in [
        (vec![(1, 1_100..2_300, 1), (0, 0..1_200, 1), (2, 0..1_200, 1), (1, 0..1_100, 1)], 4),
        (vec![(0, 0..18_000, 1)], 2),
        (vec![(0, 0..1_200, 2), (0, 1_197..2_400, 1)], 2),
        (vec![(0, 0..1_200, 2), (0, 600..1_800, 1), (0, 2_000..3_200, 1)], 1),
        (vec![(0, 0..1_200, 1), (0, 0..1_200, 2), (1, 0..1_200, 1)], 1),
        (vec![(0, 3..4, 1), (0, 0..1_200, 2), (0, 1_200..2_400, 2), (0, 2_396..2_397, 1)], 0),
    ] {
        let (mut expected, misfits, digest, _) = export_runs(&runs, false, Format::Jsonl, 1 << 20);
        assert!(misfits.iter().sum::<u64>() > 0);
        assert!(export_runs(&runs[..], true, Format::Jsonl, 1 << 20) == (expected.clone(), misfits.clone(), digest, 0));
        let (mut rows, striped_misfits, striped_digest, whole) = export_runs(&runs, true, Format::Parquet, 100_000);
        assert_eq!((striped_misfits, striped_digest, whole), (misfits, digest, expected_whole), "{runs:?}");
        let streams = rows.chunk_by(|one, other| one["labels"] == other["labels"]);
        assert_eq!(streams.count(), BTreeMap::from_iter(runs.iter().map(|run| (run.0, ()))).len());
        assert!(rows.is_sorted_by_key(|row| row["service_name"].as_str()));
        [&mut rows, &mut expected]
            .into_iter()
            .for_each(|rows| rows.sort_by_cached_key(|row| row["labels"].to_string()));
        assert!(rows == expected, "{runs:?}");
    }
}

#[test]
fn a_stripe_with_equal_or_unsorted_rows_is_sorted() {
    for times in [Vec::from_iter((0..2_000i64).map(|row| row.min(1_998))), Vec::from_iter((0..1_999).rev())] {
        let schema = schema(&[]);
        let mut page = writer(&schema);
        page.labels([].into_iter());
        for time in times {
            page.begin_row(Head { time, key: [0, 0], accepted: 0 }, b"", true);
            page.end_row();
        }
        let rows = export(&page.finish(), &schema, Format::Parquet, u64::MAX, |written| parquet_rows(&written));
        assert!(rows.iter().map(|row| row["time_unix_nano"].as_i64().unwrap()).eq(0..1_999));
    }
}

proptest! {
    #[test]
    fn no_stripe_causes_a_panic(at in 0usize..700, byte: u8) {
        let (directory, schema) = (tempfile::tempdir().unwrap(), schema(&[("a", Kind::Int)]));
        let mut page = writer(&schema);
        page.labels([("a", "b")].into_iter());
        for time in 0..300 {
            page.begin_row(Head { time, key: [0, 0], accepted: 0 }, b"", true);
            page.field(STANDARD_FIELDS.len(), if time == 5 { b"x" } else { b"1" }, false);
            page.end_row();
        }
        let mut page = page.finish();
        // Leaves out the keys.
        let at = if at < 40 { at } else { page.len() - (at - 39) };
        page[at] = byte;
        for format in [Format::Parquet, Format::Jsonl] {
            let mut sorter = Sorter::new(&schema, format, directory.path(), 1 << 20);
            let mut files = Files::new(&schema, format, "", directory.path(), u64::MAX);
            _ = sorter.add(&page).and_then(|_| sorter.finish(|rows| files.add(rows))).and_then(|_| files.finish());
        }
    }

    #[test]
    fn deltas_keep_their_numbers(numbers in vec((0..=DELTA_MAX as i64, 0..55), 1..300), least: i32) {
        let numbers = Vec::from_iter(numbers.into_iter().map(|(number, shift)| i64::from(least) + (number >> shift)));
        let mut bytes = Vec::new();
        put_deltas(&mut bytes, &numbers);
        let input = &mut &bytes[..];
        prop_assert_eq!((take_deltas(input, numbers.len()).unwrap(), input.len()), (numbers, 0));
    }

    #[test]
    fn a_pattern_equals_its_single_bits(patterns in vec((vec(proptest::bool::ANY, 1..12), 0..50usize), 1..4)) {
        let (mut fast, mut single) = (Bits::default(), Bits::default());
        for (pattern, count) in patterns {
            fast.push_pattern(pattern.len(), count, |at| pattern[at]);
            pattern.repeat(count).into_iter().for_each(|bit| single.push(bit));
        }
        prop_assert_eq!((fast.len, fast.bytes), (single.len, single.bytes));
    }
}
