//! A fake node for tests, which gives prepared answers to pushes.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;

/// One request that the fake node received: its first line and its decompressed body.
pub(super) type Seen = (String, String);

/// Accepts one connection and answers one request. The answer has the form `STATUS;HEADER|TEXT`; header and text can be
/// missing.
pub(super) fn serve(listener: &TcpListener, answer: &str) -> Seen {
    let mut stream = BufReader::new(listener.accept().unwrap().0);
    let mut head = Vec::new();
    loop {
        let mut line = String::new();
        stream.read_line(&mut line).unwrap();
        if line.trim().is_empty() {
            break;
        }
        head.push(line.trim().to_owned());
    }
    let length =
        head.iter().find_map(|line| line.to_lowercase().strip_prefix("content-length: ")?.parse().ok()).unwrap();
    let mut body = vec![0; length];
    stream.read_exact(&mut body).unwrap();
    let (status, said) = answer.split_once('|').unwrap_or((answer, ""));
    let (status, headers) = status.split_once(';').unwrap_or((status, "x: y"));
    let length = said.len();
    let reply =
        format!("HTTP/1.1 {status}\r\n{headers}\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n{said}");
    stream.get_mut().write_all(reply.as_bytes()).unwrap();
    let body = snap::raw::Decoder::new().decompress_vec(&body).unwrap();
    (head.swap_remove(0), String::from_utf8_lossy(&body).into_owned())
}
