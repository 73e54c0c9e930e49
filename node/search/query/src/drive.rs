//! Runs a query over the whole mesh: sends the requests that the protocol's [`Query`] decides on, and collects the
//! results.

mod settling;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use logmesh_protocol::id::NodeId;
use logmesh_protocol::query::{Doubt, Query, ScanOrder, Step};
use logmesh_protocol::time::TimeRange;
use tokio::time::sleep;

use self::settling::Settling;
use super::admit::Admitted;
use super::archived::Rest;
use super::completeness::combine;
use super::coordinate::steps::Steps;
use super::coordinate::{Coordinator, ScanResults};
use super::error::QueryError;
use super::explain::for_client;
use super::listing;
use super::pacing::Moving;
use super::tenants::Scope;
use super::wire::Work;

impl Coordinator {
    /// Runs `work` for `scope` on all nodes that have its data, and on the archive. Ends reading the archive after `time_max`.
    pub(super) async fn run(
        &self,
        scope: &Scope,
        work: Work,
        admitted: Admitted,
        time_max: Duration,
    ) -> Result<ScanResults, QueryError> {
        let deadline = tokio::time::Instant::now() + time_max;
        let shared = scope.pacing.shared.clone().unwrap_or_default();
        let steps = Steps { coordinator: self, scope, work: &work, admitted: &admitted, shared: &shared };
        if let Some(only) = &scope.pacing.only {
            let results = Box::pin(steps.scan_only(only)).await?;
            return Ok(ScanResults { reading: scope.reading.clone(), admitted: Some(admitted), ..results });
        }
        let behind = self.await_archive().await;
        let (locked_out, held) = (self.locked_out().await?, self.held_records());
        let (mut query, mut step) = self.begin(scope, &work).await?;
        let mut settling = Settling::new(&query);
        let (mut results, mut last_orders) = (ScanResults::default(), BTreeMap::new());
        loop {
            let began = Instant::now();
            step = match step {
                Step::Survey { nodes, except } => {
                    let mut step = steps.survey(&mut query, nodes, except, &mut settling.tables).await;
                    if let Step::Scan(_) = step
                        && scope.pacing.skipped.is_empty()
                        && let Some(pause) = settling.pause(&query, began.elapsed())
                    {
                        sleep(pause).await;
                        (query, step) = self.begin(scope, &work).await?;
                    }
                    results.explanation.seconds.survey += began.elapsed().as_secs_f64();
                    step
                }
                Step::Scan(orders) => {
                    if scope.reading.sources.is_some() || scope.pacing.moving == Moving::Compares {
                        last_orders = orders.clone();
                    }
                    let (scans, slow) = steps.race(&mut query, orders).await;
                    shared.kept.lock().retain(|node| query.splits().contains_key(&node));
                    results.explanation.seconds.scan += began.elapsed().as_secs_f64();
                    results.add_all(&mut query, scans, scope.pacing.moving)?;
                    results.avoid(&slow, self.local.archive.is_some().then_some(self.node));
                    query.next_step()
                }
                Step::Restart => {
                    results = ScanResults::default();
                    admitted.release();
                    shared.kept.lock().retain(|_| false);
                    query.restart(self.peers().await?)
                }
                Step::Done(completeness) => {
                    results.completeness = completeness;
                    if let Some(readers) = results.readers.take() {
                        let (work, admitted, remainder) = (&work, &admitted, query.take_remainder());
                        let rest = Rest { scope, work, admitted, remainder, orders: &last_orders, readers, deadline };
                        Box::pin(self.add_archive(rest, &mut results)).await?;
                        results.explanation.seconds.scan += began.elapsed().as_secs_f64();
                    }
                    behind.into_iter().for_each(|missing| results.completeness.note_archive(missing));
                    if results.is_cut {
                        results.completeness.note_doubt(Doubt::Unsearched, listing::CUT);
                    }
                    locked_out.note_in(&mut results.completeness);
                    combine(&mut results.completeness, held);
                    results.note_sources(scope, work.range(), &query, last_orders);
                    let explanation = for_client(results.explanation, scope, &work);
                    return Ok(ScanResults { explanation, admitted: Some(admitted), ..results });
                }
            };
        }
    }

    async fn begin(&self, scope: &Scope, work: &Work) -> Result<(Query, Step), QueryError> {
        let (mut query, _) = Query::new(work.range(), self.settings.current().copies, self.peers().await?);
        if scope.reading.is_gathered {
            query.gather();
        }
        query.skip(&scope.pacing.skipped);
        scope.reading.sources.iter().for_each(|sources| query.prefer(sources.lock().clone()));
        let step = self.pacer.with(|speeds, now| query.relieve(scope.moves(work), speeds, now));
        Ok((query, step))
    }
}

impl ScanResults {
    /// Names the slow nodes, and leaves the archive to the others. Without any, it is left to `own`, if that is slow.
    fn avoid(&mut self, slow: &[NodeId], own: Option<NodeId>) {
        self.explanation.slow.extend(slow.iter().map(NodeId::to_string));
        if let Some(readers) = &mut self.readers {
            let all = BTreeSet::from_iter(readers.drain(..).chain(own.filter(|own| slow.contains(own))));
            let has_fast = all.iter().any(|node| !slow.contains(node));
            readers.extend(all.into_iter().filter(|node| !has_fast || !slow.contains(node)));
        }
    }

    /// Notes which nodes have read which batches, so that further scans can do the same.
    fn note_sources(&mut self, scope: &Scope, range: TimeRange, query: &Query, orders: BTreeMap<NodeId, ScanOrder>) {
        self.reading = scope.reading.clone();
        if !self.moved.is_empty() {
            self.reading.sources.get_or_insert_default();
        }
        if let Some(sources) = &self.reading.sources {
            sources.lock().add(range, orders, query.splits(), scope.pacing.moving == Moving::Compares);
        }
        if self.reading.has_moved() {
            self.completeness.note_doubt(Doubt::Duplicates, MOVED);
        }
    }
}

const MOVED: &str =
    "records moved between nodes during the query, so entries that were sent twice may be miscounted; query again";
