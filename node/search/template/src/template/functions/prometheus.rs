//! Prometheus' functions on queries, samples and addresses.

use std::net::IpAddr;
use std::rc::Rc;

use super::{CallResult, query_escape, text};
use crate::template::arguments::{Arguments, CallError};
use crate::template::scope::Scope;
use crate::template::value::Value;
use crate::template::{AlertData, TemplateSample};
use crate::units::nanoseconds;

/// Returns the samples of an instant query.
pub(super) fn query<'a>(scope: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    let sample = |sample: &'a TemplateSample| {
        let fields = [("Labels".to_owned(), Value::Row(sample)), ("Value".to_owned(), Value::Float(sample.value))];
        Value::Map(Rc::new(fields.into()))
    };
    Ok(Value::List(alert(scope)?.queries.answer(values.text(0)?)?.iter().map(sample).collect()))
}

pub(super) fn first<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    Ok(samples(&values[0])?.first().cloned().ok_or("first() called on vector with no elements")?)
}

pub(super) fn label<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    label_of(&values[1], values.text(0)?).map(Value::text)
}

pub(super) fn value<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    field(&values[0], "Value").cloned()
}

pub(super) fn strvalue<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    label_of(&values[0], "__value__").map(Value::text)
}

pub(super) fn sort_by_label<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    let (name, mut sorted) = (values.text(0)?, samples(&values[1])?.to_vec());
    sorted.sort_by_key(|sample| label_of(sample, name).unwrap_or_default());
    Ok(Value::List(sorted.into()))
}

/// Returns the time of the evaluation in seconds since 1970.
pub(super) fn now<'a>(scope: &mut Scope<'a, '_>, _: Arguments<'_, 'a>) -> CallResult<'a> {
    Ok(Value::Float((scope.row.now().as_nanos() / 1_000_000) as f64 / 1e3))
}

pub(super) fn is_match<'a>(scope: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    Ok(Value::Bool(text::compiled(scope, values.text(0)?)?.is_match(values.text(1)?)))
}

pub(super) fn re_replace_all<'a>(scope: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    (0..3).try_for_each(|at| values.text(at).map(drop))?;
    text::regex_replace_all(scope, Arguments(&[0, 2, 1].map(|at| values[at].clone())))
}

/// Returns the path that opens a query on the page.
pub(super) fn link<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    Ok(Value::text(format!("/?query={}", query_escape(values.text(0)?))))
}

pub(super) fn parse_duration<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    let text = values.text(0)?;
    let (sign, rest) = text.strip_prefix('-').map_or((1.0, text), |rest| (-1.0, rest));
    let seconds = if rest == "0" { Some(0.0) } else { nanoseconds(rest).map(|span| span.as_seconds()) };
    Ok(Value::Float(sign * seconds.ok_or_else(|| format!("not a valid duration string: {text:?}"))?))
}

pub(super) fn strip_port<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    let address = values.text(0)?;
    Ok(Value::text(split_port(address).map_or(address, |(host, _)| host).to_owned()))
}

/// Removes the domain from a host name, and keeps the port. IP addresses stay as they are.
pub(super) fn strip_domain<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    let address = values.text(0)?;
    let (host, port) = split_port(address).unwrap_or((address, ""));
    let name = host.split('.').next().unwrap_or_default();
    Ok(Value::text(match (host.parse::<IpAddr>(), port) {
        (Ok(_), _) => address.to_owned(),
        (Err(_), "") => name.to_owned(),
        (Err(_), _) => format!("{name}:{port}"),
    }))
}

/// Returns a map with the keys `arg0`, `arg1` and so on.
pub(super) fn args<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    // Nested maps could grow beyond any limit, because they share their parts.
    if values.iter().any(|value| matches!(value, Value::Map(map) if map.contains_key("arg0"))) {
        return Err("the result of args cannot be an argument of args".into());
    }
    let fields = values.iter().enumerate().map(|(at, value)| (format!("arg{at}"), value.clone()));
    Ok(Value::Map(Rc::new(fields.collect())))
}

pub(super) fn external_url<'a>(scope: &mut Scope<'a, '_>, _: Arguments<'_, 'a>) -> CallResult<'a> {
    Ok(Value::text(alert(scope)?.external_url))
}

pub(super) fn path_prefix<'a>(scope: &mut Scope<'a, '_>, _: Arguments<'_, 'a>) -> CallResult<'a> {
    let rest = alert(scope)?.external_url.split_once("://").map_or("", |(_, rest)| rest);
    Ok(Value::text(rest.find('/').map_or("", |at| &rest[at..])))
}

fn alert<'a>(scope: &Scope<'a, '_>) -> Result<&'a AlertData<'a>, CallError> {
    let row = scope.row;
    Ok(row.alert().ok_or("only alerting rules have this function")?)
}

fn samples<'v, 'a>(value: &'v Value<'a>) -> Result<&'v [Value<'a>], CallError> {
    let Value::List(samples) = value else {
        return Err(format!("expected the result of query; got {}", value.type_name()).into());
    };
    Ok(samples)
}

fn field<'v, 'a>(sample: &'v Value<'a>, name: &str) -> Result<&'v Value<'a>, CallError> {
    let field = if let Value::Map(fields) = sample { fields.get(name) } else { None };
    field.ok_or_else(|| format!("expected a sample; got {}", sample.type_name()).into())
}

fn label_of<'a>(sample: &Value<'a>, name: &str) -> Result<&'a str, CallError> {
    let &Value::Row(labels) = field(sample, "Labels")? else { return Err("expected a sample".into()) };
    Ok(labels.label(name).unwrap_or_default())
}

/// Splits `host:port` and `[host]:port`.
fn split_port(address: &str) -> Option<(&str, &str)> {
    let (host, port) = address.rsplit_once(':')?;
    let bracketed = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    bracketed.or(Some(host).filter(|host| !host.contains([':', '[', ']']))).map(|host| (host, port))
}
