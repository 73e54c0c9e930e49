//! Access log of a web server, in the "combined" format of Apache and nginx.

use std::fmt::Write;

use super::super::clock::Time;
use super::super::random::Random;
use super::super::request::{Request, SERVICES};
use super::super::stream::Stream;

pub(crate) fn write(out: &mut String, time: Time<'_>, random: &mut Random, host: u16) -> Stream {
    let request = Request::draw(random, SERVICES);
    let client = random.rank(CLIENTS);
    let bytes = if request.status == 304 { 0 } else { random.long_tailed(4_000) };
    write!(
        out,
        "10.{}.{}.{} - - [{}] \"{} {} HTTP/1.1\" {} {bytes} \"{}\" \"{}\"",
        client >> 16,
        client >> 8 & 255,
        client & 255,
        time.text,
        request.route.method,
        request.path(),
        request.status,
        random.pick(REFERRERS),
        if random.one_in(SCANS_APART) { SCANNER } else { random.pick(AGENTS) },
    )
    .expect("writing to a string succeeds");
    Stream { service: "nginx", level: None, namespace: None, host, pod: None }
}

/// Number of different clients.
const CLIENTS: u64 = 1 << 18;
/// Average number of requests between two of a scanner for vulnerabilities.
const SCANS_APART: u64 = 200_000;
const SCANNER: &str = "Mozilla/5.00 (Nikto/2.5.0) (Evasions:None) (Test:000562)";
const REFERRERS: &[&str] = &[
    "-",
    "https://shop.example/",
    "https://shop.example/search?q=shoes",
    "https://search.example/",
    "https://shop.example/sale",
    "https://news.example/best-running-shoes",
];
const AGENTS: &[&str] = &[
    "Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/143.0.0.0 Safari/537.36",
    "Mozilla/5.0 (iPhone; CPU iPhone OS 18_7 like Mac OS X) AppleWebKit/605.1.15 (KHTML, like Gecko) Version/26.1 Mobile/15E148 Safari/604.1",
    "Mozilla/5.0 (Linux; Android 10; K) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/143.0.0.0 Mobile Safari/537.36",
    "Mozilla/5.0 (X11; Linux x86_64; rv:146.0) Gecko/20100101 Firefox/146.0",
    "Mozilla/5.0 (compatible; Googlebot/2.1; +http://www.google.com/bot.html)",
    "okhttp/5.3.2",
    "curl/8.17.0",
    "kube-probe/1.34",
];
