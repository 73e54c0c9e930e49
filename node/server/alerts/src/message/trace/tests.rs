//! Checks that traces of each language keep their exceptions.

use super::*;
use crate::message::text::one_line;

#[test]
fn a_trace_keeps_its_exceptions_as_it_is_and_in_json_and_when_it_is_shortened_again() {
    for (trace, frame, expected) in [
        (
            "ERROR failed\nTraceback (most recent call last):\nFRAMESKeyError: 'id'\n\nDuring handling of the above \
             exception, another exception occurred:\n\nTraceback (most recent call last):\nFRAMESshop.OutOfStock: item 7",
            "  File \"/srv/shop/a.py\", line 4, in f\n    raise ValueError(\"x\")\n    ^^^^^\n",
            &["shop.OutOfStock: item 7", "KeyError: 'id'"][..],
        ),
        (
            "Traceback (most recent call last):\nFRAMESpsycopg2.errors.UniqueViolation: duplicate key LONG\nDETAIL: LONG",
            "  File \"/srv/shop/a.py\", line 4, in f\n    except KeyError:\n",
            &["psycopg2.errors.UniqueViolation: duplicate key"],
        ),
        (
            "ERROR LONG\nshop.Failed: order 7 LONG\nFRAMESCaused by: a.Wrapper: b\nFRAMESCaused by: java.net.ConnectException: \
             refused\nFRAMES\t... 9 more",
            "\tat shop.ErrorHandler.handle(ErrorHandler.java:2)\n",
            &["java.net.ConnectException: refused", "shop.Failed: order 7"],
        ),
        (
            "LONG\npanic: runtime error: index out of range\n\ngoroutine 1 [running]:\nFRAMESexit status 2",
            "main.f(0x1)\n\t/srv/a.go:4 +0x3b\n",
            &["panic: runtime error: index out of range"],
        ),
        (
            "/srv/a.js:1\nLONG\n^\n\nError: no order\nFRAMES  [cause]: TypeError: x is undefined\nFRAMES}\n\nNode.js v20.1.0",
            "    at Object.f (/srv/a.js:1:15)\n",
            &["TypeError: x is undefined", "Error: no order"],
        ),
        (
            "fail: Shop[1] LONG\nSystem.InvalidOperationException: no LONG\n ---> System.IO.IOException: disk\nFRAMES",
            "   at Shop.Orders.Find() in /src/Orders.cs:line 7\n",
            &["System.IO.IOException: disk", "System.InvalidOperationException: no"],
        ),
        (
            "a.rb:2:in `f': cannot pay LONG (Shop::Declined)\nFRAMES",
            "\tfrom /srv/shop/a.rb:2:in `g'\n",
            &["(Shop::Declined)", "cannot pay"],
        ),
    ] {
        let trace = trace.replace("FRAMES", &frame.repeat(40)).replace("LONG", &"é text ".repeat(100));
        let json = format!(r#"{{"a":"{}","stack":{},"z":1}}"#, "b".repeat(600), serde_json::Value::from(&*trace));
        for text in [&trace, &json] {
            let short = shorten(text, 500);
            assert!(short.len() <= 500 && expected.iter().all(|words| short.contains(words)), "{expected:?}: {short}");
            let shorter = shorten(&one_line(&short), 155);
            assert!(shorter.len() <= 155 && shorter.contains(expected[0]), "{expected:?}: {shorter}");
        }
    }
}

#[test]
fn the_frames_next_to_the_exception_fill_the_rest() {
    let frames = |pattern: &str| String::from_iter((10..50).map(|at| pattern.replace('N', &at.to_string())));
    let python = format!("failed\nTraceback (most recent call last):\n{}OSError: x", frames("  File \"a\", line N\n"));
    assert_eq!(shorten(&python, 150).lines().next_back(), Some("OSError: x"));
    assert!(shorten(&python, 150).starts_with("failed … ") && shorten(&python, 150).contains("line 48\n  File"));
    let java = format!("a.BException: x\n{}", frames("\tat a.B.c(B.java:N)\n"));
    assert_eq!(shorten(&java, 70), "a.BException: x\n\tat a.B.c(B.java:10)\n\tat a.B.c(B.java:11) … ");
}

#[test]
fn other_lines_keep_their_beginning_and_every_limit_holds() {
    assert_eq!(shorten("one two\nthree", 10), "one two…");
    let text = "éError: é\n\n \\n … Caused by:\n\té (A)\n  File \"é\", line 1\né".repeat(9);
    (3..text.len()).for_each(|bytes_max| assert!(shorten(&text, bytes_max).len() <= bytes_max));
    assert_eq!(shorten(&" \n".repeat(9), 5), " \n…");
}
