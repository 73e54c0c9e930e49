//! An export that DuckDB reads back has every value of its lines, under the name of its own key.

use std::cell::Cell;
use std::collections::BTreeMap;

use logmesh_export::label_name;
use proptest::collection::vec;
use proptest::prelude::{Just, ProptestConfig, Strategy, any, prop_oneof};
use proptest::sample::{select, subsequence};
use proptest::test_runner::TestRunner;
use serde_json::{Value, json};

use super::engines::DUCKDB;
use super::{Export, QUERY, hour, push_lines};
use crate::harness::{Mesh, Weight};

/// The keys of a line with their values, as JSON has them.
type Line = Vec<(&'static str, String)>;

#[test]
fn duckdb_reads_back_every_value() {
    let _turn = Weight::Heavy.turn();
    let (mesh, cases) = (Mesh::start(1, &[]), Cell::new(0));
    let config =
        ProptestConfig { cases: 4, max_shrink_iters: 0, failure_persistence: None, ..ProptestConfig::default() };
    let checked = TestRunner::new(config).run(&lines(), |lines| {
        check(&mesh, &format!("case{}", cases.replace(cases.get() + 1)), &lines);
        Ok(())
    });
    checked.unwrap();
}

#[test]
fn a_named_column_has_the_values_of_its_own_key() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let lines = [
        r#"{"user.id":1,"user_id":2,"价格":3,"数量":4,"clicked":true,"http":{"status":200},"n":5,"n":6}"#,
        r#"{"user_id":7,"user":{"id":8},"\u6570\u91cf":9,"clicked":false}"#,
        "价格=10 user-id=11 user_id=12",
    ];
    push_lines(&mesh.client(0), "web", &Vec::from_iter((hour(1)..).zip(lines)));
    let formatted = format!("{QUERY} | fields | line_format `x`");
    for (query, field, column, expected) in [
        (QUERY, "user_id", "user_id", json!([2, 7, 12])),
        (QUERY, "user.id:int", "user_id", json!([1, 8, null])),
        (QUERY, "user.id,user_id", "user_id_2", json!([1, 8, null])),
        (QUERY, "数量", "数量", json!([4, 9, null])),
        (&formatted, "价格:int", "价格", json!([3, null, 10])),
        (QUERY, "http.status:int", "http_status", json!([200, null, null])),
        (QUERY, "clicked:float", "clicked", json!([1.0, 0.0, null])),
        (QUERY, "n", "attributes", json!([{"n#2": "6"}, {}, {}])),
    ] {
        let export = Export::new(&mesh, field, query);
        export.run(0, &["--field", field]);
        assert_eq!(Value::from_iter(export.rows().iter().map(|row| row[column].clone())), expected, "{field}");
        assert!(export.run(0, &["--field", field]).contains("unchanged: 1"), "{field}");
    }
}

#[test]
fn a_column_in_another_script_has_the_metadata_with_its_key() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let entries = [("a", json!({ "Сумма": "1" })), ("Сумма=2", json!({})), ("Сумма=4", json!({ "Сумма": "3" }))];
    let values = (hour(1)..).zip(entries).map(|(at, (line, metadata))| json!([at.to_string(), line, metadata]));
    mesh.client(0).push_as("default", &json!({ "app": "web" }), Vec::from_iter(values));
    let export = Export::new(&mesh, "sums", QUERY);
    export.run(0, &["--field", "Сумма"]);
    assert_eq!(Value::from_iter(export.rows().iter().map(|row| row["Сумма"].clone())), json!([1, 2, 3]));
    assert_eq!(export.rows()[2]["attributes"]["Сумма"], "4");
}

/// Returns lines that have the same keys in any order. Each key has a usual kind of value, and rarely another one.
fn lines() -> impl Strategy<Value = Vec<Line>> {
    let value = |pattern: &'static str, is_string: bool| {
        pattern.prop_map(move |text| {
            if is_string || serde_json::from_str::<Value>(&text).is_err() { json!(text).to_string() } else { text }
        })
    };
    let field = move |key: &'static str| {
        (select(&VALUES[..]), select(&VALUES[..]), any::<bool>()).prop_flat_map(move |(usual, rare, is_string)| {
            vec((Just(key), prop_oneof![20 => value(usual, is_string), 1 => value(rare, is_string)]), LINES)
        })
    };
    subsequence(&KEYS[..], KEYS.len() - 6..KEYS.len())
        .prop_flat_map(move |keys| Vec::from_iter(keys.into_iter().map(field)))
        .prop_flat_map(|fields| {
            let line = |at: usize| Just(Line::from_iter(fields.iter().map(|values| values[at].clone()))).prop_shuffle();
            Vec::from_iter((0..LINES).map(line))
        })
}

