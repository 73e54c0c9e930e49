//! The routes that read logs, or describe the mesh.

use std::num::NonZeroU32;

use axum::handler::Handler;
use logmesh_api::alerts::groups::GroupSpec;
use logmesh_api::alerts::preview;
use logmesh_api::costs::{self, Costs};
use logmesh_api::export::{EXPORT_PATH, Export, HOURS_PATH, Hours, ROWS_PATH};
use logmesh_api::matching::{self, Matching};
use logmesh_api::missed::{self, Missed};
use logmesh_api::question::{QUESTION_PATH, Table};
use logmesh_api::slices::SEARCH_PATH;
use logmesh_api::status::{self, Member, Segment, Status};
use logmesh_api::tokens::{Identity, WHOAMI_PATH};
use logmesh_api::words::{Translation, WHY_PATH, WORDS_PATH, Why};
use logmesh_experiment::quality;
use serde_json::{Map, Value};

use super::shapes::{
    AlertHistory, Bare, Comparison, Completions, KeptChart, LevelCounts, LineAmongOthers, Lines, Percentiles,
    QueryResult, Slice, Validity, ValueCounts, Wrapped,
};
use crate::app::SharedApp;
use crate::http::route::{
    ADMIN, ANY_TOKEN, BINARY, LIST, Parameter, QUERY, RANGE, READ, Route, flag, get, json, json_lines, post, query,
    text, typed,
};
use crate::http::{self, read};

/// Returns all these routes.
pub(super) fn all() -> Vec<Route> {
    [searches(), counts(), editing(), comparisons(), vec![quality()], exports(), descriptions()].concat()
}

fn searches() -> Vec<Route> {
    vec![
        over_range(SEARCH_PATH, read::search::search, "search")
            .about("Sends the lines of a query while it runs.")
            .with(&[LOG, LIMIT, INTERIM, STEP, text("direction", "`backward` (default) or `forward`.").like("forward")])
            .with(&[flag("instant", "Evaluates a metric query once. Needs `interim`."), text("time", "Its time.")])
            .gives(json_lines::<Slice<QueryResult>>()),
        over_range(QUESTION_PATH, read::question::ask, "ask")
            .about("Answers a question with a table. Parameters like `var-host` are the values of `$host` in it.")
            .with(&[
                text("question", "A search with stages, within `query` if there is one.").required(QUESTION),
                QUERY,
            ])
            .with(&[typed::<NonZeroU32>("limit", "Maximum rows. The default is 10,000.")])
            .with(&[text("zone", "The zone of bins and times. The default is UTC.").like("Europe/Berlin")])
            .with(&[flag("links", "Adds the search for the lines of each row."), LASTING])
            .gives(json::<Bare<Table>>()),
        query("/logmesh/v1/addresses", read::line::addresses, "list_addresses")
            .about("Returns the lines of one nanosecond, with their addresses.")
            .with(&[LOG, text("time", "The nanosecond.").required("1700000000000000000"), STRICT])
            .gives(json::<Bare<Lines>>()),
        query("/logmesh/v1/line/{address}", read::line::line, "find_line")
            .about("Returns a line, and those around it.")
            .with(&[text("address", "The address of the line.").required("1700000000000000000-0123abcd"), STRICT])
            .with(&[
                typed::<u32>("around", "Lines on each side."),
                typed::<u32>("circle", "The index of their selector."),
            ])
            .gives(json::<Bare<LineAmongOthers>>()),
        get(READ, "/logmesh/v1/alerts/history", http::ruler::states::history, "list_alert_changes")
            .about("Returns the changes of alerts.")
            .with(&RANGE)
            .with(&[LIMIT, text("rule", "The name of a rule."), flag("mesh", "Adds those of the mesh, for admins.")])
            .gives(json::<AlertHistory>()),
        get(READ, "/logmesh/v1/samples", read::samples::samples, "read_samples")
            .about("Returns the kept samples of a recording rule.")
            .with(&RANGE)
            .with(&[
                text("rule", "The name of the rule.").required("lines"),
                text("namespace", "Its namespace, if several rules have the name."),
                text("group", "Its group."),
                typed::<u32>("namesake", "The number of earlier rules of this name in the group."),
                text("step", "The least length of a point.").like("1h"),
                text("combine", "`mean` (default), `sum`, `min` or `max` of the samples of a point.").like("sum"),
                flag("zeros", "Lists 0 for the counts and sums of points without lines."),
            ])
            .gives(json::<Bare<KeptChart>>()),
        post(READ, preview::PREVIEW_PATH, read::preview::preview, "test_rules")
            .about("Says when the rules of a group would have fired.")
            .with(&RANGE)
            .takes(json::<GroupSpec>())
            .gives(json::<Bare<preview::Preview>>()),
        // The audit trail has the requests of the tools instead.
        post(LIST, "/logmesh/v1/mcp", http::mcp::serve, "mcp")
            .about("Serves the tools for AI assistants. Use a client for MCP.")
            .takes(json::<Map<String, Value>>())
            .gives(json::<Map<String, Value>>()),
    ]
}

