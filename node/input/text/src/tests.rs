//! Text as programs, editors and consoles write it.

use proptest::collection::vec;
use proptest::prelude::{any, prop_assert_eq, prop_oneof, proptest};
use proptest::sample::select;

use super::*;

/// Returns the lines that are not empty, if the bytes arrive in pieces.
fn split(encoding: &str, bytes: &[u8], piece_bytes: usize, line_bytes_max: usize) -> Vec<String> {
    let mut splitter = Splitter::new(parse_encoding(encoding).unwrap(), line_bytes_max);
    let (mut pending, mut lines) = (Vec::new(), Vec::new());
    for piece in bytes.chunks(piece_bytes).chain([&[][..]]) {
        pending.extend_from_slice(piece);
        let mut taken = 0;
        for line in splitter.lines(&pending, piece.is_empty()) {
            taken += line.length;
            lines.extend((!line.text.is_empty()).then(|| line.text.into_owned()));
        }
        pending.drain(..taken);
    }
    assert_eq!(pending, b"");
    lines
}

fn check(bytes: &[u8], expected: &[&str]) {
    for piece_bytes in [1, 2, 7, 1 << 20] {
        assert_eq!(split("", bytes, piece_bytes, 1 << 20), expected, "{piece_bytes}: {}", bytes.escape_ascii());
    }
}

/// Returns text in UTF-8, and in each encoding that has a mark.
fn encodings(text: &str) -> [Vec<u8>; 4] {
    let marked = format!("\u{feff}{text}");
    let utf16 = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect();
    [text.into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes), marked.clone().into()]
}

/// Checks text with each line end, in each encoding, and after a hole.
fn check_variants(text: &str, expected: &[&str]) {
    for end in ["\n", "\r\n", "\r"] {
        for bytes in encodings(&text.replace('\n', end)) {
            check(&bytes, expected);
            check(&[&[0; 6][..], &bytes].concat(), expected);
        }
    }
}

#[test]
fn the_variants_of_a_text_log_have_the_same_lines() {
    let lines = ["10:00 Größe: 5 €", "10:01 café", "  “at” main"];
    check_variants(&lines.join("\n"), &lines);
    check_variants(&format!("{}\n\n", lines.join("\n\n")), &lines);
}

