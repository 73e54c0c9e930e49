//! Tests of the whole path from pages to files.

mod stripes;

use std::collections::BTreeMap;
use std::fs::{self, File};

use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::record::Field;
use proptest::collection::vec;
use proptest::prelude::{prop_assert_eq, proptest};
use serde_json::{Value, json};

use super::*;

const UNITS: Units = Units { seconds: |text| text.strip_suffix('s')?.parse().ok(), bytes: |_| None };

fn schema(fields: &[(&str, Kind)]) -> Schema {
    Schema::new(&Vec::from_iter(fields.iter().map(|(name, kind)| ((*name).to_owned(), *kind))))
}

fn writer(schema: &Schema) -> PageWriter<'_> {
    PageWriter::new(schema, "team", UNITS, 0)
}

/// Returns a page with one row for each line, whose only chosen field has the line as its value.
fn page_of(schema: &Schema, lines: &[&str]) -> Vec<u8> {
    let mut page = writer(schema);
    page.labels([("service_name", "web")].into_iter());
    for (time, line) in (0..).zip(lines) {
        page.begin_row(Head { time, key: [0, 0], accepted: Head::UNKNOWN }, line.as_bytes(), false);
        page.field(STANDARD_FIELDS.len(), line.as_bytes(), false);
        page.end_row();
    }
    page.finish()
}

/// Writes a page, and passes the files to `read`.
fn export<T>(page: &[u8], schema: &Schema, format: Format, bytes_max: u64, read: impl FnOnce(Written) -> T) -> T {
    let directory = tempfile::tempdir().unwrap();
    let mut sorter = Sorter::new(schema, format, directory.path(), 1 << 20);
    sorter.add(page).unwrap();
    let mut files = Files::new(schema, format, "team", directory.path(), bytes_max);
    sorter.finish(|row| files.add(row)).unwrap();
    read(files.finish().unwrap())
}

