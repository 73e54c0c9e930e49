//! All functions that templates can call: those of Go, those documented for LogQL, and in alerts those of Prometheus.

mod humanize;
mod math;
mod prometheus;
mod text;
mod times;

use std::fmt;

use super::arguments::{Arguments, CallError};
use super::builtins;
use super::scope::Scope;
use super::tree::Dialect;
use super::value::Value;
pub(super) use text::query_escape;

/// A function of the template language.
pub(super) struct Function {
    pub(super) name: &'static str,
    /// Minimum number of arguments.
    pub(super) least: usize,
    /// Maximum number of arguments.
    pub(super) most: usize,
    pub(super) body: Body,
}

pub(super) type CallResult<'a> = Result<Value<'a>, CallError>;

/// The implementation of a function.
pub(super) type Body = for<'a> fn(&mut Scope<'a, '_>, Arguments<'_, 'a>) -> CallResult<'a>;

impl fmt::Debug for Function {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

impl Function {
    /// Returns the error message for a wrong number of arguments.
    pub(super) fn arity_error(&self, count: usize) -> Option<String> {
        let (name, least) = (self.name, self.least);
        if self.most == ANY && count < least {
            return Some(format!("wrong number of args for {name}: want at least {least} got {count}"));
        }
        if count < least || count > self.most {
            return Some(format!("wrong number of args for {name}: want {least} got {count}"));
        }
        None
    }
}

/// Returns the function with this name.
pub(super) fn named(name: &str, dialect: Dialect) -> Option<&'static Function> {
    let preferred = if dialect == Dialect::Alert { ALERT_FUNCTIONS } else { &[] };
    preferred.iter().chain(FUNCTIONS).find(|function| function.name == name)
}

const ANY: usize = usize::MAX;

const fn function(name: &'static str, least: usize, most: usize, body: Body) -> Function {
    Function { name, least, most, body }
}

