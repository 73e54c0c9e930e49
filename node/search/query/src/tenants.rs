//! Queries over several tenants: each stream gets the name of its tenant as a label (Loki documentation, "Manage tenant
//! isolation").

mod tagged;

use std::collections::HashMap;
use std::sync::Arc;

use logmesh_logql::Budget;
use logmesh_protocol::query::{KeptSurveys, Moves, Sources};
use logmesh_protocol::record::Labels;
use logmesh_protocol::rows::Rows;
use logmesh_protocol::selection::Required;
use parking_lot::Mutex;

use super::archive::moves::ArchiveMoves;
use super::archive::outage::LastFailure;
use super::pacing::{Moving, Pacing, Shared};
use super::wire::{EqualEntries, Work};

/// The streams that a query may read.
#[derive(Clone, Debug)]
pub struct Scope {
    /// The tenants to read.
    pub tenants: Vec<String>,
    /// A stream selector from the client's token. Scans skip all other streams, whatever the query says.
    pub selector: Option<String>,
    /// The selector whose saved objects the client sees, such as rules. `selector` has at least its streams.
    pub owner: Option<String>,
    /// The tenants for whose rate and concurrency the coordinator counts the query.
    pub charged: Vec<String>,
    /// Whether nodes may use the aggregates of earlier queries, and keep those of this one.
    pub uses_cache: bool,
    /// Whether the query fails unless the records of forwarders have arrived.
    pub awaits_forwarders: bool,
    /// Whether answers may count the reads from files. Tenants share these, so the reads show the volume of all.
    pub shows_reads: bool,
    pub(super) reading: Reading,
    pub(super) pacing: Pacing,
    /// On a scanning node: where the scan takes the memory for its result.
    pub(super) budget: Budget,
    /// Clones share it, so that the scans of a query do not all wait for a bucket that has failed.
    pub(super) archive_failure: LastFailure,
}

/// How the scans of one query choose among the holders of a segment.
#[derive(Clone, Debug, Default)]
pub(super) struct Reading {
    /// Whether one node scans all segments of an origin if it can, so that it finds all equal entries among them.
    pub(super) is_gathered: bool,
    /// Set if the scans must read each batch on the same node. Clones share it.
    pub(super) sources: Option<Arc<Mutex<Sources>>>,
    /// The same for the batches that nodes leave to the archive.
    pub(super) archive: Option<Arc<Mutex<ArchiveMoves>>>,
}

impl Reading {
    /// Returns a reading whose scans keep to the nodes of the first one.
    pub(super) fn steady(is_gathered: bool) -> Self {
        Self { is_gathered, sources: Some(Arc::default()), archive: Some(Arc::default()) }
    }

    /// Returns whether two scans may have read a batch on different nodes, although they should not.
    pub(super) fn has_moved(&self) -> bool {
        self.sources.as_ref().is_some_and(|sources| sources.lock().has_moved())
            || self.archive.as_ref().is_some_and(|moves| moves.lock().has_moved)
    }
}

impl Scope {
    /// Returns a scope whose queries count for the tenants that they read.
    pub fn new(tenants: Vec<String>, selector: Option<String>) -> Self {
        Self {
            charged: tenants.clone(),
            tenants,
            owner: selector.clone(),
            selector,
            uses_cache: true,
            awaits_forwarders: false,
            shows_reads: false,
            reading: Reading::default(),
            pacing: Pacing::default(),
            budget: Budget::default(),
            archive_failure: LastFailure::default(),
        }
    }

    /// Returns whether answers may say how much was scanned. Streams share blocks, so these numbers could show whether
    /// a hidden stream contains a word.
    pub(crate) fn shows_cost(&self) -> bool {
        self.selector.is_none()
    }

    /// Returns the scope for the scans of a query that begins now.
    pub(super) fn keeping(&self, surveys: KeptSurveys) -> Self {
        let shared = Some(Arc::new(Shared { kept: Mutex::new(surveys), ..Shared::default() }));
        Self { pacing: Pacing { shared, ..self.pacing.clone() }, ..self.clone() }
    }

    pub(super) fn moving(&self, moving: Moving) -> Self {
        Self { pacing: Pacing { moving, ..self.pacing.clone() }, ..self.clone() }
    }