fn json_rows(written: &Written) -> Vec<Value> {
    let text: String = written.paths.iter().map(|path| fs::read_to_string(path).unwrap()).collect();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Reads Parquet files, and returns the rows as JSON lines have them.
fn parquet_rows(written: &Written) -> Vec<Value> {
    fn convert(field: &Field) -> Value {
        match field {
            Field::Null => Value::Null,
            Field::Bool(value) => json!(value),
            Field::Long(number) => json!(number),
            Field::Double(number) => json!(number),
            Field::Str(text) => json!(text),
            Field::TimestampMicros(micros) => {
                json!(format!("{:.6}", jiff::Timestamp::from_microsecond(*micros).unwrap()))
            }
            Field::MapInternal(map) => map
                .entries()
                .iter()
                .map(|(key, value)| (convert(key).as_str().unwrap().to_owned(), convert(value)))
                .collect(),
            other => panic!("unexpected {other:?}"),
        }
    }
    let rows = written.paths.iter().flat_map(|path| SerializedFileReader::new(File::open(path).unwrap()).unwrap());
    rows.map(|row| row.unwrap().get_column_iter().map(|(name, field)| (name.clone(), convert(field))).collect())
        .collect()
}

proptest! {
    #[test]
    fn rows_are_sorted_and_the_first_accepted_of_equal_entries_stays(
        rows in vec((0u64..12, 0i64..3, 0u64..3, 0i64..4), 0..700),
        memory_bytes in proptest::sample::select(vec![1, 1_000, 1 << 20]),
    ) {
        let (directory, schema, mut expected) = (tempfile::tempdir().unwrap(), schema(&[]), BTreeMap::new());
        let (mut sorter, mut page) = (Sorter::new(&schema, Format::Csv, directory.path(), memory_bytes), writer(&schema));
        for (service, time, line, accepted) in rows {
            let (name, accepted) = (format!("service {service}"), if accepted == 0 { Head::UNKNOWN } else { accepted });
            page.labels([("service_name", name.as_str())].into_iter());
            page.begin_row(Head { time, key: [service, line], accepted }, line.to_string().as_bytes(), false);
            page.end_row();
            let first = expected.entry((name, time, line.to_string())).or_insert(accepted);
            *first = accepted.min(*first);
        }
        sorter.add(&page.finish()).unwrap();
        let (mut sorted, text) = (Vec::new(), |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap());
        let digest = sorter.finish(|rows| {
            let Sorted::Row(row) = rows else { panic!("text has no stripes") };
            sorted.push(((text(page::service_of(row.labels).unwrap()), row.head.time, text(row.body)), row.head.accepted));
            Ok(())
        });
        prop_assert_eq!(digest.unwrap().rows, expected.len() as u64);
        // Only the largest memory has room for the names of all services.
        if memory_bytes < 1 << 20 {
            sorted.sort();
        }
        prop_assert_eq!(sorted, Vec::from_iter(expected));
    }

    #[test]
    fn no_page_causes_a_panic(at in 0usize..100, byte: u8, length in 0usize..200) {
        let (directory, schema) = (tempfile::tempdir().unwrap(), schema(&[("a", Kind::Int)]));
        let mut page = page_of(&schema, &["1", "x"]);
        page[at] = byte;
        page.truncate(length);
        let mut sorter = Sorter::new(&schema, Format::Jsonl, directory.path(), 1);
        let mut files = Files::new(&schema, Format::Jsonl, "", directory.path(), 1);
        _ = Detector::default().add(&page);
        _ = sorter.add(&page).and_then(|_| sorter.finish(|row| files.add(row)));
    }

    #[test]
    fn a_decimal_is_the_nearest_float(text in "[0-9]{0,9}\\.[0-9]{0,9}") {
        let expected = text.parse().ok().map(schema::Value::Float);
        let is_usual = text.parse().is_ok_and(|number: f64| number.to_string() == text);
        prop_assert_eq!(Kind::Float.convert(text.as_bytes(), &UNITS), (expected, is_usual));
    }
}

#[test]
fn parquet_and_json_lines_have_the_same_rows() {
    let kinds =
        [("id", Kind::String), ("n", Kind::Int), ("x", Kind::Float), ("ok", Kind::Boolean), ("none", Kind::String)];
    let (schema, count) = (schema(&kinds), 20_001);
    let mut page = writer(&schema);
    for row in 0..count {
        let labels = [("pod", ["a", "b", "ü"][row % 3]), ("service_name", "web")];
        page.labels(labels.into_iter().take(if row < 5 { row % 2 } else { 2 }));
        let accepted = if row % 7 == 0 { Head::UNKNOWN } else { 5 };
        let body = if row == 9 { "long\n".repeat(100_000) } else { format!("line \"{row}\"") };
        page.begin_row(Head { time: 1_001 * (row as i64 - 2), key: [0, 0], accepted }, body.as_bytes(), false);
        let values = [format!("id {row}"), format!("-{row}1"), format!("{row}.5"), (row % 3 == 0).to_string()];
        for (at, value) in values.iter().enumerate().filter(|(at, _)| row % (at + 2) != 1) {
            page.field(STANDARD_FIELDS.len() + at, value.as_bytes(), false);
        }
        page.field(0, b"info", false);
        page.field(0, b"a second value", true);
        (0..row % 6).for_each(|at| page.attribute(&format!("key{at}"), format!("{row} {at}").as_bytes()));
        page.end_row();
    }
    let page = page.finish();
    let expected = export(&page, &schema, Format::Jsonl, 1 << 20, |written| json_rows(&written));
    assert_eq!(expected.len(), count);
    assert_eq!(
        expected[6],
        json!({
            "timestamp": "1970-01-01T00:00:00.000004Z", "time_unix_nano": 4_004, "accepted_at": "1970-01-01T00:00:00.000005Z",
            "tenant": "team", "service_name": "web", "severity_text": "info", "trace_id": null, "span_id": null,
            "body": "line \"6\"", "labels": {"pod": "a", "service_name": "web"}, "attributes": {},
            "id": "id 6", "n": -61, "x": 6.5, "ok": null, "none": null,
        })
    );
    for (bytes_max, files) in [(u64::MAX, 1), (1, 2)] {
        export(&page, &schema, Format::Parquet, bytes_max, |written| {
            assert_eq!(written.paths.len(), files);
            let mut rows = parquet_rows(&written);
            rows.sort_by_key(|row| (row["service_name"].is_string(), row["time_unix_nano"].as_i64()));
            assert!(rows == expected);
            let reader = SerializedFileReader::new(File::open(&written.paths[0]).unwrap()).unwrap();
            let nanos = reader.metadata().row_group(0).column(1).statistics().unwrap();
            assert_eq!(nanos.min_bytes_opt(), Some(&(-2_002i64).to_le_bytes()[..]));
        });
    }
}

#[test]
fn a_text_that_its_column_cannot_reproduce_is_an_attribute() {
    for (kind, text, value, is_attribute) in [
        (Kind::Int, "-9223372036854775808", json!(i64::MIN), false),
        (Kind::Int, "9223372036854775808", Value::Null, true),
        (Kind::Int, "0", json!(0), false),
        (Kind::Int, "007", json!(7), true),
        (Kind::Int, "2.0", json!(2), true),
        (Kind::Int, "2.5", Value::Null, true),
        (Kind::Int, "-", Value::Null, true),
        (Kind::Int, "", Value::Null, false),
        (Kind::Float, "3", json!(3.0), false),
        (Kind::Float, "-0.25", json!(-0.25), false),
        (Kind::Float, "1e-3", json!(0.001), true),
        (Kind::Float, "3.1", json!(3.1), false),
        (Kind::Float, "3.10", json!(3.1), true),
        (Kind::Float, "3.0", json!(3.0), true),
        (Kind::Float, "0.30000000000000004", json!(0.1 + 0.2), false),
        (Kind::Float, "0.10000000000000001", json!(0.1), true),
        (Kind::Float, "1e-400", json!(0.0), true),
        (Kind::Float, "true", json!(1.0), true),
        (Kind::Int, "False", json!(0), true),
        (Kind::Boolean, "1", json!(true), true),
        (Kind::Boolean, "True", json!(true), true),
        (Kind::Float, "9007199254740993", json!(9_007_199_254_740_992.0), true),
        (Kind::Float, "0.50000000000000000001", json!(0.5), true),
        (Kind::Float, "NaN", Value::Null, true),
        (Kind::Boolean, "false", json!(false), false),
        (Kind::Boolean, "no", Value::Null, true),
        (Kind::Duration, "1.5s", json!(1.5), false),
        (Kind::Duration, "soon", Value::Null, true),
        (Kind::String, "", json!(""), false),
    ] {
        let schema = schema(&[("a", kind)]);
        export(&page_of(&schema, &[text]), &schema, Format::Parquet, u64::MAX, |written| {
            let (row, attributes) =
                (&parquet_rows(&written)[0], if is_attribute { json!({"a": text}) } else { json!({}) });
            assert_eq!((&row["a"], &row["attributes"]), (&value, &attributes), "{kind:?} {text}");
            assert_eq!(written.misfits, [u64::from(value.is_null() && is_attribute)], "{kind:?} {text}");
        });
    }
}

#[test]
fn columns_have_distinct_names_whatever_their_case() {
    let fields =
        ["Status", "status", "status_2", "timestamp", "BODY", "date", "trace_id", "a.b", "a_b", "1", "größe", "group"];
    let schema = schema(&fields.map(|field| (field, Kind::Int)));
    let names = Vec::from_iter(schema.chosen().iter().map(|column| column.name.as_str())).join(" ");
    assert_eq!(names, "Status status_3 status_2 timestamp_2 BODY_2 date_2 a_b_2 a_b _1 gr__e group");
    let rows = export(&page_of(&schema, &["5"]), &schema, Format::Parquet, u64::MAX, |written| parquet_rows(&written));
    assert_eq!((&rows[0]["Status"], rows[0].as_object().unwrap().len()), (&json!(5), 22));
}

#[test]
fn keys_keep_their_letters_where_their_names_would_be_equal() {
    let schema = schema(&["größe", "grüße", "数量", "Цена", "цена", "café"].map(|field| (field, Kind::Int)));
    let names = Vec::from_iter(schema.chosen().iter().map(|column| column.name.as_str())).join(" ");
    assert_eq!(names, "größe grüße 数量 Цена цена_2 caf_");
}

#[test]
fn no_cell_of_a_csv_file_is_a_formula() {
    let guarded = ["=1+1", "+A1", "-A1", "@SUM(A1)", "\t=1", "\r=1", " =1", "\n=1", "\0=1", "＝1", "'=1", "-5"];
    let lines = [&guarded[..], &["a=1", "\",=1", "a;b", " a"]].concat();
    let schema = schema(&[("a", Kind::Int)]);
    let text = export(&page_of(&schema, &lines), &schema, Format::Csv, u64::MAX, |written| {
        fs::read_to_string(&written.paths[0]).unwrap()
    });
    assert!(text.contains(",\"a;b\","), "{text}");
    let rows = Vec::from_iter(csv::Reader::from_reader(text.as_bytes()).into_records().map(Result::unwrap));
    assert_eq!(rows.len(), lines.len());
    for (row, line) in rows.iter().zip(lines) {
        assert_eq!(row[8], format!("{}{line}", if guarded.contains(&line) { "'" } else { "" }));
        assert_eq!(&row[11], if line == "-5" { "-5" } else { "" });
    }
}

#[test]
fn fields_get_the_type_of_nearly_all_their_values() {
    let schema = schema(&[]);
    let (mut page, mut detector) = (writer(&schema), Detector::default());
    page.labels([("shard", "3")].into_iter());
    for row in 0..2_000 {
        page.begin_row(Head { time: 0, key: [0, 0], accepted: 0 }, b"", false);
        let unless = |each: i32, rare: &'static str, usual: &'static str| if row % each == 0 { rare } else { usual };
        let values = [
            unless(20, "-", "512"),
            unless(999, "0.5", "3"),
            unless(2, "a", "1"),
            unless(2, "", "true"),
            "01234",
            "12e34",
        ];
        ["bytes", "took", "mixed", "ok", "zip", "hex"]
            .iter()
            .zip(values)
            .for_each(|(name, value)| page.attribute(name, value.as_bytes()));
        [&format!("rare{row}"), "__error__", "trace_id"].iter().for_each(|name| page.attribute(name, b"1"));
        page.end_row();
    }
    detector.add(&page.finish()).unwrap();
    let found =
        Vec::from_iter(detector.fields().iter().map(|(name, kind)| format!("{name}:{}", kind.name()))).join(" ");
    assert_eq!(found, "bytes:int hex:string mixed:string ok:boolean took:float zip:string");
    assert_eq!(
        ["rare7", "shard", "other"].map(|name| detector.kind_of(name)),
        [Some(Kind::Int), Some(Kind::Int), None]
    );
}

#[test]
fn a_field_is_a_string_if_another_type_would_change_a_value() {
    const STRING: &str = r#"{"b": 1, "a": "%"}"#;
    const NUMBER: &str = r#"{"b":"%","a":%}"#;
    const TEXT: &str = "a=%";
    // The first value is rare.
    for (name, line, values, expected) in [
        ("a", STRING, "3.10 3.1", Kind::String),
        ("a", STRING, "3.10 3.11", Kind::String),
        ("a", STRING, "3 3.1", Kind::String),
        ("a", STRING, "1e-5 3.1", Kind::String),
        ("a", STRING, "1e3 5", Kind::String),
        ("a", STRING, "-0 5", Kind::String),
        ("a", STRING, "0.250 0.251", Kind::Float),
        ("a", STRING, "1.0 1.5", Kind::Float),
        ("a", STRING, "- 200", Kind::Int),
        ("a", NUMBER, "3.10 3.1", Kind::Float),
        ("a", NUMBER, "1e3 5", Kind::Float),
        ("a", NUMBER, "-0 0.5", Kind::Float),
        ("a", NUMBER, "0.10000000000000001 0.30000000000000004", Kind::Float),
        ("a", NUMBER, "0.12345678901234567 0.5", Kind::String),
        ("a", NUMBER, "0.50000000000000000001 0.5", Kind::String),
        ("a", NUMBER, "1e-400 0.5", Kind::String),
        ("a", NUMBER, "9007199254740993 0.5", Kind::String),
        ("a", NUMBER, "9007199254740993 5", Kind::Int),
        ("a", NUMBER, "18446744073709551615 5", Kind::String),
        ("a", NUMBER, "true 5", Kind::String),
        ("a", NUMBER, "1 true", Kind::String),
        ("a", TEXT, "3.10 3.9", Kind::String),
        ("a", TEXT, "1.50 1.25", Kind::Float),
        ("a", TEXT, "1e-05 1.25 1.0 3", Kind::Float),
        ("a", TEXT, "007 12", Kind::String),
        ("a", TEXT, "+49 12", Kind::String),
        ("appVersion", TEXT, "3.1 3.2", Kind::String),
        ("conversion", TEXT, "3.1 3.2", Kind::Float),
    ] {
        let (schema, mut detector, (rare, usual)) = (schema(&[]), Detector::default(), values.split_once(' ').unwrap());
        let mut page = writer(&schema);
        for value in [rare].into_iter().chain(usual.split(' ').cycle().take(20)) {
            page.begin_row(Head { time: 0, key: [0, 0], accepted: 0 }, line.replace('%', value).as_bytes(), false);
            page.attribute(name, value.as_bytes());
            page.end_row();
        }
        detector.add(&page.finish()).unwrap();
        assert_eq!(detector.kind_of(name), Some(expected), "{values} in {line}");
    }
}
