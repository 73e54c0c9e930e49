//! The encoding of [`Partial::Log`](super::Partial::Log) between nodes: its streams, then its entries.
//!
//! The encoding of an entry has no place for [`Entry::stored_metadata`]. These fingerprints follow the streams as a further
//! set of labels, to which no entry refers.

use logmesh_base::record::Labels;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Entry;
use crate::fingerprint::Fingerprint;

pub(super) fn serialize<S: Serializer>(streams: &[Labels], entries: &[Entry], out: S) -> Result<S::Ok, S::Error> {
    let item = |(at, entry): (usize, &Entry)| Some(format!("{at}:{:x}", entry.stored_metadata?.0));
    let items: Vec<String> = entries.iter().enumerate().filter_map(item).collect();
    let list = (!items.is_empty()).then(|| Labels::new([(FINGERPRINTS.to_owned(), items.join(","))]));
    (streams.iter().chain(&list).collect::<Vec<_>>(), entries).serialize(out)
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<(Vec<Labels>, Vec<Entry>), D::Error> {
    let (mut streams, mut entries) = <(Vec<Labels>, Vec<Entry>)>::deserialize(input)?;
    let is_last_unused = entries.iter().all(|entry| entry.stream as usize + 1 != streams.len());
    if let Some(list) = streams.last().filter(|_| is_last_unused).and_then(|labels| labels.value(FINGERPRINTS)) {
        let assigned = list.split(',').try_for_each(|item| assign(&mut entries, item));
        assigned.ok_or_else(|| D::Error::custom("invalid list of fingerprints"))?;
        streams.pop();
    }
    Ok((streams, entries))
}

fn assign(entries: &mut [Entry], item: &str) -> Option<()> {
    let (at, digits) = item.split_once(':')?;
    let fingerprint = Fingerprint(u64::from_str_radix(digits, 16).ok()?);
    entries.get_mut(at.parse::<usize>().ok()?)?.stored_metadata = Some(fingerprint);
    Some(())
}

/// The label that lists the fingerprints, separated by commas. Each is the index of its entry, a colon, and hexadecimal
/// digits.
const FINGERPRINTS: &str = "__fingerprints__";

#[cfg(test)]
mod tests {
    use logmesh_base::codec::{decode, encode};
    use logmesh_base::time::Timestamp;

    use super::super::Partial;
    use super::*;

    fn entry(stored_metadata: Option<u64>) -> Entry {
        Entry {
            stream: 0,
            timestamp: Timestamp::MIN,
            rank: 0,
            line: String::new(),
            stored: None,
            stored_metadata: stored_metadata.map(Fingerprint),
            labels: None,
            metadata: Vec::new(),
            parsed: Vec::new(),
        }
    }

    #[test]
    fn fingerprints_arrive() {
        for fingerprints in [&[None][..], &[Some(0)], &[Some(u64::MAX), None, Some(7)]] {
            // A client can give its stream this label.
            let stream = Labels::new([(FINGERPRINTS.to_owned(), "0:1".to_owned())]);
            let entries = fingerprints.iter().copied().map(entry).collect();
            let partial = Partial::Log { streams: vec![stream], entries };
            let bytes = encode(3, &partial);
            assert_eq!(decode::<Partial>(3, &bytes).unwrap(), partial);
        }
    }

    #[test]
    fn an_invalid_list_is_an_error() {
        for list in ["1:7", "0", "0:x", "0:7,"] {
            let streams = vec![Labels::default(), Labels::new([(FINGERPRINTS.to_owned(), list.to_owned())])];
            let bytes = encode(3, &Partial::Log { streams, entries: vec![entry(None)] });
            assert!(decode::<Partial>(3, &bytes).is_err(), "{list}");
        }
    }
}
