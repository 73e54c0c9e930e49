//! Lists the batches of the whole mesh. It plans a query that reads nothing, so it is exactly as complete as an answer.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use logmesh_api::transfer::ALWAYS;
use logmesh_protocol::id::NodeId;
use logmesh_protocol::query::{Completeness, Query, Step};
use logmesh_protocol::segment::SegmentId;
use logmesh_protocol::seq_set::SeqSet;

use super::Coordinator;
use crate::completeness::{combine, name_missing};
use crate::error::QueryError;
use crate::wire::{Answer, Ask};

type Sources = BTreeMap<SegmentId, Vec<(NodeId, SeqSet)>>;

impl Coordinator {
    /// Returns the live nodes that have batches of each segment, and whether acknowledged batches may be missing.
    pub async fn inventory(&self) -> Result<(Sources, Completeness), QueryError> {
        let (locked_out, held) = (self.locked_out().await?, self.held_records());
        let (mut query, mut step) = Query::new(ALWAYS, self.settings.current().copies, self.peers().await?);
        query.expect_all_rows();
        let mut sources = Sources::new();
        loop {
            match step {
                Step::Survey { nodes, .. } => sources = self.list_all(&mut query, nodes).await,
                Step::Scan(orders) => orders.into_keys().for_each(|node| query.on_scan(node, [])),
                Step::Restart => unreachable!("no scan has failed"),
                Step::Done(mut completeness) => {
                    locked_out.note_in(&mut completeness);
                    combine(&mut completeness, held);
                    name_missing(&mut completeness, &self.seen.borrow());
                    return Ok((sources, completeness));
                }
            }
            step = query.next_step();
        }
    }

    /// Surveys the nodes. Unlike in a query, they also list the segments that their origins have.
    async fn list_all(&self, query: &mut Query, nodes: Vec<NodeId>) -> Sources {
        let survey = |node| async move {
            let answers = self.ask(node, Ask::Survey { range: ALWAYS, except: Vec::new() }, LIST_TIMEOUT, None).await;
            (node, answers.ok().and_then(|mut answers| answers.pop()))
        };
        let mut sources = Sources::new();
        for (node, answer) in join_all(nodes.into_iter().map(survey)).await {
            let Some(Answer::Survey { members, answer }) = answer else { continue };
            answer.rows.iter().for_each(|row| sources.entry(row.segment).or_default().push((node, row.held.clone())));
            query.on_survey(node, members, answer);
        }
        sources
    }
}

/// Maximum time for a node to list all its segments. Shorter than the time for which a node keeps a segment that it has
/// handed over, so that the segment is listed by that node or by its holders.
const LIST_TIMEOUT: Duration = Duration::from_secs(8);
