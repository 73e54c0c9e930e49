//! The statistics of a query in Loki's format. Clients expect all fields, so those without an equivalent in Logmesh are
//! zero. Logmesh adds the field `explain`.

use std::time::Instant;

use logmesh_api::explain::{Explanation, QueryStages};
use logmesh_query::Cost;
use serde_json::{Value, json};

/// The statistics of a query.
pub(super) struct QueryStats {
    pub(super) begun: Instant,
    pub(super) cost: Cost,
    /// The number of entries or series in the result.
    pub(super) returned: u32,
}

impl QueryStats {
    /// Returns the field `stats` of an answer (Loki documentation, "Loki HTTP API", "Statistics").
    pub(super) fn to_json(&self) -> Value {
        let Cost { bytes, rows, rows_kept, blocks, nodes, .. } = self.cost;
        let seconds = self.begun.elapsed().as_secs_f64();
        let per_second = |count: u64| (count as f64 / seconds.max(1e-9)) as u64;
        let chunk = json!({
            "headChunkBytes": 0, "headChunkLines": 0, "headChunkStructuredMetadataBytes": 0,
            "decompressedBytes": bytes, "decompressedLines": rows, "decompressedStructuredMetadataBytes": 0,
            "compressedBytes": 0, "postFilterLines": rows_kept, "totalDuplicates": 0,
        });
        let store = json!({
            "totalChunksRef": blocks, "totalChunksDownloaded": blocks, "chunksDownloadTime": 0,
            "chunkRefsFetchTime": 0, "congestionControlLatency": 0, "pipelineWrapperFilteredLines": 0,
            "queryReferencedStructuredMetadata": false, "chunk": chunk,
        });
        let ingester_store = json!({
            "totalChunksRef": 0, "totalChunksDownloaded": 0, "chunksDownloadTime": 0, "chunkRefsFetchTime": 0,
            "congestionControlLatency": 0, "pipelineWrapperFilteredLines": 0,
            "queryReferencedStructuredMetadata": false,
            "chunk": {
                "headChunkBytes": 0, "headChunkLines": 0, "headChunkStructuredMetadataBytes": 0,
                "decompressedBytes": 0, "decompressedLines": 0, "decompressedStructuredMetadataBytes": 0,
                "compressedBytes": 0, "postFilterLines": 0, "totalDuplicates": 0,
            },
        });
        json!({
            "summary": {
                "bytesProcessedPerSecond": per_second(bytes),
                "linesProcessedPerSecond": per_second(rows),
                "totalBytesProcessed": bytes,
                "totalLinesProcessed": rows,
                "totalPostFilterLines": rows_kept,
                "totalStructuredMetadataBytesProcessed": 0,
                "totalEntriesReturned": self.returned,
                "execTime": seconds,
                "queueTime": 0,
                "subqueries": 0,
                "splits": 0,
                "shards": nodes,
            },
            "querier": { "store": store },
            "ingester": {
                "totalReached": nodes, "totalChunksMatched": 0, "totalBatches": 0,
                "totalLinesSent": 0, "store": ingester_store,
            },
            "cache": {
                "chunk": cache(), "index": cache(), "result": cache(), "statsResult": cache(), "volumeResult": cache(),
                "seriesResult": cache(), "labelResult": cache(), "instantMetricResult": cache(),
            },
            "index": { "totalChunks": 0, "postFilterChunks": 0, "shardsDuration": 0, "usedBloomFilters": false },
            "explain": self.explanation(seconds),
        })
    }

    /// Returns the explanation of a query that has taken this many seconds.
    fn explanation(&self, seconds: f64) -> Explanation {
        let mut explanation = self.cost.explanation.clone();
        let QueryStages { queue, survey, scan, merge } = &mut explanation.seconds;
        if !explanation.restricted {
            *merge = (seconds - *queue - *survey - *scan).max(0.0);
        }
        explanation
    }
}

fn cache() -> Value {
    json!({
        "entriesFound": 0, "entriesRequested": 0, "entriesStored": 0, "bytesReceived": 0, "bytesSent": 0,
        "requests": 0, "downloadTime": 0, "queryLengthServed": 0,
    })
}
