//! Decides which queries of a dashboard of Grafana ask Loki.

use std::collections::{BTreeMap, BTreeSet};

use logmesh_api::dashboards::variables::{Piece, pieces};
use serde_json::Value;

use super::{flag, list, text};

/// The plugins of the data sources that inputs and variables stand for, by their names.
pub(super) struct Sources(BTreeMap<String, String>);

/// The queries of a panel.
#[derive(Default)]
pub(super) struct Targets {
    pub(super) loki: Vec<Value>,
    /// The plugins that its other queries ask.
    pub(super) others: BTreeSet<String>,
}

impl Sources {
    pub(super) fn of(board: &Value) -> Self {
        let declared = list(&board["__inputs"]).chain(list(&board["templating"]["list"]));
        let read = |source: &Value| (text(&source["name"]), text(source.get("pluginId").unwrap_or(&source["query"])));
        Self(
            declared
                .filter(|it| it["type"] == "datasource")
                .map(read)
                .filter(|(_, plugin)| !plugin.is_empty())
                .collect(),
        )
    }

    /// Returns the plugin of a data source, or `None` if the dashboard does not tell.
    pub(super) fn plugin(&self, source: &Value) -> Option<String> {
        let (name, plugin) = (text(source.get("uid").unwrap_or(source)), text(&source["type"]));
        let declared = name.strip_prefix('$').and_then(|name| self.0.get(name.trim_matches(['{', '}'])));
        let hinted = [LOKI, "prometheus"].into_iter().find(|plugin| name.to_lowercase().contains(plugin));
        match &*name {
            "-- Mixed --" => None,
            "-- Dashboard --" => Some(OTHER_PANEL.to_owned()),
            _ if declared.is_none() && !plugin.is_empty() && !plugin.contains('$') => Some(plugin),
            _ => declared.cloned().or(hinted.map(str::to_owned)),
        }
    }

    /// Sorts the queries of a panel. It can show the result of another one among `all`.
    pub(super) fn targets_of(&self, panel: &Value, all: &[Value]) -> Targets {
        let id = list(&panel["targets"]).map(|target| text(&target["panelId"])).find(|id| !id.is_empty());
        let own = self.sort(panel);
        let other = all.iter().find(|other| own.others.contains(OTHER_PANEL) && Some(text(&other["id"])) == id);
        other.map_or(own, |other| self.sort(other))
    }

    fn sort(&self, panel: &Value) -> Targets {
        let mut targets = Targets::default();
        for target in list(&panel["targets"]) {
            let (query, own) = (text(&target["expr"]), self.plugin(&target["datasource"]));
            // The source of a panel wins, because Grafana leaves old ones in its queries. Expressions have their own.
            let plugin =
                own.clone().filter(|own| own == "__expr__").or_else(|| self.plugin(&panel["datasource"])).or(own);
            match plugin.or_else(|| looks_like_logql(&query).then(|| LOKI.to_owned())) {
                Some(plugin) if plugin == LOKI => {
                    targets.loki.extend((!query.trim().is_empty()).then(|| target.clone()))
                }
                _ if flag(&target["hide"]) => {}
                plugin => targets.others.extend([plugin.unwrap_or_else(|| "another data source".to_owned())]),
            }
        }
        targets
    }
}

impl Targets {
    /// Returns why a panel without queries for Loki is left out.
    pub(super) fn why_none(&self, panel: &Value) -> String {
        match self.others.is_empty() || panel["type"] == "text" {
            true if panel["libraryPanel"].is_object() => "the file lacks these library panels".to_owned(),
            true => "they have no query".to_owned(),
            false => format!("they ask {}", self.other_names()),
        }
    }

    pub(super) fn other_names(&self) -> String {
        Vec::from_iter(self.others.iter().map(|name| name.replace("__expr__", "Grafana's expressions"))).join(" and ")
    }
}

/// A selector of PromQL follows the name of a metric, and one of LogQL does not.
fn looks_like_logql(query: &str) -> bool {
    let Some(Piece::Code(code)) =
        pieces(query).into_iter().find(|it| matches!(it, Piece::Code(code) if code.contains('{')))
    else {
        return false;
    };
    let code = code.replace("${", "");
    let is_unnamed = |(before, _): (&str, _)| before.trim().is_empty() || before.trim_end().ends_with('(');
    code.split_once('{').is_some_and(is_unnamed) && !query.contains("__name__")
}

pub(super) const LOKI: &str = "loki";
const OTHER_PANEL: &str = "another panel";
