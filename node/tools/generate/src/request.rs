//! HTTP requests of a web shop, which several kinds of log describe.

use std::fmt::{self, Write};

use super::random::Random;

/// An HTTP request and its outcome.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Request {
    pub(crate) service: &'static str,
    pub(crate) route: Route,
    /// The number in the path, if the route has one.
    pub(crate) item: u64,
    pub(crate) status: u16,
    pub(crate) micros: u64,
    /// The service's description of the outcome.
    pub(crate) message: &'static str,
}

/// A kind of request that a service answers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Route {
    pub(crate) method: &'static str,
    /// The path. If it ends with a slash, the number of an item follows.
    path: &'static str,
    typical_micros: u64,
}

/// A path with the number of its item, such as `/products/4711`.
pub(crate) struct Path(&'static str, u64);

/// A pattern for paths, such as `/products/:id`.
pub(crate) struct Pattern(&'static str);

impl Request {
    /// Returns a random request to one of `services`.
    pub(crate) fn draw(random: &mut Random, services: &[Service]) -> Self {
        let Service { name, routes } = random.pick(services);
        let route = random.pick(routes);
        let status = status(random, route.method);
        let message = match status {
            401 => "session expired",
            403 => "access denied",
            404 => "no such item",
            429 => "rate limit exceeded",
            502 => "connection refused by upstream",
            503 => "connection pool exhausted",
            504 => "upstream timed out",
            500.. => random.pick(FAILURES),
            _ if random.one_in(FAILOVERS_APART) => "request completed after failover",
            _ => random.pick(SUCCESSES),
        };
        let typical_micros = if status == 504 { 30_000_000 } else { route.typical_micros };
        let micros = random.long_tailed(typical_micros);
        Self { service: name, route, item: random.rank(ITEMS), status, micros, message }
    }

    pub(crate) fn path(&self) -> Path {
        Path(self.route.path, self.item)
    }

    /// Returns the level at which services log the request.
    pub(crate) fn level(&self) -> &'static str {
        match self.status {
            500.. => "error",
            400.. => "warn",
            _ => "info",
        }
    }

    /// Appends the request as `key=value` pairs, without time and level.
    pub(crate) fn write_pairs(&self, out: &mut String, random: &mut Random) {
        write!(
            out,
            "msg=\"{}\" method={} path={} status={} duration={}.{:03}ms bytes={} trace_id={:016x}",
            self.message,
            self.route.method,
            self.path(),
            self.status,
            self.micros / 1_000,
            self.micros % 1_000,
            random.long_tailed(900),
            random.draw(),
        )
        .expect("writing to a string succeeds");
    }
}

impl Route {
    pub(crate) fn pattern(self) -> Pattern {
        Pattern(self.path)
    }
}

impl fmt::Display for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)?;
        if self.0.ends_with('/') { self.1.fmt(f) } else { Ok(()) }
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)?;
        if self.0.ends_with('/') { f.write_str(":id") } else { Ok(()) }
    }
}

/// A service with its routes, the most frequent first.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Service {
    pub(crate) name: &'static str,
    routes: &'static [Route],
}

/// Returns the services that run on a host.
pub(crate) fn services_on(host: u16) -> &'static [Service] {
    let groups = SERVICES.len() / SERVICES_PER_HOST;
    let from = usize::from(host) % groups * SERVICES_PER_HOST;
    &SERVICES[from..from + SERVICES_PER_HOST]
}

fn status(random: &mut Random, method: &str) -> u16 {
    match random.below(10_000) {
        0..10 => 500,
        10..15 => 502,
        15..25 => 503,
        25..28 => 504,
        28..40 => 429,
        40..60 => 403,
        60..100 => 401,
        100..300 => 404,
        300..900 if method == "GET" => 304,
        _ if method == "POST" => 201,
        _ => 200,
    }
}

const fn route(method: &'static str, path: &'static str, typical_micros: u64) -> Route {
    Route { method, path, typical_micros }
}

pub(crate) const SERVICES: &[Service] = &[
    Service {
        name: "catalog",
        routes: &[
            route("GET", "/products/", 3_000),
            route("GET", "/categories/", 8_000),
            route("GET", "/products", 20_000),
            route("PUT", "/products/", 15_000),
        ],
    },
    Service {
        name: "cart",
        routes: &[
            route("GET", "/cart", 2_000),
            route("POST", "/cart/items", 6_000),
            route("DELETE", "/cart/items/", 5_000),
        ],
    },
    Service { name: "search", routes: &[route("GET", "/search", 45_000), route("GET", "/suggestions", 9_000)] },
    Service {
        name: "checkout",
        routes: &[
            route("POST", "/orders", 120_000),
            route("GET", "/orders/", 7_000),
            route("POST", "/payments", 350_000),
        ],
    },
    Service {
        name: "account",
        routes: &[
            route("GET", "/users/", 4_000),
            route("POST", "/sessions", 90_000),
            route("DELETE", "/sessions/", 3_000),
            route("PUT", "/users/", 12_000),
        ],
    },
    Service {
        name: "recommendation",
        routes: &[route("GET", "/recommendations/", 60_000), route("POST", "/ratings", 8_000)],
    },
    Service { name: "shipping", routes: &[route("GET", "/shipments/", 9_000), route("POST", "/shipments", 70_000)] },
    Service { name: "notification", routes: &[route("POST", "/emails", 30_000), route("GET", "/emails/", 5_000)] },
];
const SERVICES_PER_HOST: usize = 4;
/// Average number of requests between two that were served by a stand-in.
const FAILOVERS_APART: u64 = 200_000;
/// Number of products, users, orders and so on.
const ITEMS: u64 = 100_000;
const SUCCESSES: &[&str] = &[
    "request completed",
    "served from cache",
    "request completed after cache miss",
    "request completed after 1 retry",
    "request completed with stale data",
];
const FAILURES: &[&str] = &[
    "deadlock detected, transaction rolled back",
    "connection reset by peer",
    "database is read-only",
    "out of memory",
];
