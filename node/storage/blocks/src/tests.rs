//! Property tests of whole blocks: lines of all kinds come back byte for byte, and damage is detected.

use std::sync::LazyLock;

use logmesh_base::varint::{take_bytes, take_u64};
use proptest::collection::vec;
use proptest::prelude::{Just, Strategy, any, prop_assert, prop_assert_eq, prop_oneof, proptest};
use proptest::sample::select;
use twox_hash::XxHash3_64;

use crate::encode::HEADER_BYTES;
use crate::frames::expand;
use crate::table::tests::Source;
use crate::{Block, BlockError, Encoder, Needle, RowSet, Rows, Storage};

/// Values at the limits of what each type of column can store.
fn value() -> impl Strategy<Value = String> {
    let odd = [
        "",
        "0",
        "00",
        "007",
        "7",
        "-0",
        "-7",
        "1.0",
        "12.50",
        "0.5",
        "-0.5",
        ".5",
        "5.",
        "1e5",
        "-",
        "--1",
        "1.2.3",
        "9223372036854775807",
        "9223372036854775808",
        "18446744073709551616",
        "0123456789abcdef",
        "0123456789ABCDEF",
        "deadbeef",
        "DEADbeef",
        "é",
        "a\0b",
        "\\\"",
        "a\\\\",
        "true",
        "null",
        "GET",
        "x1y",
        "10.0.0.1",
        "a b 5 c",
    ];
    prop_oneof![
        3 => select(odd.to_vec()).prop_map(str::to_owned),
        2 => (0u32..2000).prop_map(|number| number.to_string()),
        1 => any::<i64>().prop_map(|number| number.to_string()),
        1 => (any::<u32>(), 0usize..4).prop_map(|(number, digits)| format!("{:.digits$}", f64::from(number) / 1000.)),
        1 => any::<u64>().prop_map(|number| format!("{number:016x}")),
        1 => (0u32..300).prop_map(|number| format!("user {number} logged in after {}ms", number * 7)),
        1 => any::<String>(),
    ]
}

/// Lines that follow a template, so that they share shapes, and some that do not.
pub(crate) fn line() -> impl Strategy<Value = Vec<u8>> {
    let templates = [
        "{\"a\":\"@\",\"n\":@}",
        "{\"a\":{\"b\":\"@\",\"c\":[@, \"@\"]}, \"d\":@ }",
        "{\"@\":1}",
        "level=@ msg=\"@\"",
        "a=@ b=@",
        "@",
        "@ @",
        "GET /items/@?q=@ HTTP/1.1",
        "[@] x-@: @",
        "@ \"GET @\" @ \"@\"",
        "{}",
        "{\"a\":{}}",
        "",
        "plain text",
    ];
    let templated = (select(templates.to_vec()), vec(value(), 4)).prop_map(|(template, values)| {
        let mut values = values.iter().cycle();
        template.split('@').enumerate().fold(String::new(), |line, (at, part)| {
            if at == 0 { part.to_owned() } else { line + values.next().unwrap() + part }
        })
    });
    prop_oneof![9 => templated.prop_map(String::into_bytes), 1 => vec(any::<u8>(), 0..40)]
}

/// Lists of lines. In most lists, many lines follow the same template, so that columns have enough values.
pub(crate) fn lines() -> impl Strategy<Value = Vec<Vec<u8>>> {
    let frozen = select(&FROZEN[..]).prop_map(|(lines, _)| lines);
    prop_oneof![2 => crate::table::tests::lines(), 2 => similar_lines(), 1 => frozen]
}

fn similar_lines() -> impl Strategy<Value = Vec<Vec<u8>>> {
    prop_oneof![
        vec(line(), 0..200),
        (vec(line(), 1..4), 0usize..100).prop_map(|(lines, count)| lines
            .iter()
            .cycle()
            .take(count * lines.len())
            .cloned()
            .collect()),
        (
            select(&["@", "a=@", "{\"k\":\"@\"}", "x @ y", "@ \"@\"@ \"@", "\"@\"\"x @\" 1", "{\"k\":@}"][..]),
            prop_oneof![
                vec(value(), 8..60),
                vec((0u32..99999).prop_map(|number| number.to_string()), 8..60),
                vec((0u32..99999).prop_map(|number| format!("{number:05}")), 8..60),
                vec(
                    (0i32..999, 0usize..3).prop_map(|(n, digits)| format!("{:.digits$}", f64::from(n - 99) / 10.)),
                    8..60
                ),
                vec((0u32..99, Just("ms")).prop_map(|(number, unit)| format!("took {number}{unit}")), 8..60),
                vec("[0-2a]{7}", 8..60),
                vec("[25]0[0-4]", 320..400),
                vec("2026-12-2[45][T ]0[0-9]:[0-9]{2}[.:][0-9a]{2}Z", 16..90),
                vec(any::<u64>().prop_map(|number| format!("{number:016X}")), 8..60),
            ]
        )
            .prop_map(|(template, values)| values.iter().map(|v| template.replace('@', v).into_bytes()).collect()),
    ]
}

