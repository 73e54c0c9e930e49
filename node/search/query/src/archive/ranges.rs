//! Reads ranges of objects for the threads of a scan, and notes which objects fail.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use logmesh_bucket::{Bucket, Patience};
use logmesh_store::ObjectReader;
use logmesh_store::object::{BYTES_MAX, Name};
use logmesh_template::Interrupt;
use parking_lot::Mutex;
use tokio::runtime::Handle;

use crate::archive::catalog::{Fault, Traffic};

/// The objects of one scan. Clones share their state.
#[derive(Clone)]
pub(crate) struct RangeReader(Arc<Shared>);

struct Shared {
    bucket: Bucket,
    names: Vec<String>,
    runtime: Handle,
    cancelled: Interrupt,
    traffic: Traffic,
    /// The first failure of the bucket itself. Further requests would only make the scan wait.
    outage: OnceLock<Fault>,
    faults: Mutex<BTreeMap<u32, Fault>>,
}

impl RangeReader {
    /// Returns a reader for the objects with these names. Its requests run on the present runtime, and end when `cancelled` is
    /// raised.
    pub(crate) fn new(bucket: &Bucket, names: Vec<String>, cancelled: Interrupt) -> Self {
        let (bucket, runtime, (traffic, outage, faults)) =
            (bucket.with_patience(PATIENCE), Handle::current(), Default::default());
        Self(Arc::new(Shared { bucket, names, runtime, cancelled, traffic, outage, faults }))
    }

    /// Returns the requests so far.
    pub(crate) fn traffic(&self) -> &Traffic {
        &self.0.traffic
    }

    /// Returns the objects for which a request has failed, by their numbers.
    pub(crate) fn faults(&self) -> BTreeMap<u32, Fault> {
        self.0.faults.lock().clone()
    }

    fn fetch(&self, object: u32, range: Range<u64>) -> Result<Bytes, Fault> {
        let Shared { bucket, names, runtime, cancelled, traffic, outage, faults } = &*self.0;
        if let Some(fault) = outage.get().cloned().or_else(|| faults.lock().get(&object).cloned()) {
            return Err(fault);
        }
        let name = names.get(object as usize).filter(|name| range.end <= BYTES_MAX && Name::parse(name).is_some());
        let name = name.ok_or_else(|| Fault::Damaged("damaged".to_owned()))?;
        let bytes = range.end.saturating_sub(range.start);
        // A server that sends a few bytes now and then never exceeds the timeout of the bucket.
        let time_max = 2 * PATIENCE.timeout + Duration::from_secs(bytes / BYTES_PER_SECOND_MIN);
        let ((sender, receiver), began) = (mpsc::sync_channel(1), Instant::now());
        let (bucket, owned) = (bucket.clone(), name.clone());
        traffic.add(1, bytes);
        let request = runtime.spawn(async move { _ = sender.send(bucket.get_range(&owned, range).await) });
        let fault = loop {
            match receiver.recv_timeout(CANCEL_CHECK_EVERY) {
                Ok(read) => return Ok(read?),
                Err(RecvTimeoutError::Timeout) if began.elapsed() > time_max => {
                    break Fault::Unreachable(format!("reading {name} takes more than {} seconds", time_max.as_secs()));
                }
                Err(RecvTimeoutError::Timeout) if !cancelled.is_raised() => {
                    let Some(fault) = outage.get() else { continue };
                    break fault.clone();
                }
                Err(_) => break Fault::Unreachable("the scan was cancelled".to_owned()),
            }
        };
        request.abort();
        Err(fault)
    }
}

impl ObjectReader for RangeReader {
    fn read(&self, object: u32, range: Range<u64>) -> Option<Bytes> {
        let note = |fault: Fault| {
            if let Fault::Unreachable(_) = fault {
                self.0.outage.get_or_init(|| fault.clone());
            }
            self.0.faults.lock().entry(object).or_insert(fault);
        };
        self.fetch(object, range).map_err(note).ok()
    }
}

/// How long the requests of a query wait. A user prefers an incomplete answer to a long silence.
pub(crate) const PATIENCE: Patience = Patience { timeout: Duration::from_secs(5), retry_for: Duration::from_secs(1) };
/// Minimum speed of a request for a large range.
const BYTES_PER_SECOND_MIN: u64 = 256 << 10;
/// How often a waiting thread checks whether its scan is cancelled.
const CANCEL_CHECK_EVERY: Duration = Duration::from_millis(50);
