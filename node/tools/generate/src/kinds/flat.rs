//! Short JSON lines with fixed keys and many different values: 50,000 users, 262,144 addresses, and an id for each line.

use super::super::clock::Time;
use super::super::random::Random;
use super::super::request::{Request, services_on};
use super::super::stream::Stream;
use super::super::words::{ADDRESSES, Address, USERS, put};

pub(crate) fn write(out: &mut String, time: Time<'_>, random: &mut Random, host: u16) -> Stream {
    let request = Request::draw(random, services_on(host));
    put!(
        out,
        r#"{{"ts":"{}.{:03}Z","method":"{}","route":"{}","status":{},"ms":{},"user":"u{}","ip":"{}","id":"{:016x}"}}"#,
        time.text,
        time.millis(),
        request.route.method,
        request.route.pattern(),
        request.status,
        request.micros / 1_000,
        random.rank(USERS),
        Address(random.below(ADDRESSES)),
        random.draw(),
    );
    Stream { service: request.service, level: None, namespace: None, host, pod: None }
}
