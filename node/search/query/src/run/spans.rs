//! Tells a coordinator when this node has entries of each stream.

use logmesh_logql::{Repeated, parse_selector};
use logmesh_protocol::record::Labels;
use logmesh_protocol::time::TimeRange;
use logmesh_store::StreamRequest;

use super::{ReadStats, Run, STREAMS_MAX};
use crate::compared::{SPANS_MAX, Span};
use crate::tenants::Tagger;
use crate::wire::{Outcome, Scanned, unreadable};

impl Run<'_> {
    /// Returns the spans of the streams that match `selector`, including those of deleted entries.
    pub(super) fn spans(&self, range: TimeRange, selector: &str) -> Result<Scanned, String> {
        let (selector, mut spans) = (parse_selector(selector).map_err(|error| error.to_string())?, Vec::new());
        for (tenant, segment) in self.tenants.iter().flat_map(|tenant| self.ids.iter().map(move |id| (tenant, id))) {
            self.check_cancelled()?;
            let tagger = Tagger::new(tenant, self.tenants);
            let hash = |tagged: &Labels| selector.matches(tagged).then(|| Repeated::hash_of_stream(tagged));
            let request = StreamRequest { tenant, range, required: &tagger.stored(selector.required()) };
            for (labels, (first, last)) in self.store.spans(request, segment).map_err(unreadable)? {
                let stream = tagger.with(&labels, hash).filter(|_| self.may_read(&labels));
                spans.extend(stream.map(|stream| Span { stream, first, last }));
            }
            if spans.len() > 2 * SPANS_MAX {
                Span::join(&mut spans);
                if spans.len() > STREAMS_MAX {
                    return Err(format!("more than {STREAMS_MAX} streams match"));
                }
            }
        }
        Span::join(&mut spans);
        Ok(ReadStats::default().with(Outcome::Spans(spans)))
    }
}