#[test]
fn each_object_of_an_export_is_a_line() {
    let objects = [r#"{"a":"é } \" \\","b":[{"c":1}]}"#, r#"{"d":null}"#];
    let values = objects.map(|object| serde_json::from_str::<serde_json::Value>(object).unwrap());
    let pretty = values.each_ref().map(|value| format!("{value:#}"));
    for export in [
        objects.join("\n"),
        format!("[{}]", objects.join(",")),
        format!("[\n{}\n]\n", objects.join(",\n")),
        format!("[{}]\n[{}]\n", objects[0], objects[1]),
        format!("[{}", pretty.join(", ")),
        serde_json::to_string_pretty(&values).unwrap(),
        pretty.join("\n"),
        pretty.join("\n\n"),
        pretty.concat(),
    ] {
        check_variants(&export, &objects);
    }
    let commented = format!("// exported\n[{}]", pretty.join(","));
    assert_eq!(split("", commented.as_bytes(), 999, 999), ["// exported", objects[0], objects[1]]);
    assert_eq!(split("", objects.concat().as_bytes(), 999, 999), objects);
}

#[test]
fn the_constants_of_python_and_trailing_commas_do_not_divide_an_object() {
    for value in ["NaN", "Infinity", "-Infinity", "-1.5e+3", r#"[NaN,"NaN,}",]"#, "1,"] {
        let export = format!("[\n {{\n  \"a\": 1\n }},\n {{\n  \"a\": {value}\n }},\n {{\n  \"a\": 3\n }}\n]");
        check_variants(&export, &[r#"{"a":1}"#, &format!(r#"{{"a":{value}}}"#), r#"{"a":3}"#]);
    }
}

#[test]
fn other_text_stays_as_it_is() {
    for lines in [
        &["[2026-12-25 10:00:00] a", "]"][..],
        &["[{main}] INFO a", "[", ","],
        &["[1,2]", "[3]"],
        &["[]"],
        &["["],
        &["{\"a\": 1} and text", " {\"b\": 2} x"],
        &["config:", "{", "  \"a\": 1", "}"],
        &["{", "  \"cut\": [", "    1,"],
        &["start", "\r 10%\r 50%\r100%", "end"],
        &["\x1b[31mERROR\x1b[0m a", "   ", "a\0b"],
    ] {
        check(lines.join("\n").as_bytes(), lines);
    }
    assert_eq!(split("", b"[{\"a\":1}] text\n10%\r100%\n", 99, 99), ["[{\"a\":1}] text", "10%\r100%"]);
    check(
        b"{\n \"cut\": 1,\n{\n \"a\": 1\n}\npanic: x\n{\n \"b\": 2\n}",
        &["{", " \"cut\": 1,", "{\"a\":1}", "panic: x", "{\"b\":2}"],
    );
}

#[test]
fn invalid_bytes_are_kept_and_each_line_may_have_a_mark() {
    check(b"gr\xfcn\ngr\xc3\xbcn\r\r\n\xef\xbb\xbfb\n\0\0\0c\0\0\n", &[r"gr\xfcn", "grün", "b", "c"]);
    check(b"\0\0\0\0\0odd hole\n", &["odd hole"]);
    check(b"gr\xc3\xbcn \xe4\ncut \xe2\x82\nno text \xff", &[r"grün \xe4", r"cut \xe2\x82", r"no text \xff"]);
    assert_eq!(decode_line(None, &b"\xfc\xc3\xbc".repeat(999)).0, r"\xfcü".repeat(999));
}

#[test]
fn utf16_without_a_mark_has_no_lines_until_it_is_named() {
    for line in ["10:00 连接数据库失败，正在重新尝试连接", "10:00:01 そうですね……それでは上へ", "пароль=secret"]
    {
        let [_, little, big, _] = encodings(&format!("{line}\r\n"));
        for (name, marked) in [("utf-16le", little), ("utf-16be", big)] {
            let mut splitter = Splitter::new(None, 999);
            assert!(splitter.lines(&marked[2..], true).next().is_none() && splitter.is_unmarked(), "{line}");
            assert_eq!(split(name, &marked[2..], 1, 999), [line]);
            check(&marked, &[line]);
        }
    }
}

#[test]
fn lines_that_are_appended_in_another_encoding_hide_no_secret_and_are_reported() {
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    let long = "10:00 a line in UTF-8\n".repeat(60);
    for (bytes, last) in [
        ([long.as_bytes(), &utf16("10:01 first\r\n10:02 pw=Größe\r\n")].concat(), r"10:02 pw=Gr\xf6\xdfe"),
        ([&b"one\n"[..], &utf16("\u{feff}two\n")].concat(), r"\xff\xfetwo"),
        ([&utf16("\u{feff}10:00 café 日本\r\n"), "10:01 café 日本\r\n".as_bytes()].concat(), "10:01 café 日本"),
        ([&utf16("\u{feff}10:00 first\r\n"), "10:01 grün appended\n".as_bytes()].concat(), "10:01 grün appended"),
    ] {
        let mut splitter = Splitter::new(None, 999);
        let line = splitter.lines(&bytes, true).filter(|line| !line.is_blank()).last().unwrap();
        assert_eq!((&*line.text, line.is_misencoded), (last, true));
    }
}

#[test]
fn a_named_encoding_applies_unless_there_is_a_mark() {
    for (encoding, bytes, expected, is_misencoded) in [
        ("cp1251", &b"\xe4\xe0"[..], "да", false),
        ("latin-1", b"\xc3\xbc", "Ã¼", false),
        ("latin1", b"\xef\xbb\xbf\xc3\xbc", "ü", false),
        ("utf-16-le", b"\x0a\x4e", "上", false),
        ("utf_8", b"gr\xfcn", r"gr\xfcn", true),
        ("auto", b"gr\xfcn", r"gr\xfcn", true),
        ("shift_jis", b"\x93\xfa\x93 a\x93", r"日\x93 a\x93", true),
        ("utf-16le", b"a\0\0\xd8b\0", r"a\x00\xd8b", true),
    ] {
        let line = Splitter::new(parse_encoding(encoding).unwrap(), 99).lines(bytes, true).next().unwrap();
        assert_eq!((&*line.text, line.is_misencoded), (expected, is_misencoded), "{encoding}");
    }
    assert!(parse_encoding("klingon").is_err());
}

#[test]
fn a_long_line_is_cut_between_characters() {
    let line = "ab😀€".repeat(30);
    for bytes in &encodings(&line) {
        let pieces = split("", bytes, 5, 16);
        assert!(pieces.len() > 9 && pieces.concat() == line, "{pieces:?}");
    }
}

#[test]
fn an_export_can_be_larger_than_a_line_and_continues_after_any_object() {
    let export = format!("[{}]", [r#"{"a":1}"#; 99].join(","));
    assert_eq!(split("", export.as_bytes(), 10, 30), [r#"{"a":1}"#; 99]);
    let mut splitter = Splitter::new(None, 999);
    splitter.set_head(&export.as_bytes()[..20]);
    assert_eq!(splitter.lines(&export.as_bytes()[9..], true).filter(|line| line.text == r#"{"a":1}"#).count(), 98);
}

#[test]
fn a_whole_file_is_decoded() {
    for end in ["\n", "\r"] {
        for bytes in encodings(&"[node]\nname = \"é\"\n".replace('\n', end)) {
            assert_eq!(decode(&bytes).unwrap(), "[node]\nname = \"é\"\n");
        }
    }
}

#[test]
fn binary_files_are_not_text() {
    assert!(encodings("one\ntwo\n").iter().all(|bytes| is_text(bytes)));
    for (head, expected) in [
        (&b"\0\0\0after a truncation\n"[..], true),
        (b"before\n\0\0\0after a crash\n", true),
        (b"a string of C\0\n", true),
        (b"app.log\0\0\0\0ustar a line\n", false),
        (b"SQLite format 3\0\x10\0\x01\x01", false),
        (b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR", false),
        (b"\0\0\0\x18ftypmp42\0\0\0\0", false),
    ] {
        assert_eq!(is_text(head), expected, "{}", head.escape_ascii());
    }
}

#[test]
fn colours_are_removed() {
    for (line, plain) in [("\x1b[1;31mERROR\x1b[0m a", "ERROR a"), ("a\x1b(B\x1b[m\x1b[K", "a"), ("a\x1b[3", "a")] {
        assert_eq!(without_colours(line.as_bytes()), plain.as_bytes());
    }
}

proptest! {
    #[test]
    fn every_byte_is_consumed(
        name in select(vec!["utf-8", "utf-16be", "gb18030", "iso-2022-jp"]),
        start in select(vec![&b""[..], b"\xff\xfe", b"[{\"", b"{\n\""]),
        rest in vec(prop_oneof![1 => any::<u8>(), 9 => select(&b"[]{}\"\":,1\n\r\0\0"[..])], 0..60),
        piece_bytes in 1..30usize,
    ) {
        split(name, &[start, &rest].concat(), piece_bytes, 16);
    }

    #[test]
    fn lines_survive_a_round_trip(lines in vec("[^\r\n\0\u{feff}]{1,20}", 0..9), piece_bytes in 1..30usize) {
        let text = format!("first\n{}", lines.join("\n"));
        prop_assert_eq!(&split("", text.as_bytes(), piece_bytes, 999)[1..], &lines[..]);
    }
}

#[test]
fn a_saved_file_has_the_same_text_in_each_encoding() {
    for bytes in encodings("pässword\r\n") {
        assert_eq!(read_all(&bytes[..], 100).unwrap(), "pässword\r\n");
        assert_eq!(read_line(&bytes[..]).unwrap(), "pässword\r\n");
    }
    for (bytes, text) in [("\u{feff}a\n\u{feff}b", "a\nb"), (" a\tb \n\n", " a\tb \n\n")] {
        assert_eq!(decode(bytes.as_bytes()).unwrap(), text);
    }
    for (bytes, line, column) in [(&b"a\np\xe4ss"[..], 2, 2), (b"a\0b\0", 1, 2), (b"\xff\xfe\0\0a\0\0\0", 1, 1)] {
        assert_eq!(decode(bytes), Err(NotText { line, column }));
    }
    assert!(read_all(&b"abc"[..], 2).unwrap_err().to_string().contains("more than 2 bytes"));
}
