//! Translates the transformations of a panel of Grafana that a panel can express. It must name all others.

use std::sync::LazyLock;

use logmesh_api::dashboards::variables::is_key;
use logmesh_api::dashboards::{BY_MAX, FIELD_COLUMNS_MAX, Kind, Panel};
use regex::Regex;
use serde_json::Value;

use super::{flag, list, number, text};

/// The enabled transformations of a panel that are not translated yet.
pub(super) struct Transformations<'a> {
    left: Vec<&'a Value>,
}

impl<'a> Transformations<'a> {
    pub(super) fn of(original: &'a Value) -> Self {
        Self { left: list(&original["transformations"]).filter(|it| !flag(&it["disabled"])).collect() }
    }

    /// Gives a panel of lines the columns of its table, or makes it a table of groups.
    pub(super) fn apply_to_lines(&mut self, panel: &mut Panel) {
        let fields = Vec::from_iter(self.options("groupBy")["fields"].as_object().into_iter().flatten());
        let with = |operation: &'static str| fields.iter().filter(move |(_, it)| it["operation"] == operation);
        let by = Vec::from_iter(with("groupby").map(|(name, _)| (*name).clone()));
        // A count over the one field of each row is 1, so its sum counts the lines.
        let (calculation, counts_rows) = (self.options("calculateField"), self.counts_in_rows());
        let is_count = |name: &str, how: &Value| {
            *how == "count" || (counts_rows && *how == "sum" && (name == "Count" || calculation["alias"] == name))
        };
        let counts = with("aggregate").all(|(name, it)| list(&it["aggregations"]).all(|how| is_count(name, how)));
        let fits = panel.more.is_empty() && (1..=BY_MAX).contains(&by.len()) && by.iter().all(|name| is_key(name));
        if counts && fits {
            (panel.kind, panel.by) = (Kind::Table, by);
            self.left.retain(|it| it["id"] != "groupBy" && !(counts_rows && it["id"] == "calculateField"));
        } else {
            panel.columns = self.columns(&panel.query);
        }
        if !panel.by.is_empty() || !panel.columns.is_empty() {
            self.left.retain(|it| it["id"] != "extractFields" || !has_own_names(&it["options"]));
        }
    }

    /// Returns whether a panel with this `calculation` shows the number of its series, as for "unique visitors".
    pub(super) fn take_count_of_series(&mut self, calculation: &Value) -> bool {
        let counts_in_rows = self.counts_in_rows() && flag(&self.options("calculateField")["replaceFields"]);
        self.left.retain(|it| !counts_in_rows || it["id"] != "calculateField");
        counts_in_rows || (*calculation == "count" && self.options("labelsToFields")["mode"] == "rows")
    }

    /// Returns the name of the calculation that makes one number of each series.
    pub(super) fn take_reducer(&mut self) -> Option<String> {
        if !self.left.iter().any(|it| it["id"] == "timeSeriesTable") {
            return self.left.iter().map(|it| text(&it["options"]["reducers"][0])).find(|name| !name.is_empty());
        }
        let mut queries = self.options("timeSeriesTable").as_object().into_iter().flat_map(|it| it.values());
        let name = queries.find_map(|it| it["stat"].as_str()).unwrap_or("last").to_owned();
        self.left.retain(|it| it["id"] != "timeSeriesTable" && !text(&it["options"]["source"]).starts_with("Trend #"));
        Some(name)
    }

    /// Returns the names of those that change what the panel shows.
    pub(super) fn lost(&self) -> String {
        Vec::from_iter(self.left.iter().map(|it| text(&it["id"])).filter(|id| !COSMETIC.contains(&&**id))).join(", ")
    }

    /// Returns the fields that a table puts in an order or selects, or else those that its query captures.
    fn columns(&self, query: &str) -> Vec<String> {
        let organized = self.options("organize");
        let mut ordered = Vec::from_iter(organized["indexByName"].as_object().into_iter().flatten());
        ordered.sort_by_key(|(_, index)| number(index));
        let mut names = Vec::from_iter(ordered.into_iter().map(|(name, _)| name.clone()));
        if names.is_empty() {
            names.extend(list(&self.options("filterFieldsByName")["include"]["names"]).map(text));
        }
        if names.is_empty() && !self.options("extractFields").is_null() {
            names.extend(CAPTURE.captures_iter(query).map(|found| found[1].to_owned()));
        }
        names.retain(|it| is_key(it) && !OWN_COLUMNS.contains(&&**it) && !flag(&organized["excludeByName"][it]));
        names.truncate(FIELD_COLUMNS_MAX);
        names
    }

    fn counts_in_rows(&self) -> bool {
        let options = self.options("calculateField");
        options["mode"] == "reduceRow" && options["reduce"]["reducer"] == "count"
    }

    /// Returns the options of the first transformation of a kind, or null.
    fn options(&self, id: &str) -> &'a Value {
        self.left.iter().copied().find(|it| it["id"] == id).map_or(&Value::Null, |it| &it["options"])
    }
}

/// Returns whether `extractFields` gives the fields of a line the names that they have on the page.
fn has_own_names(options: &Value) -> bool {
    let has_paths = list(&options["jsonPaths"]).any(|it| !text(&it["path"]).is_empty());
    ["labels", "Line"].contains(&&*text(&options["source"])) && !has_paths && options["format"] != "regexp"
}

/// A name in a pattern or in a regular expression.
static CAPTURE: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"<([A-Za-z]\w*)>").expect("the expression is valid"));
/// The columns that Grafana gives all lines.
const OWN_COLUMNS: [&str; 9] = ["Time", "Line", "ts", "line", "tsNs", "id", "labels", "labelTypes", "traceID"];
/// The transformations that only arrange a table, or do what a panel does anyway.
const COSMETIC: [&str; 8] = [
    "organize",
    "sortBy",
    "merge",
    "labelsToFields",
    "reduce",
    "seriesToRows",
    "filterFieldsByName",
    "convertFieldType",
];
