//! Performs a call: one line of text that describes a command or a request.
//!
//! Spaces separate words, except between single quotes. `\n` is a line break.
//!
//! | call | meaning |
//! |---|---|
//! | `logmesh WORD…` | runs the command |
//! | `METHOD PATH WORD…` | sends a request; a word is a parameter `name=value`, a header `Name:value`, or `<body` |
//! | `TAIL WORD…` | reads the first entries of a tail with these parameters |

use std::collections::BTreeMap;
use std::process::{Command, Stdio};

use ureq::http::Request;

use crate::harness::{Client, Received, Reply, SHORT_TIMEOUT, Tail};

/// The result of a call.
#[derive(Default)]
pub(super) struct Outcome {
    /// The HTTP status or the exit code.
    pub(super) status: i32,
    pub(super) headers: BTreeMap<String, String>,
    /// The body or the standard output.
    pub(super) text: String,
}

/// Splits a call into words.
pub(super) fn words(call: &str) -> Vec<String> {
    let mut is_quoted = false;
    let is_border = |letter| {
        is_quoted ^= letter == '\'';
        letter == ' ' && !is_quoted
    };
    call.split(is_border).map(|word| word.replace('\'', "").replace("\\n", "\n")).collect()
}

/// Runs a command.
pub(super) fn outcome_of(command: &mut Command) -> Outcome {
    let output = command.stdin(Stdio::null()).output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    Outcome { status: output.status.code().unwrap(), text, ..Outcome::default() }
}

/// Sends a request. Adds `token` unless the words contain another one.
pub(super) fn request(client: &Client, token: Option<&String>, words: &[String]) -> Outcome {
    let (mut request, mut body) = (Request::builder().method(words[0].as_str()), "");
    let mut query = form_urlencoded::Serializer::new(String::new());
    for word in &words[2..] {
        if let Some(text) = word.strip_prefix('<') {
            body = text;
        } else if word.starts_with(char::is_uppercase) {
            let (name, value) = word.split_once(':').unwrap();
            request = request.header(name, value);
        } else {
            query.extend_pairs(word.split_once('='));
        }
    }
    if let Some(token) = token.filter(|_| !request.headers_ref().unwrap().contains_key("authorization")) {
        request = request.header("authorization", format!("Bearer {token}"));
    }
    let request = request.uri(client.url(&format!("{}?{}", words[1], query.finish())));
    let response = match words[0].as_str() {
        "POST" | "PUT" => client.agent().run(request.body(body).unwrap()),
        _ => client.agent().run(request.body(()).unwrap()),
    };
    let reply = Reply::read(response.unwrap()).unwrap();
    let headers = reply.headers.iter().map(|(name, value)| (name.to_string(), value.to_str().unwrap().to_owned()));
    Outcome { status: reply.status.into(), headers: headers.collect(), text: reply.text() }
}

/// Returns the first frame of a tail that has entries.
pub(super) fn tail(client: &Client, words: &[String]) -> Outcome {
    let params: Vec<(&str, &str)> = words.iter().filter_map(|word| word.split_once('=')).collect();
    let (mut tail, mut received) = (Tail::open(client, &params, &[]).unwrap(), Received::default());
    tail.read_until(&mut received, SHORT_TIMEOUT, "an entry", |received| !received.times.is_empty());
    Outcome { status: 101, text: received.frame.to_string(), ..Outcome::default() }
}
