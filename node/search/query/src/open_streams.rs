//! Marks an answer as incomplete if its scans may have left out records whose labels have become metadata. The selector of a
//! token never matches these. Neither do the selectors of 0.3.0, which can run until the level of the mesh rises.

use std::collections::BTreeSet;
use std::time::Duration;

use logmesh_logql::{MatchOp, Matcher, Selector, StreamMatcher, parse_selector};
use logmesh_protocol::level::FeatureOff;
use logmesh_protocol::moved::{ANY, MOVED_LABELS};
use logmesh_protocol::query::Doubt;
use logmesh_protocol::record::Labels;
use logmesh_protocol::time::TimeRange;
use tokio::time::timeout;

use super::coordinate::{Coordinator, ScanResults};
use super::tenants::{Reading, Scope};
use super::wire::{Listing, Outcome, Work};

/// The search for streams that are [open](StreamMatcher::is_open), and that a scan does not read.
pub(super) struct OpenStreams {
    range: TimeRange,
    /// The selectors for which the streams are open.
    selectors: Vec<StreamMatcher>,
    /// The selector of the client within which streams are listed.
    within: Option<String>,
    /// A stream counts only if one of its records was sent with labels that pass these.
    sent: Vec<Matcher>,
    /// A stream counts only if it may match one of these. Empty for all streams.
    wanted: Vec<StreamMatcher>,
    sentence: String,
}

impl OpenStreams {
    /// Returns the searches that `work` needs. `off` is set if a node may ignore moved labels.
    pub(super) fn of(scope: &Scope, work: &Work, off: Option<FeatureOff>) -> Vec<Self> {
        let needs_search = off.is_some() || scope.selector.is_some();
        let Some(of_query) = needs_search.then(|| work.selectors(false)).flatten() else { return Vec::new() };
        let (range, mut searches) = (work.range(), Vec::new());
        if let Some(allowed) = scope.selector.as_deref().and_then(|text| parse_selector(text).ok()) {
            // 0.3.0 lists the streams of all teams. The query must not filter these, because it could probe their labels.
            let (sent, wanted) = if off.is_none() {
                (allowed.selector().matchers.clone(), of_query.clone())
            } else {
                Default::default()
            };
            let sentence = HIDDEN.to_owned();
            searches.push(Self { range, selectors: vec![allowed], within: None, sent, wanted, sentence });
        }
        if let Some(off) = off.filter(|_| of_query.iter().any(|selector| !selector.selector().matchers.is_empty())) {
            let (within, sentence) = (scope.selector.clone(), off.to_string());
            searches.push(Self { range, selectors: of_query, within, sent: Vec::new(), wanted: Vec::new(), sentence });
        }
        searches
    }

    /// Lists the streams that have moved a label of the selectors. Adds a doubt to complete `results`, unless none counts.
    pub(super) async fn note_in(
        self,
        results: &mut ScanResults,
        coordinator: &Coordinator,
        scope: &Scope,
        time_max: Duration,
    ) {
        let Some(admitted) = results.admitted.as_ref().filter(|_| results.completeness.complete) else { return };
        let matchers = self.selectors.iter().flat_map(|selector| &selector.selector().matchers);
        let names = Vec::from_iter(BTreeSet::from_iter(matchers.map(|matcher| matcher.name.as_str()))).join("|");
        let value = format!("(.*,)?({names}|[*])(,.*)?");
        let has_moved = Matcher { name: MOVED_LABELS.to_owned(), op: MatchOp::Match, value };
        let selectors = vec![Selector { matchers: [&self.sent[..], &[has_moved]].concat() }.to_string()];
        let work = Work::Streams { range: self.range, selectors, list: Listing::Streams, bytes_max: LIST_BYTES_MAX };
        let scope = Scope { selector: self.within.clone(), reading: Reading::default(), ..scope.clone() };
        let listed = timeout(time_max, coordinator.run(&scope, work, admitted.beside(), time_max)).await;
        let has_open = |outcome: &Outcome| {
            let Outcome::Streams(streams) = outcome else { return false };
            streams.iter().any(|labels| self.counts(labels))
        };
        if !matches!(listed, Ok(Ok(listed)) if listed.completeness.complete && !listed.outcomes.iter().any(has_open)) {
            results.completeness.note_doubt(Doubt::Unsearched, self.sentence);
        }
    }

    fn counts(&self, labels: &Labels) -> bool {
        // With this mark, any metadata passes for a label, so the stream may belong to another team.
        let is_unfiltered = self.wanted.is_empty() || labels.value(MOVED_LABELS).is_some_and(|mark| mark.contains(ANY));
        self.selectors.iter().any(|selector| selector.is_open(labels))
            && (is_unfiltered || self.wanted.iter().any(|selector| selector.may_match(labels)))
    }
}

const HIDDEN: &str = "records may be missing, because a limit has turned a label of the token's selector into metadata; \
                      a token without a selector can read them";
/// Maximum size of the streams that each node lists. With more, the answer counts as incomplete.
const LIST_BYTES_MAX: usize = 1 << 20;
