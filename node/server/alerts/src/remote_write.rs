//! Encodes samples for Prometheus' remote write 1.0.

use logmesh_protocol::time::Timestamp;
use prost::Message;

use super::alert::Pairs;
use super::receivers::client::Request;

/// Returns the requests for one sample of each series. A series without a value gets a stale marker.
pub(crate) fn requests<'a>(at: Timestamp, series: impl Iterator<Item = (&'a Pairs, Option<f64>)>) -> Vec<Request> {
    let timestamp = at.as_nanos().div_euclid(1_000_000);
    let (mut requests, mut timeseries, mut bytes) = (Vec::new(), Vec::new(), 0);
    for (labels, value) in series {
        let labels = labels.iter().map(|(name, value)| Label { name: name.clone(), value: value.clone() }).collect();
        let sample = Sample { value: Some(value.unwrap_or(f64::from_bits(STALE_MARKER))), timestamp };
        let series = TimeSeries { labels, samples: vec![sample] };
        bytes += series.encoded_len();
        timeseries.push(series);
        if timeseries.len() >= REQUEST_SAMPLES_MAX || bytes >= REQUEST_BYTES_MAX {
            requests.push(request(std::mem::take(&mut timeseries)));
            bytes = 0;
        }
    }
    requests.extend((!timeseries.is_empty()).then(|| request(timeseries)));
    requests
}

fn request(timeseries: Vec<TimeSeries>) -> Request {
    let plain = WriteRequest { timeseries }.encode_to_vec();
    let body = snap::raw::Encoder::new().compress_vec(&plain).expect("a request is smaller than 4 GiB");
    Request { headers: HEADERS.map(|(name, value)| (name, value.to_owned())).into(), body }
}

#[derive(Message)]
struct WriteRequest {
    #[prost(message, repeated, tag = "1")]
    timeseries: Vec<TimeSeries>,
}

#[derive(Message)]
struct TimeSeries {
    /// Sorted by name.
    #[prost(message, repeated, tag = "1")]
    labels: Vec<Label>,
    #[prost(message, repeated, tag = "2")]
    samples: Vec<Sample>,
}

#[derive(Message)]
struct Label {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    value: String,
}

#[derive(Message)]
struct Sample {
    /// Always set. Otherwise, the encoder would drop the sign of a negative zero.
    #[prost(double, optional, tag = "1")]
    value: Option<f64>,
    /// In milliseconds.
    #[prost(int64, tag = "2")]
    timestamp: i64,
}

const HEADERS: [(&str, &str); 3] = [
    ("content-type", "application/x-protobuf"),
    ("content-encoding", "snappy"),
    ("x-prometheus-remote-write-version", "0.1.0"),
];
/// The NaN that ends a series.
const STALE_MARKER: u64 = 0x7ff0_0000_0000_0002;
/// Maximum samples of a request, as in Prometheus.
const REQUEST_SAMPLES_MAX: usize = 2000;
/// Size before compression at which a request takes no further series.
const REQUEST_BYTES_MAX: usize = 1 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_series_take_several_requests_and_keep_their_markers() {
        let labels = Pairs::from([("__name__".to_owned(), "a".to_owned())]);
        let values = (0..=REQUEST_SAMPLES_MAX).map(|at| (&labels, (at < REQUEST_SAMPLES_MAX).then_some(1.0)));
        let decode = |request: &Request| {
            WriteRequest::decode(&snap::raw::Decoder::new().decompress_vec(&request.body).unwrap()[..]).unwrap()
        };
        let found: Vec<_> = requests(Timestamp::from_nanos(7_900_000), values).iter().map(decode).collect();
        assert_eq!(Vec::from_iter(found.iter().map(|request| request.timeseries.len())), [REQUEST_SAMPLES_MAX, 1]);
        let last = &found[1].timeseries[0].samples[0];
        assert_eq!((last.value.map(f64::to_bits), last.timestamp), (Some(0x7ff0_0000_0000_0002), 7));
    }
}
