//! Reads fewer lines if they are too large for one result. This is for samples, whose size no user has chosen.

use logmesh_logql::{ENTRIES_BYTES_MAX, EvalError, LogExpr, QueryParams, Stream};
use logmesh_protocol::query::{Completeness, Doubt};

use super::admit::NoMemory;
use super::error::QueryError;
use super::service::QueryService;
use super::tenants::Scope;

impl QueryService {
    /// Like [`QueryService::read_streams`], but returns fewer lines and a warning if they are too large.
    pub async fn read_sample(
        &self,
        scope: &Scope,
        log: LogExpr,
        params: &QueryParams,
    ) -> Result<(Vec<Stream>, Completeness), QueryError> {
        let log = &log;
        let read = |limit| async move {
            let (streams, mut completeness) =
                self.read_streams(scope, log.clone(), &QueryParams { limit, ..*params }).await?;
            note_sample(&mut completeness, limit, params.limit);
            Ok((streams, completeness))
        };
        fitting(params.limit, read).await
    }
}

/// Calls `read` with `limit`, and with lower limits for as long as the lines are too large.
pub async fn fitting<T, F: Future<Output = Result<T, QueryError>>>(
    mut limit: u32,
    read: impl Fn(u32) -> F,
) -> Result<T, QueryError> {
    let is_too_large = |error: &QueryError| {
        error.is(&EvalError::EntriesBytesMax(ENTRIES_BYTES_MAX)) || *error == NoMemory::TooLarge.into()
    };
    loop {
        match Box::pin(read(limit)).await {
            Err(error) if limit > 1 && is_too_large(&error) => limit = limit.div_ceil(DIVISOR),
            read => return read,
        }
    }
}

/// Adds a warning if a sample has a lower `limit` than was `wanted`.
pub(super) fn note_sample(completeness: &mut Completeness, limit: u32, wanted: u32) {
    if limit < wanted {
        completeness
            .note_doubt(Doubt::Shortened, format!("the lines are large, so only the newest {limit} were examined"));
    }
}

/// Each attempt reads this many times fewer lines. A failed one costs as much as the largest result.
const DIVISOR: u32 = 16;
