//! Java services that log with Logback. Each error is one entry with its stack trace.

use std::fmt::Write;

use super::super::clock::Time;
use super::super::random::Random;
use super::super::request::{Request, services_on};
use super::super::stream::Stream;

pub(crate) fn write(out: &mut String, time: Time<'_>, random: &mut Random, host: u16) -> Stream {
    let request = Request::draw(random, services_on(host));
    let (level, shown) = match request.status {
        500.. => ("error", "ERROR"),
        400.. => ("warn", "WARN "),
        _ => ("info", "INFO "),
    };
    let service = request.service;
    write!(
        out,
        "{},{:03} {shown} [http-nio-8080-exec-{}] com.example.{service}.RequestFilter - {}: {} {} {} in {} ms",
        time.text,
        time.millis(),
        1 + random.below(THREADS),
        request.message,
        request.route.method,
        request.path(),
        request.status,
        request.micros / 1_000,
    )
    .expect("writing to a string succeeds");
    if level == "error" {
        write_stack_trace(out, &request, random);
    }
    Stream { service, level: Some(level), namespace: None, host, pod: None }
}

/// Appends an exception, the frames where it was thrown, and its cause.
fn write_stack_trace(out: &mut String, request: &Request, random: &mut Random) {
    let (service, exception) = (request.service, random.pick(EXCEPTIONS));
    write!(out, "\n{exception}: {}", request.message).expect("writing to a string succeeds");
    for frame in random.pick(FRAMES) {
        write!(out, "\n\tat com.example.{service}.{frame}").expect("writing to a string succeeds");
    }
    for frame in SERVER_FRAMES {
        write!(out, "\n\tat {frame}").expect("writing to a string succeeds");
    }
    let [cause, frame] = random.pick(CAUSES);
    write!(out, "\nCaused by: {cause}\n\tat {frame}\n\t... {} more", 12 + random.below(40))
        .expect("writing to a string succeeds");
}

const THREADS: u64 = 200;
const EXCEPTIONS: &[&str] = &[
    "org.springframework.dao.QueryTimeoutException",
    "java.lang.IllegalStateException",
    "org.springframework.web.client.ResourceAccessException",
    "java.lang.NullPointerException",
];
/// The frames of the service itself, for different errors.
const FRAMES: &[&[&str]] = &[
    &["Repository.find(Repository.java:87)", "Controller.show(Controller.java:41)"],
    &[
        "Repository.save(Repository.java:132)",
        "Transaction.commit(Transaction.java:58)",
        "Controller.create(Controller.java:73)",
    ],
    &[
        "client.RemoteClient.call(RemoteClient.java:210)",
        "client.Retry.run(Retry.java:33)",
        "Controller.show(Controller.java:45)",
    ],
];
const SERVER_FRAMES: &[&str] = &[
    "java.base/jdk.internal.reflect.DirectMethodHandleAccessor.invoke(DirectMethodHandleAccessor.java:103)",
    "java.base/java.lang.reflect.Method.invoke(Method.java:580)",
    "org.springframework.web.servlet.FrameworkServlet.service(FrameworkServlet.java:885)",
    "org.apache.catalina.core.ApplicationFilterChain.doFilter(ApplicationFilterChain.java:138)",
    "org.apache.tomcat.util.net.NioEndpoint$SocketProcessor.doRun(NioEndpoint.java:1741)",
    "java.base/java.lang.Thread.run(Thread.java:1583)",
];
/// Exceptions that caused others, and where they were thrown.
const CAUSES: &[[&str; 2]] = &[
    [
        "java.net.SocketTimeoutException: Read timed out",
        "java.base/sun.nio.ch.NioSocketImpl.timedRead(NioSocketImpl.java:278)",
    ],
    [
        "java.sql.SQLTransientConnectionException: HikariPool-1 - Connection is not available, request timed out after 30000ms.",
        "com.zaxxer.hikari.pool.HikariPool.createTimeoutException(HikariPool.java:686)",
    ],
    ["java.net.ConnectException: Connection refused", "java.base/sun.nio.ch.Net.pollConnect(Native Method)"],
];