fn counts() -> Vec<Route> {
    let field = text("field", "A label, metadata, or a field that the query extracts.").required("service_name");
    vec![
        query(costs::PATH, read::costs::costs, "count_costs")
            .about("Returns the amount of logs, and when the disks are full.")
            .with(&RANGE)
            .with(&[text("query", "A stream selector."), LIMIT, STRICT])
            .with(&[typed::<u32>("patterns", "Maximum patterns, up to 50.")])
            .gives(json::<Bare<Costs>>()),
        over_range(COUNTS, read::counts::counts, "count_levels")
            .about("Counts lines by level and step.")
            .of_kind("levels")
            .with(&[LOG, STEP, INTERIM])
            .gives(json_lines::<Slice<LevelCounts>>()),
        over_range(COUNTS, read::counts::counts, "count_values")
            .about("Counts lines by the values of a field.")
            .of_kind("values")
            .with(&[LOG, field, LIMIT, INTERIM])
            .gives(json_lines::<Slice<ValueCounts>>()),
        over_range(COUNTS, read::counts::counts, "count_percentiles")
            .about("Returns the percentiles of a field.")
            .of_kind("percentiles")
            .with(&[LOG, field, text("unit", "`number` (default), `duration` or `bytes`.").like("duration"), INTERIM])
            .gives(json_lines::<Slice<Percentiles>>()),
    ]
}

fn editing() -> Vec<Route> {
    let words = text("words", "A search with words, within `query` if there is one.").like("timeout level:error");
    let typing = text("query", "A query, as far as it was typed.").like("{service_name=");
    vec![
        over_range(WORDS_PATH, read::words::words, "translate_words")
            .about("Translates words to LogQL.")
            .with(&[words, QUERY, flag("force", "Reads the text as words, even if it looks like LogQL.")])
            .with(&[LASTING, flag("questions", "Translates only the search, if the text has stages.")])
            .with(&[text("fields", "Fields that the query must extract, with commas between them.")])
            .gives(json::<Translation>()),
        query("/logmesh/v1/question/complete", read::question::complete, "complete_question")
            .about("Suggests how to continue the stages of a question.")
            .with(&[text("question", "A question, up to the cursor.").like("* | st")])
            .gives(json::<logmesh_analysis::question::Completion>()),
        over_range(WHY_PATH, read::words::why, "explain_empty_search")
            .about("Says why words find nothing.")
            .with(&[words, QUERY])
            .gives(json::<Bare<Why>>()),
        query(matching::PATH, read::words::matching, "check_matching")
            .about("Says whether the selectors and fields of a query have matched lately.")
            .with(&[text("query", "A log or metric query.").required(QUERY.example), STRICT])
            .with(&[flag("whole", "Requires a line that passes all filters.")])
            .gives(json::<Bare<Matching>>()),
        over_range("/logmesh/v1/grafana", read::words::for_grafana, "translate_for_grafana")
            .about("Returns a query without the additions to LogQL.")
            .with(&[
                LOG,
                text(
                    "measure",
                    "A measure of the lines, with `of`, `unit`, `by`, `merge_ids` and `window` as in a rule.",
                ),
            ])
            .gives(json::<Translation>()),
        query("/logmesh/v1/check", read::editing::check, "check_query")
            .about("Finds the mistake in a query.")
            .with(&[typing])
            .gives(json::<Validity>()),
        over_range("/logmesh/v1/complete", read::editing::complete, "complete_query")
            .about("Suggests how to continue a query.")
            .with(&[typing, LIMIT, typed::<u32>("position", "The cursor, in code points. The default is the end.")])
            .gives(json::<Bare<Completions>>()),
    ]
}

fn comparisons() -> Vec<Route> {
    let each = typed::<Vec<String>>;
    vec![
        over_range("/logmesh/v1/compare", read::compare::compare, "compare")
            .about("Finds the fields in which lines differ from a baseline.")
            .with(&[
                LOG,
                text("baseline_query", "The log query of the baseline.").like("{service_name=\"shop\"}"),
                text("baseline_start", "The start of the baseline."),
                text("baseline_end", "The end of the baseline."),
                text("by", "A field that divides the lines into both sets."),
                text("of", "Its value in the selection, or in the baseline and the selection with a comma between."),
                text("ignore", "Fields to leave out, with commas between them."),
                text("unit", "A field such as the id of a user. One line of each value counts."),
                typed::<f64>("threshold", "The score that a finding must exceed. The default is 0.1."),
                text("saved", "The name of a saved baseline."),
                text("each", "A field for each of whose values the sets are compared."),
                text("fields", "The only fields to compare, with commas between them."),
                flag("check", "Judges a canary."),
            ])
            .gives(json::<Wrapped<Comparison>>()),
        over_range("/logmesh/v1/experiment", read::experiment::experiment, "judge_experiment")
            .about("Compares the outcomes of the variants of an experiment.")
            .with(&[
                text("key", "A feature flag of OpenTelemetry. Without it, the next three are required.").like("ranker"),
                text("exposure", "The lines that show which variant a unit has seen, in words or LogQL."),
                text("unit", "The field with the id of a unit."),
                text("variant", "The field with the variant."),
                text("control", "The variant with which the others are compared."),
                text("split", "The planned shares of the variants."),
                text("by", "A field whose values are groups."),
                flag("final", "Decides by the test for a fixed sample, which is valid once."),
                each("outcome", "The lines of an outcome. The nth value of each further list belongs to the nth one."),
                each("value", "The field with its number."),
                each("per_unit", "`sum` or `mean`."),
                each("better", "`higher` or `lower`."),
                each("tolerance", "How much worse a variant may be."),
                each("outcome_unit", "Its field with the id of a unit."),
                each("if_empty", "`wait` or `pass`, if the outcome has no lines."),
            ])
            .gives(json::<Wrapped<logmesh_experiment::Report>>()),
    ]
}