/// All functions: Go's own, then those of LogQL's documentation in its order, and finally the deprecated names.
static FUNCTIONS: &[Function] = &[
    function("and", 1, ANY, builtins::last),
    function("call", 1, ANY, builtins::call),
    function("eq", 1, ANY, builtins::eq),
    function("ge", 2, 2, builtins::ge),
    function("gt", 2, 2, builtins::gt),
    function("html", 0, ANY, builtins::html),
    function("index", 1, ANY, builtins::index),
    function("js", 0, ANY, builtins::js),
    function("le", 2, 2, builtins::le),
    function("len", 1, 1, builtins::len),
    function("lt", 2, 2, builtins::lt),
    function("ne", 2, 2, builtins::ne),
    function("not", 1, 1, builtins::not),
    function("or", 1, ANY, builtins::last),
    function("print", 0, ANY, builtins::print),
    function("printf", 1, ANY, builtins::printf),
    function("println", 0, ANY, builtins::println),
    function("slice", 1, ANY, builtins::slice),
    function("urlquery", 0, ANY, builtins::urlquery),
    function("__line__", 0, 0, times::line),
    function("__timestamp__", 0, 0, times::timestamp),
    function("date", 2, 2, times::date),
    function("duration", 1, 1, times::duration),
    function("duration_seconds", 1, 1, times::duration),
    function("now", 0, 0, times::now),
    function("toDate", 2, 2, times::to_date),
    function("toDateInZone", 3, 3, times::to_date_in_zone),
    function("unixEpoch", 1, 1, times::unix_epoch),
    function("unixEpochMillis", 1, 1, times::unix_epoch_millis),
    function("unixEpochNanos", 1, 1, times::unix_epoch_nanos),
    function("unixToTime", 1, 1, times::unix_to_time),
    function("alignLeft", 2, 2, text::align_left),
    function("alignRight", 2, 2, text::align_right),
    function("b64enc", 1, 1, text::b64enc),
    function("b64dec", 1, 1, text::b64dec),
    function("bytes", 1, 1, math::bytes),
    function("default", 1, ANY, text::default),
    function("fromJson", 1, 1, text::from_json),
    function("lower", 1, 1, text::lower),
    function("indent", 2, 2, text::indent),
    function("nindent", 2, 2, text::nindent),
    function("repeat", 2, 2, text::repeat),
    function("replace", 3, 3, text::replace),
    function("substr", 3, 3, text::substr),
    function("title", 1, 1, text::title),
    function("trim", 1, 1, text::trim),
    function("trimAll", 2, 2, text::trim_all),
    function("trimPrefix", 2, 2, text::trim_prefix),
    function("trimSuffix", 2, 2, text::trim_suffix),
    function("trunc", 2, 2, text::trunc),
    function("upper", 1, 1, text::upper),
    function("urlencode", 1, 1, text::urlencode),
    function("urldecode", 1, 1, text::urldecode),
    function("contains", 2, 2, text::contains),
    function("hasPrefix", 2, 2, text::has_prefix),
    function("hasSuffix", 2, 2, text::has_suffix),
    function("add", 0, ANY, math::add),
    function("addf", 0, ANY, math::addf),
    function("ceil", 1, 1, math::ceil),
    function("div", 2, 2, math::div),
    function("divf", 1, ANY, math::divf),
    function("float64", 1, 1, math::float64),
    function("floor", 1, 1, math::floor),
    function("int", 1, 1, math::int),
    function("max", 1, ANY, math::max),
    function("maxf", 1, ANY, math::maxf),
    function("min", 1, ANY, math::min),
    function("minf", 1, ANY, math::minf),
    function("mul", 1, ANY, math::mul),
    function("mulf", 1, ANY, math::mulf),
    function("mod", 2, 2, math::modulo),
    function("round", 2, ANY, math::round),
    function("sub", 2, 2, math::sub),
    function("subf", 1, ANY, math::subf),
    function("count", 2, 2, text::count),
    function("regexReplaceAll", 3, 3, text::regex_replace_all),
    function("regexReplaceAllLiteral", 3, 3, text::regex_replace_all_literal),
    // Additions to Loki's functions.
    function("linePattern", 1, 1, text::line_pattern),
    function("mergeIds", 1, 1, text::merge_ids),
    function("ToLower", 1, 1, text::lower),
    function("ToUpper", 1, 1, text::upper),
    function("Replace", 4, 4, text::replace_some),
    function("Trim", 2, 2, text::trim_cutset),
    function("TrimLeft", 2, 2, text::trim_left),
    function("TrimRight", 2, 2, text::trim_right),
    function("TrimPrefix", 2, 2, text::trim_prefix_of),
    function("TrimSuffix", 2, 2, text::trim_suffix_of),
    function("TrimSpace", 1, 1, text::trim),
];

/// The functions of Prometheus' "Template reference", in its order. `title` is the same as in LogQL.
static ALERT_FUNCTIONS: &[Function] = &[
    function("query", 1, 1, prometheus::query),
    function("first", 1, 1, prometheus::first),
    function("label", 2, 2, prometheus::label),
    function("value", 1, 1, prometheus::value),
    function("strvalue", 1, 1, prometheus::strvalue),
    function("sortByLabel", 2, 2, prometheus::sort_by_label),
    function("humanize", 1, 1, humanize::decimal),
    function("humanize1024", 1, 1, humanize::binary),
    function("humanizeDuration", 1, 1, humanize::duration),
    function("humanizePercentage", 1, 1, humanize::percentage),
    function("humanizeTimestamp", 1, 1, humanize::timestamp),
    function("toTime", 1, 1, humanize::to_time),
    function("toDuration", 1, 1, humanize::to_duration),
    function("now", 0, 0, prometheus::now),
    function("toUpper", 1, 1, text::upper),
    function("toLower", 1, 1, text::lower),
    function("stripPort", 1, 1, prometheus::strip_port),
    function("match", 2, 2, prometheus::is_match),
    function("reReplaceAll", 3, 3, prometheus::re_replace_all),
    function("graphLink", 1, 1, prometheus::link),
    function("tableLink", 1, 1, prometheus::link),
    function("parseDuration", 1, 1, prometheus::parse_duration),
    function("stripDomain", 1, 1, prometheus::strip_domain),
    function("urlQueryEscape", 1, 1, text::urlencode),
    function("args", 0, ANY, prometheus::args),
    function("safeHtml", 1, 1, builtins::last),
    function("externalURL", 0, 0, prometheus::external_url),
    function("pathPrefix", 0, 0, prometheus::path_prefix),
];