fn check(mesh: &Mesh, app: &str, lines: &[Line]) {
    let member = |(key, value): &(&str, String)| format!("\"{key}\":{value}");
    let texts = lines.iter().map(|line| format!("{{{}}}", Vec::from_iter(line.iter().map(member)).join(",")));
    let texts = Vec::from_iter(texts);
    push_lines(&mesh.client(0), app, &Vec::from_iter((hour(1)..).zip(texts.iter().map(String::as_str))));
    let exports = [("parquet", "web-logs"), ("jsonl", "jsonl"), ("csv", "csv")].map(|(format, name)| {
        let export =
            Export { format, ..Export::new(mesh, &format!("{app}/{name}"), &format!("{{app=`{app}`}} | json")) };
        export.run(0, &[]);
        export
    });
    let columns = exports[0].manifest()["columns"].as_array().unwrap().clone();
    for (export, rows) in exports.iter().zip(DUCKDB.ask(&exports[0], &queries(&columns))) {
        assert_eq!(rows.len(), lines.len(), "{}", export.format);
        for ((row, line), text) in rows.iter().zip(lines).zip(&texts) {
            let context = format!("{}: {text}\n{row:?}\n{columns:?}", export.format);
            let (mut found, mut cells) = read_row(row, &columns, export.format);
            let mut counts = BTreeMap::new();
            for (key, written) in line {
                let value: String = serde_json::from_str(written).unwrap_or_else(|_| written.clone());
                let name = match counts.entry(key).and_modify(|count| *count += 1).or_insert(1) {
                    1 if found.contains_key(*key) => (*key).to_owned(),
                    1 if *key == "app" => "app_extracted".to_owned(),
                    1 => label_name(key),
                    count => format!("{key}#{count}"),
                };
                assert_eq!(found.remove(&name).as_ref(), Some(&value), "{name} in {context}");
                let cell = cells.remove(&name).unwrap_or_else(|| value.clone());
                assert!(is_unchanged(written, &value, &cell), "the column of {name} has {cell} in {context}");
            }
            assert!(found.is_empty(), "{found:?} in {context}");
        }
    }
}

/// Returns a query for each format, whose rows have the attributes and then the columns as text.
fn queries(columns: &[Value]) -> [String; 3] {
    let name = |column: &Value| column["name"].as_str().unwrap().to_owned();
    let cells = String::from_iter(columns.iter().map(|column| format!(", CAST(`{}` AS VARCHAR)", name(column))));
    let types = String::from_iter(columns.iter().map(|column| {
        let kind = column["type"].as_str().unwrap().replace("int", "bigint").replace("float", "double");
        format!(", '{}': '{kind}'", name(column))
    }));
    let usual = "'time_unix_nano': 'bigint', 'attributes': 'json'";
    [
        ("to_json(attributes)", "logs".to_owned()),
        ("attributes", format!("read_json('jsonl/*/date=*/*', columns = {{{usual}{types}}})")),
        (
            "attributes",
            r#"read_csv('csv/*/date=*/*', all_varchar = true, delim = ',', quote = '"', escape = '"', header = true)"#
                .to_owned(),
        ),
    ]
    .map(|(attributes, table)| format!("SELECT {attributes}{cells} FROM {table} ORDER BY time_unix_nano"))
}

/// Returns the text of each field as the manual describes it, and the cells that are not null.
fn read_row(row: &[String], columns: &[Value], format: &str) -> (BTreeMap<String, String>, BTreeMap<String, String>) {
    let cell = |(column, cell): (&Value, &String)| {
        let text = match column["type"].as_str().unwrap() {
            "float" => cell.parse::<f64>().unwrap().to_string(),
            "string" if format == "csv" => cell.strip_prefix('\'').unwrap_or(cell).to_owned(),
            _ => cell.clone(),
        };
        (column["field"].as_str().unwrap().to_owned(), text)
    };
    let cells = BTreeMap::from_iter(columns.iter().zip(&row[1..]).filter(|(_, cell)| !cell.is_empty()).map(cell));
    let attributes: BTreeMap<String, String> = serde_json::from_str(&row[0]).unwrap();
    (cells.clone().into_iter().chain(attributes).collect(), cells)
}

/// A number of JSON may be spelt differently. A string may only lose the zeros of `.0`, or of at least three decimals.
fn is_unchanged(written: &str, value: &str, cell: &str) -> bool {
    let digits =
        |text: &str| text.split(['e', 'E']).next().unwrap().replace(['-', '.'], "").trim_matches('0').to_owned();
    let is_padded = value.split_once('.').is_some_and(|(_, decimals)| decimals == "0" || decimals.len() >= 3);
    let is_same_number =
        value.parse::<f64>().is_ok() && value.parse::<f64>() == cell.parse() && digits(value) == digits(cell);
    cell == value || (is_same_number && (written == value || is_padded))
}

const LINES: usize = 40;
/// Keys with equal names, in other cases and scripts, twice, and named like columns or a label.
const KEYS: [&str; 26] = [
    "a",
    "A",
    "a",
    "a_2",
    "user.id",
    "user_id",
    "user-id",
    "价格",
    "数量",
    "größe",
    "grüße",
    "x.y",
    "x.y",
    "1",
    "_1",
    "body",
    "date",
    "timestamp",
    "Tenant",
    "attributes",
    "severity_text",
    "app",
    "version",
    "b",
    "c",
    "d",
];
const VALUES: [&str; 14] = [
    "-?[1-9][0-9]{0,4}",
    "-?[1-9][0-9]{0,4}",
    r"-?[0-9]\.[0-9]{0,5}[1-9]",
    r"3\.(1|10|9|20|0)|3",
    r"[0-9]\.[0-9]{2}",
    r"[0-9]\.[0-9]{3}",
    r"0[0-9]{1,3}|\+[1-9]|\.5|5\.",
    "900719925474099[0-9]|[1-9][0-9]{17,21}",
    r"0\.[1-9][0-9]{17,23}1",
    r"-0|-0\.0|0|0\.0",
    r"[1-9](\.5)?[eE][-+]?[0-9]{1,2}",
    "true|false",
    "True|FALSE|NaN|Infinity|n/a|-",
    r#"[a-z=',"\\é\n]{1,6}x"#,
];