/// Joins the lines and returns their ends.
pub(crate) fn join(lines: &[Vec<u8>]) -> (Vec<u8>, Vec<u32>) {
    let mut end = 0;
    let ends = lines.iter().map(|line| {
        end += line.len() as u32;
        end
    });
    (lines.concat(), ends.collect())
}

/// Blocks of version 2 with their lines. The file has the number of rows and the bytes of each, and must never change.
static FROZEN: LazyLock<Vec<(Lines, &[u8])>> = LazyLock::new(|| {
    let input = &mut &include_bytes!("version-2.bin")[..];
    let blocks = std::iter::from_fn(|| take_u64(input).ok().zip(take_bytes(input).ok()));
    Vec::from_iter(blocks.map(|(rows, bytes)| {
        let text = open(&bytes, rows as usize).unwrap().lines(&RowSet::All).unwrap();
        (text.iter().map(<[u8]>::to_vec).collect(), bytes)
    }))
});

type Lines = Vec<Vec<u8>>;

/// Encodes lines without other data. Those of a frozen block get its bytes.
pub(crate) fn encode(lines: &[Vec<u8>]) -> crate::Encoded {
    if let Some((_, bytes)) = FROZEN.iter().find(|(frozen, _)| frozen == lines) {
        return crate::Encoded { bytes: bytes.to_vec(), escaped_rows: Vec::new() };
    }
    let (text, ends) = join(lines);
    let starts = &[0][..usize::from(!lines.is_empty())];
    let timestamps = vec![0; lines.len()];
    let rows = Rows { text: &text, ends: &ends, timestamps: &timestamps, stream_starts: starts, ..Rows::default() };
    Encoder::new().unwrap().encode(&rows).unwrap()
}

/// Opens a block that `encode` returned.
pub(crate) fn open(bytes: &dyn Storage, rows: usize) -> Result<Block<'_>, BlockError> {
    Block::open(bytes, rows, &[0][..usize::from(rows > 0)])
}

