//! Tests of the reading and the pieces of tables.

use proptest::prelude::{prop_assert_eq, proptest};

use super::*;

#[test]
fn files_are_read_as_spreadsheets_save_them() {
    for (csv, expected, note) in [
        ("a,b\nx,1\ny,2", "a,b\nx,1\ny,2\n", ""),
        ("\u{feff}a;b\r\nx;1,5\r\ny;2,5\r\n", "a,b\nx,\"1,5\"\ny,\"2,5\"\n", ""),
        ("a\tb\rx, y\t1\r", "a,b\n\"x, y\",1\n", ""),
        ("sep=|\na|b,c\nx|1,2\n", "a,\"b,c\"\nx,\"1,2\"\n", ""),
        (" a , b ,,\n\n x ,\"two\r\nlines\",,\n,,,\ny\n,,,\n", "a,b\nx,\"two\nlines\"\ny,\n", ""),
        ("a,b\n=\"007\",'s-Hertogenbosch\n=1+1,'-5", "a,b\n007,''s-Hertogenbosch\n'=1+1,'-5\n", ""),
        ("a,b\n#ops,1\nTotal,2\na b\n", "a,b\n#ops,1\nTotal,2\na b,\n", ""),
        ("a\n", "a\n", ""),
        ("a,b\nx,\";\n;\"\n", "a,b\nx,\";\n;\"\n", ""),
        ("Owners,\n\na,b\nx,1\ny,2\n", "a,b\nx,1\ny,2\n", "line 3 is read as the header"),
        ("# a list\nnetwork\n10.0.0.0/8\n", "network\n10.0.0.0/8\n", "line 2 is read as the header"),
        (",a,b\n0,x,1\n1,y,2\n", "a,b\nx,1\ny,2\n", "columns without a name"),
        ("a,b\nx,1\nx,2\n", "a,b\nx,1\nx,2\n", "such as x; a lookup takes the first row"),
    ] {
        let (sheet, notes) = Sheet::read(csv).unwrap();
        assert_eq!(sheet.to_csv(), expected, "{csv:?}");
        assert!(notes.concat().contains(note) && notes.is_empty() == note.is_empty(), "{csv:?}: {notes:?}");
    }
}

#[test]
fn a_refusal_names_the_line_and_the_cause() {
    let wide = Vec::from_iter((0..257).map(|at| format!("c{at}"))).join(",");
    for (csv, expected) in [
        ("\n,\n", "no line that names the columns"),
        ("a,b,a\n", "line 1 names two columns a"),
        ("10.0.0.0/8\n192.0.2.1\n", "line 1 has values"),
        ("17,shop\n18,jobs\n", "line 1 has values"),
        ("a,b\r\nx,1\r\n\r\ny,2,3\r\nz,4", "line 4 has more values than the 2 of the header"),
        ("a,b\nx,\"1\ny,2\n", "line 2 has a quote that is never closed"),
        ("a\0,b", "zero byte"),
        (&format!("a\nx\n{}\n", "y".repeat(17 << 10)), "line 3 has a cell beyond the limit of 16 KiB"),
        (&format!("a,b\nx,1{}\ny,2\n", ",".repeat(2 << 20)), "a row exceeds the limit of 1 MiB"),
        (&wide, "limit of 256 columns"),
        (&format!("{}\n{}", &wide[..wide.len() - 5], "x\n".repeat(16_000)), "4000000 cells"),
        (&format!("a\n{}", ("y".repeat(16_000) + "\n").repeat(1_100)), "line 1050 exceeds the limit of 16 MiB"),
    ] {
        let why = Sheet::read(csv).unwrap_err();
        assert!(why.contains(expected), "{csv:.50}: {why}");
    }
}

#[test]
fn a_table_is_used_only_with_all_its_pieces_and_is_decoded_once() {
    let sheet = Sheet::read(&String::from_iter((0..9_000).map(|at| format!("key{at},ü{at}\n")))).unwrap().0;
    let (packed, scope) = (pieces::pack(&sheet), Scope::new(vec!["t".to_owned()], None));
    let about = SavedTable { name: "a".into(), tenant: "t".into(), version: "v".into(), columns: 2, ..<_>::default() };
    let header = serde_json::json!(Header { about, pieces: packed.len(), ..Header::default() }).to_string();
    let values = (0..).zip(&packed).map(|(number, packed)| format!("v {number} {packed}")).chain([header]);
    let rows = Vec::from_iter((0..).zip(values).map(|(slot, value)| (format!("table/{slot}"), value)));
    let (whole, decoded) = (PolicyTable::from_iter(rows.clone()), Decoded::default());
    let lookup = look_up(&whole, &decoded, &scope, "a").unwrap();
    assert_eq!((packed.len(), lookup.row_count(), lookup.cell(8_998, 1)), (3, 8_999, "ü8999"));
    assert!(Arc::ptr_eq(&lookup, &look_up(&whole, &decoded, &scope, "a").unwrap()));
    for missing in 0..packed.len() {
        let part = PolicyTable::from_iter([&rows[..missing], &rows[missing + 1..]].concat());
        assert!(matches!(look_up(&part, &decoded, &scope, "a"), Err(QueryError::Busy(_))));
        assert!(decoded.lock().is_empty() && Tables::of(&part).versions[0].digest().is_none());
    }
}

#[test]
fn stored_rows_keep_their_meaning() {
    let header = r#"{"about":{"columns":2,"name":"a","tenant":"t","version":"928154fd055d"},"order":1,"pieces":1}"#;
    let table = PolicyTable::from_iter([
        ("table/9", header),
        ("table/4", "928154fd055d 0 ******KLUv/SANaQAAYQBiAHgAKioqKioqAA=="),
    ]);
    let csv = Tables::of(&table).csv(&Scope::new(vec!["t".to_owned()], None), "a", None);
    assert_eq!(csv.unwrap(), "a,b\nx,******\n");
}

proptest! {
    #[test]
    fn a_shown_table_is_read_as_the_same_one(columns in 1_usize..4, cells in proptest::collection::vec("[a1 ,;|\t\n\"'=#ü-]{0,5}", 0..30)) {
        let line = |row: &[String]| Vec::from_iter(row.iter().map(|cell| format!("\"{}\"", cell.replace('"', "\"\"")))).join(",");
        let rows = Vec::from_iter(cells.chunks_exact(columns).map(line)).join("\n");
        let (sheet, _) = Sheet::read(&format!("sep=,\n{}\n{rows}", ["a", "b", "c"][..columns].join(","))).unwrap();
        prop_assert_eq!(Sheet::read(&sheet.to_csv()).unwrap().0, sheet);
    }
}