fn quality() -> Route {
    let parameters = quality::PARAMETERS.map(|(name, _, description)| match name {
        "id" => text(name, description).required("order"),
        "outcome" => text(name, description).required("event:settled"),
        _ => text(name, description),
    });
    over_range("/logmesh/v1/quality", read::quality::quality, "measure_quality")
        .about("Joins the predictions of a model with their labels.")
        .with(&[text("prediction", "The lines with the predictions, in words or LogQL.").required("event:scored")])
        .with(&parameters)
        .gives(json::<Wrapped<quality::Report>>())
}

fn exports() -> Vec<Route> {
    let tenant = text("tenant", "One tenant of the request.").required("default");
    vec![
        over_range(EXPORT_PATH, read::export::export, "begin_export")
            .about("Checks an export, and returns its tenants and range.")
            .with(&[LOG])
            .gives(json::<Export>()),
        over_range(HOURS_PATH, read::export::export_hours, "list_export_hours")
            .about("Lists the next hours of an export that have batches.")
            .with(&[LOG, tenant])
            .gives(json::<Hours>()),
        over_range(ROWS_PATH, read::export::export_rows, "read_export_rows")
            .about("Returns a page of one hour, for `logmesh export`.")
            .with(&[
                LOG,
                tenant,
                text("batches", "The batches of a portion, or those that the previous page has left.").required(""),
                text("seed", "Up to 16 hexadecimal digits for the hashes of entries.").required("1"),
                text("marks", "The value in the previous page."),
                typed::<Vec<String>>("field", "A column, such as `status:int`."),
                flag("stripes", "Says that the client takes rows in stripes."),
                typed::<u32>("sample", "Returns all fields, of one row in this many."),
            ])
            .gives(BINARY),
        query(missed::PATH, read::missed::missed, "read_missed_entries")
            .about("Returns the entries that have arrived since a cursor, for `logmesh tail`.")
            .with(&[LOG, text("cursor", "The value in the previous answer.")])
            .gives(json::<Missed>()),
    ]
}

fn descriptions() -> Vec<Route> {
    vec![
        get(LIST, status::PATH, http::admin::status, "show_status")
            .about("Returns the state of the node and its mesh.")
            .gives(json::<Status>()),
        get(LIST, "/logmesh/v1/members", http::admin::members, "list_members")
            .about("Lists the members.")
            .gives(json::<Vec<Member>>()),
        get(ADMIN, "/logmesh/v1/segments", http::admin::segments, "list_segments")
            .about("Lists the data of this node.")
            .gives(json::<Vec<Segment>>()),
        get(ANY_TOKEN, WHOAMI_PATH, http::tokens::whoami, "whoami")
            .about("Returns the rights of the client.")
            .gives(json::<Identity>()),
        get(ANY_TOKEN, logmesh_api::typed::PATH, http::typed::read, "read_typed")
            .about("Reads a time range or an amount as people type it.")
            .with(&[
                text("range", "A range.").like("23:50 to 00:10"),
                text("amount", "A number with a unit.").like("800ms"),
            ])
            .with(&[text("zone", "The zone of times that state none. The default is UTC.").like("Europe/Berlin")])
            .gives(json::<logmesh_api::typed::Typed>()),
        get(ADMIN, "/logmesh/v1/routes", super::list, "list_routes")
            .about("Lists all routes with their rights.")
            .gives(json::<Vec<super::shapes::Route>>()),
        get(ANY_TOKEN, "/logmesh/v1/openapi.json", super::describe, "describe_api")
            .about("Returns this description.")
            .gives(json::<Map<String, Value>>()),
    ]
}

fn over_range<T: 'static>(path: &'static str, handler: impl Handler<T, SharedApp>, id: &str) -> Route {
    query(path, handler, id).with(&RANGE).with(&[STRICT])
}

const COUNTS: &str = "/logmesh/v1/counts/{kind}";
const LOG: Parameter = QUERY.required(QUERY.example);
const STRICT: Parameter =
    text("strict", "`true` refuses an incomplete answer with a 503. `forwarders` also needs their records.");
const LIMIT: Parameter = typed::<NonZeroU32>("limit", "Maximum results.");
const STEP: Parameter = text("step", "The length of a step.").like("1m");
const INTERIM: Parameter = flag("interim", "Sends further lines while the query waits for a node.");
const LASTING: Parameter = flag("lasting", "Reads words so that they also hold for later lines.");
const QUESTION: &str = "level:error | stats count() by service";