proptest! {
    #[test]
    fn lines_come_back_byte_for_byte(lines in lines(), selected in vec(any::<bool>(), 200)) {
        let encoded = encode(&lines);
        let block = open(&encoded.bytes, lines.len()).unwrap();
        let (text, ends) = join(&lines);
        let all = block.lines(&RowSet::All).unwrap();
        prop_assert_eq!(&all.text, &text);
        prop_assert_eq!(&all.ends, &ends);
        let lengths: Vec<u32> = lines.iter().map(|line| line.len() as u32).collect();
        prop_assert_eq!(block.lengths(&RowSet::All).unwrap(), lengths);
        let rows: Vec<u32> = (0..lines.len() as u32).filter(|row| selected[*row as usize % 200]).collect();
        let some: Vec<Vec<u8>> = rows.iter().map(|row| lines[*row as usize].clone()).collect();
        prop_assert_eq!(block.lines(&RowSet::Some(rows.clone())).unwrap().text, some.concat());
        // A block that has not decoded the places of all rows finds those of a few in another way.
        let few = RowSet::Some(rows.into_iter().step_by(11).collect());
        let expected = Vec::from_iter(some.into_iter().step_by(11)).concat();
        prop_assert_eq!(open(&encoded.bytes, lines.len()).unwrap().lines(&few).unwrap().text, expected);
    }

    #[test]
    fn timestamps_and_metadata_come_back(
        rows in vec((any::<i64>(), any::<bool>(), 0u32..3), 1..50),
        unit in select(&[1i64, 1000, 1_000_000, 1_000_000_000][..]),
        has_metadata: bool,
    ) {
        let timestamps: Vec<i64> = rows.iter().map(|row| row.0 / unit * unit).collect();
        let starts: Vec<u32> = (0..).zip(&rows).filter(|(at, row)| *at == 0 || row.1).map(|(at, _)| at).collect();
        let distinct: &[&[u8]] = &[&b""[..], b"a", b"bc"][..rows.len().min(3)];
        let at: Vec<u32> = rows.iter().map(|row| row.2 % distinct.len() as u32).filter(|_| has_metadata).collect();
        let ends = vec![0; rows.len()];
        let input = Rows { text: b"", ends: &ends, timestamps: &timestamps, stream_starts: &starts, metadata: distinct, metadata_at: &at };
        let encoded = Encoder::new().unwrap().encode(&input).unwrap();
        let block = Block::open(&encoded.bytes, rows.len(), &starts).unwrap();
        for first in 0..rows.len() as u32 {
            let few = RowSet::Some(Vec::from_iter((first..rows.len() as u32).step_by(3).take(2)));
            prop_assert_eq!(block.timestamps_of(&few).unwrap(), few.pick(&timestamps, |time| time));
        }
        prop_assert_eq!(block.timestamps().unwrap(), timestamps);
        let metadata = block.metadata().unwrap();
        prop_assert_eq!(metadata.at, at);
        prop_assert_eq!(metadata.distinct, if has_metadata { distinct } else { &[] });
    }

    #[test]
    fn a_changed_byte_is_detected(lines in lines(), at: usize, change in 1u8..) {
        let encoded = encode(&lines);
        let mut bytes = encoded.bytes.clone();
        let at = at % bytes.len();
        bytes[at] ^= change;
        let read = open(&bytes, lines.len()).and_then(|block| {
            block.timestamps()?;
            block.metadata()?;
            block.lengths(&RowSet::All)?;
            block.lines(&RowSet::All)
        });
        prop_assert!(read.is_err(), "{read:?}");
    }

    #[test]
    fn a_wrong_block_with_right_checksums_does_not_panic(lines in lines(), changes in vec(any::<(usize, u8)>(), 1..12)) {
        let encoded = encode(&lines);
        for (at, change) in changes {
            let bytes = forged(&encoded.bytes, at, change);
            let Ok(block) = open(&bytes, lines.len()) else { continue };
            for rows in [29, 3].map(|step| RowSet::All.filter(lines.len(), |row| row % step == 2)).into_iter().chain([RowSet::All]) {
                let _ = block.timestamps_of(&rows);
                let _ = (block.lines(&rows), block.metadata_of(&rows), block.value_counts(&rows, &vec![0; rows.len(block.row_count)]));
                let _ = block.excerpts(&rows, &crate::table::tests::Query::new(false), &mut Default::default());
                let _ = block.find(&Needle::new(&piece(&lines, at, at / 7, 9), false), rows);
            }
        }
    }

    #[test]
    fn find_agrees_with_a_plain_search(
        lines in lines(),
        pieces in vec((any::<usize>(), any::<usize>(), 1usize..30, any::<bool>(), 0u8..6, any::<u8>()), 1..20),
    ) {
        let encoded = encode(&lines);
        let block = open(&encoded.bytes, lines.len()).unwrap();
        for (line, start, len, ignore_case, change, byte) in pieces {
            let mut needle = piece(&lines, line, start, len);
            alter(&mut needle, change, byte);
            let expected = search(&lines, &needle, ignore_case);
            let wanted = Needle::new(&needle, ignore_case);
            // Very few rows take another path. They include the row of the needle.
            for step in [3, 19] {
                let is_selected = |row: usize| row % step == line % lines.len().max(1) % step;
                let (block, few) = (open(&encoded.bytes, lines.len()).unwrap(), RowSet::All.filter(lines.len(), is_selected));
                let among_few: Vec<u32> = expected.iter().copied().filter(|row| is_selected(*row as usize)).collect();
                prop_assert_eq!(rows_of(block.find(&wanted, few).unwrap()), among_few);
            }
            let found = block.find(&wanted, RowSet::All).unwrap();
            let found = if found == RowSet::All { (0..lines.len() as u32).collect() } else { rows_of(found) };
            prop_assert_eq!(&found, &expected, "needle {:?}, {}", String::from_utf8_lossy(&needle), ignore_case);
        }
    }
}

