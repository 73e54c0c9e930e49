//! Knows when the certificates expire that the listeners of a node use.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use logmesh_base::time::Timestamp;
use parking_lot::Mutex;

/// The expiry of each certificate in use, by its file. Clones share it.
#[derive(Clone, Default)]
pub struct Expiries(Arc<Mutex<BTreeMap<PathBuf, Timestamp>>>);

impl Expiries {
    /// Returns each file with the time at which the certificate expires that was loaded from it.
    pub fn all(&self) -> BTreeMap<PathBuf, Timestamp> {
        self.0.lock().clone()
    }

    /// Notes a certificate in DER that is now in use.
    pub(super) fn note(&self, path: &Path, certificate: &[u8]) {
        match not_after(certificate) {
            Some(expires) => self.0.lock().insert(path.to_owned(), expires),
            None => self.0.lock().remove(path),
        };
    }
}

/// Reads the end of the validity (RFC 5280, section 4.1). Rustls does not expose it. Returns `None` if it is unreadable, or
/// later than any timestamp.
fn not_after(certificate: &[u8]) -> Option<Timestamp> {
    let signed = elements(elements(certificate).next()?.1).next()?.1;
    // The serial number, the algorithm and the issuer come first.
    let validity = elements(signed).filter(|(tag, _)| *tag != VERSION).nth(3)?.1;
    let (tag, time) = elements(validity).nth(1)?;
    let time = str::from_utf8(time).ok()?;
    let century = match tag {
        UTC_TIME if time < "50" => "20",
        UTC_TIME => "19",
        _ => "",
    };
    let time = jiff::civil::DateTime::strptime("%Y%m%d%H%M%SZ", format!("{century}{time}")).ok()?;
    let nanos = jiff::tz::Offset::UTC.to_timestamp(time).ok()?.as_nanosecond();
    Some(Timestamp::from_nanos(nanos.try_into().ok()?))
}

/// Returns the tag and the content of each element.
fn elements(mut bytes: &[u8]) -> impl Iterator<Item = (u8, &[u8])> {
    std::iter::from_fn(move || {
        let (&[tag, first], rest) = bytes.split_first_chunk()?;
        let (digits, rest) = rest.split_at_checked(if first < 0x80 { 0 } else { usize::from(first - 0x80) })?;
        let long =
            digits.iter().try_fold(0_usize, |length, digit| length.checked_mul(256)?.checked_add((*digit).into()))?;
        let (content, rest) = rest.split_at_checked(if first < 0x80 { first.into() } else { long })?;
        bytes = rest;
        Some((tag, content))
    })
}

const VERSION: u8 = 0xa0;
const UTC_TIME: u8 = 0x17;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_of_times_are_read() {
        for (year, expected) in
            [(2049, Some("2049-03-04T00:00:00Z")), (2050, Some("2050-03-04T00:00:00Z")), (4096, None)]
        {
            let mut params = rcgen::CertificateParams::default();
            params.not_after = rcgen::date_time_ymd(year, 3, 4);
            let certificate = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();
            let der = certificate.der();
            let found = not_after(der).map(|time| jiff::Timestamp::from_nanosecond(time.as_nanos().into()).unwrap());
            assert_eq!(found, expected.map(|text| text.parse().unwrap()));
            assert!((0..der.len()).all(|length| not_after(&der[..length]).is_none()));
        }
    }
}