    /// Returns how the next scans may move.
    pub(super) fn moves(&self, work: &Work) -> Moves {
        let (moving, sources) = (self.pacing.moving, self.reading.sources.as_ref());
        let merges_equal_entries = work.equal_entries() == EqualEntries::Merged;
        Moves {
            allows_new: moving != Moving::Forbidden || sources.is_none_or(|sources| sources.lock().is_empty()),
            divides_windows: merges_equal_entries || sources.is_some() || moving == Moving::Compares,
        }
    }
}

/// The label with the tenant of a stream in queries over several tenants.
pub(super) const TENANT_LABEL: &str = "__tenant_id__";

/// Adds the tenant label to streams. Does nothing in queries over a single tenant.
pub(super) struct Tagger<'a> {
    tenant: Option<&'a str>,
    known: Mutex<HashMap<Labels, Arc<Labels>>>,
}

impl<'a> Tagger<'a> {
    /// Creates a tagger for the streams of `tenant` in a query over `tenants`.
    pub(super) fn new(tenant: &'a str, tenants: &[String]) -> Self {
        Self { tenant: (tenants.len() > 1).then_some(tenant), known: Mutex::default() }
    }

    /// Calls `function` with the tagged labels, and returns its result.
    pub(super) fn with<T>(&self, labels: &Labels, function: impl FnOnce(&Labels) -> T) -> T {
        match self.tenant {
            None => function(labels),
            Some(tenant) => function(&tagged(labels, tenant)),
        }
    }

    /// Returns the labels of `required` that streams have before they are tagged.
    pub(super) fn stored(&self, required: &[Required]) -> Vec<Required> {
        required.iter().filter(|label| !self.needs_label(&label.name)).cloned().collect()
    }

    /// Returns whether tagging may rename a label.
    pub(super) fn needs_label(&self, name: &str) -> bool {
        self.tenant.is_some() && name.ends_with(TENANT_LABEL)
    }

    /// Adds the tenant label to all streams of `rows`.
    pub(super) fn tag(&self, rows: &mut Rows) {
        let Some(tenant) = self.tenant else { return };
        let known = &mut *self.known.lock();
        if known.len() > KNOWN_MAX {
            known.clear();
        }
        for stream in &mut rows.streams {
            stream.labels = match known.get(&*stream.labels) {
                Some(tagged) => tagged.clone(),
                None => {
                    let tagged = Arc::new(tagged(&stream.labels, tenant));
                    known.insert((*stream.labels).clone(), tagged.clone());
                    tagged
                }
            };
        }
    }
}

/// Returns `labels` with the tenant label. If the stream already has a label of that name, the existing label is
/// renamed.
pub(super) fn tagged(labels: &Labels, tenant: &str) -> Labels {
    let renamed = labels.iter().map(|(name, value)| {
        let name = if name == TENANT_LABEL { format!("original_{name}") } else { name.to_owned() };
        (name, value.to_owned())
    });
    Labels::new(renamed.chain([(TENANT_LABEL.to_owned(), tenant.to_owned())]))
}

/// Maximum streams whose tagged labels are cached. When the cache is full, it is cleared.
const KNOWN_MAX: usize = 1 << 16;

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(pairs: &[(&str, &str)]) -> Labels {
        Labels::new(pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())))
    }

    fn check(tenants: &[&str], pairs: &[(&str, &str)], want: &[(&str, &str)]) {
        let tenants: Vec<String> = tenants.iter().map(|&tenant| tenant.to_owned()).collect();
        let tagger = Tagger::new("a", &tenants);
        assert_eq!(tagger.with(&labels(pairs), Labels::clone), labels(want));
    }

    #[test]
    fn streams_have_a_tenant_label_in_queries_over_several_tenants() {
        check(&["a"], &[("app", "x")], &[("app", "x")]);
        check(&["a", "b"], &[("app", "x")], &[("app", "x"), ("__tenant_id__", "a")]);
        let had = [("__tenant_id__", "mine")];
        check(&["a", "b"], &had, &[("original___tenant_id__", "mine"), ("__tenant_id__", "a")]);
    }
}