#[test]
fn numbers_are_not_read_for_more_digits_than_they_have() {
    let lines: Vec<Vec<u8>> = (10_000..20_000).map(|n| format!("a={}.{:03}", n * 7 % 10_000, n % 997).into()).collect();
    let mut bytes = encode(&lines).bytes;
    // The largest frame comes last. It belongs to the numbers.
    *bytes.last_mut().unwrap() ^= 1;
    let block = open(&bytes, lines.len()).unwrap();
    let find = |text: &str| block.find(&Needle::new(text.as_bytes(), false), RowSet::All);
    assert_eq!([find("12345"), find("1.23456")], [Ok(RowSet::none()), Ok(RowSet::none())]);
    assert_eq!(find("1234"), Err(BlockError::Damaged));
}

/// A change of this hash is a change of the format.
#[test]
fn the_bytes_of_blocks_are_pinned() {
    let blocks = (0..24).flat_map(|seed| encode(&Source::new(seed).lines(400)).bytes);
    assert_eq!(XxHash3_64::oneshot(&Vec::from_iter(blocks)), 14994330569919579680);
}

#[test]
fn blocks_of_version_2_have_the_lines_that_were_encoded() {
    let lines = Vec::from_iter(FROZEN.iter().flat_map(|(lines, _)| lines.clone()));
    assert!(FROZEN.iter().all(|(_, bytes)| bytes[0] == 2));
    assert_eq!((FROZEN.len(), XxHash3_64::oneshot(&lines.join(&b'\n'))), (40, 1332046307398133873));
}

/// Changes a byte of the directory or of a stored frame, and corrects the checksums.
fn forged(block: &[u8], at: usize, change: u8) -> Vec<u8> {
    let length = |at: usize| u32::from_le_bytes(block[at..at + 4].try_into().unwrap()) as usize;
    let (stored, mut frames) = (&block[HEADER_BYTES..][..length(1)], block[HEADER_BYTES + length(1)..].to_vec());
    let mut directory = expand(stored.into(), length(5), XxHash3_64::oneshot(stored)).unwrap().into_owned();
    let (rest, mut entries) = (&mut &directory[..], Vec::new());
    for _ in 0..take_u64(rest).unwrap() {
        let (len, _) = (take_u64(rest).unwrap() as usize, take_u64(rest));
        entries.push((len, directory.len() - rest.len()));
        *rest = &rest[8..];
    }
    let bytes = if at.is_multiple_of(3) && !frames.is_empty() { &mut frames } else { &mut directory };
    let at = at / 3 % bytes.len();
    bytes[at] ^= if change < 128 { 1 << (change % 8) } else { change };
    entries.sort_by_key(|(len, _)| *len);
    let mut rest = &frames[..];
    for (len, at) in entries {
        directory[at..at + 8].copy_from_slice(&XxHash3_64::oneshot(rest.split_off(..len).unwrap()).to_le_bytes());
    }
    let len = (directory.len() as u32).to_le_bytes();
    [&block[..1], &len, &len, &XxHash3_64::oneshot(&directory).to_le_bytes(), &directory, &frames].concat()
}

/// Returns a piece of a line.
fn piece(lines: &[Vec<u8>], line: usize, start: usize, len: usize) -> Vec<u8> {
    let Some(line) = line.checked_rem(lines.len()).map(|at| &lines[at]) else { return b"x".to_vec() };
    let start = start % (line.len() + 1);
    line[start..(start + len).min(line.len())].to_vec()
}

/// Changes the needle in the way that `change` selects, or leaves it unchanged.
fn alter(needle: &mut Vec<u8>, change: u8, byte: u8) {
    match (change, needle.len()) {
        (0, 1..) => needle.make_ascii_uppercase(),
        (1, len @ 1..) => needle[byte as usize % len] = b"0 \"\\\0a"[byte as usize % 6],
        (2, 1..) => drop(needle.remove(byte as usize % needle.len())),
        _ => {}
    }
}

/// Returns the rows whose line contains the needle.
fn search(lines: &[Vec<u8>], needle: &[u8], ignore_case: bool) -> Vec<u32> {
    let fold = |text: &[u8]| if ignore_case { text.to_ascii_lowercase() } else { text.to_vec() };
    let needle = fold(needle);
    let contains = |line: &[u8]| needle.is_empty() || fold(line).windows(needle.len()).any(|window| window == needle);
    (0..).zip(lines).filter(|(_, line)| contains(line)).map(|(row, _)| row).collect()
}

fn rows_of(rows: RowSet) -> Vec<u32> {
    let RowSet::Some(rows) = rows else { panic!("the rows are not listed") };
    rows
}
