//! The pieces of long lines, sent as Docker's log driver `fluentd` sends them.

use std::io::{Read, Write};

use super::refusals::{connect, start};
use crate::harness::{LONG_TIMEOUT, Weight, count, eventually, find_all};

#[test]
fn pieces_are_joined_and_none_is_lost_by_silence_a_kill_or_a_stop() {
    let _turn = Weight::Light.turn();
    let (_directory, mut node, address) = start(&["forward+tcp"], |plan| plan);
    let mut acknowledgement = [0; 8];
    let mut connection = connect(address);
    connection.write_all(&[piece("a", 1, "one ", false), piece("b", 1, "silent", false)].concat()).unwrap();
    connection.write_all(&piece("a", 2, "line", false)).unwrap();
    eventually(LONG_TIMEOUT, "both lines are stored", || (count(&node.client(), ALL) == 2).then_some(()));

    // With `fluentd-request-ack`, Docker sends the next piece only after the acknowledgement.
    connection.write_all(&piece("c", 1, "acknowledged", true)).unwrap();
    connection.read_exact(&mut acknowledgement).unwrap();
    node.kill9();
    node.restart();

    let mut connection = connect(address);
    connection.write_all(b"\x94\xa1t\0\x81\xa3log\xa5plain\x81\xa5chunk\xa2id").unwrap();
    connection.read_exact(&mut acknowledgement).unwrap();
    connection.write_all(&piece("d", 1, "stopped", false)).unwrap();
    assert!(node.terminate().success());
    node.restart();
    let found: Vec<String> = find_all(&node.client(), ALL).lines.into_keys().collect();
    assert_eq!(found, ["acknowledged", "one line", "plain", "silent", "stopped"]);
    assert_eq!(count(&node.client(), &format!(r#"{ALL} | partial_last="false""#)), 3);
}

/// Returns a message with the first or the second of two pieces.
fn piece(id: &str, ordinal: u8, log: &str, is_acknowledged: bool) -> Vec<u8> {
    let (is_last, ordinal) = ((ordinal == 2).to_string(), ordinal.to_string());
    let texts = [
        "partial_id",
        id,
        "partial_last",
        &is_last,
        "log",
        log,
        "partial_ordinal",
        &ordinal,
        "partial_message",
        "true",
    ];
    let record = texts.map(|text| [&[0xa0 | text.len() as u8], text.as_bytes()].concat()).concat();
    let options: &[u8] = if is_acknowledged { b"\x81\xa5chunk\xa2id" } else { b"\x80" };
    [b"\x94\xa1t\0\x85", &record[..], options].concat()
}

const ALL: &str = r#"{job="fluent"}"#;
