//! Makes certificates. A self-signed one is not an authority, so a client that trusts it trusts only the names in it.

use std::collections::BTreeSet;

use jiff::civil::Date;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, date_time_ymd,
};
use rustls::pki_types::ServerName;

/// A certificate and its private key, in PEM format.
pub(super) struct Pair {
    pub(super) cert: String,
    pub(super) key: String,
    /// The day at whose start the certificate expires.
    pub(super) expires: Date,
}

/// Returns a new pair for a server or a client with these host names and IP addresses.
pub(super) fn generate(names: &[String]) -> Result<Pair, rcgen::Error> {
    let ((params, expires), key) = (describe(names, VALID_DAYS)?, KeyPair::generate()?);
    Ok(Pair { cert: params.self_signed(&key)?.pem(), key: key.serialize_pem(), expires })
}

/// Returns a new authority for a cluster.
pub(super) fn generate_authority() -> Result<Pair, rcgen::Error> {
    let key = KeyPair::generate()?;
    let (params, expires) = describe_authority(&key)?;
    Ok(Pair { cert: params.self_signed(&key)?.pem(), key: key.serialize_pem(), expires })
}

/// Returns a new pair that is signed with the key of [`generate_authority`].
pub(super) fn issue(names: &[String], authority_key: &str) -> Result<Pair, rcgen::Error> {
    let authority_key = KeyPair::from_pem(authority_key)?;
    let issuer = Issuer::new(describe_authority(&authority_key)?.0, authority_key);
    let ((params, expires), key) = (describe(names, CLUSTER_VALID_DAYS)?, KeyPair::generate()?);
    Ok(Pair { cert: params.signed_by(&key, &issuer)?.pem(), key: key.serialize_pem(), expires })
}

/// The subject follows from the key, so that signing needs only the key. It must not change in later releases.
fn describe_authority(key: &KeyPair) -> Result<(CertificateParams, Date), rcgen::Error> {
    let (mut params, expires) = describe(&[], CLUSTER_VALID_DAYS)?;
    let id = blake3::hash(key.public_key_raw()).to_hex();
    params.distinguished_name.push(DnType::CommonName, format!("Logmesh authority {}", &id[..16]));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    Ok((params, expires))
}

/// Returns the content of a certificate that is no authority, and the day of its expiry.
fn describe(names: &[String], valid_days: i32) -> Result<(CertificateParams, Date), rcgen::Error> {
    // Start a day earlier, because the clocks of clients can be behind.
    let begins = Timestamp::now().to_zoned_datetime(TimeZone::UTC).date().saturating_sub(1.day());
    let expires = begins.saturating_add(valid_days.days());
    let midnight = |date: Date| date_time_ymd(date.year().into(), date.month() as u8, date.day() as u8);
    let mut params = CertificateParams::new(names)?;
    (params.not_before, params.not_after) = (midnight(begins), midnight(expires));
    // Clients find a trusted certificate by its subject, so the subjects in one file must differ.
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, format!("Logmesh {:016x}", rand::random::<u64>()));
    params.is_ca = IsCa::ExplicitNoCa;
    params.use_authority_key_identifier_extension = true;
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    Ok((params, expires))
}

/// Returns the names and the IP addresses of this host.
pub(super) fn own_names() -> BTreeSet<String> {
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let host = host.trim();
    let interfaces = if_addrs::get_if_addrs().unwrap_or_default();
    let addresses = interfaces.iter().filter(|interface| !interface.is_link_local()).map(|interface| interface.ip());
    let names = ["localhost", "127.0.0.1", "::1", host, host.split('.').next().unwrap_or(host)];
    let names = names.into_iter().filter_map(|name| parse_name(name).ok());
    names.chain(addresses.map(|address| address.to_string())).collect()
}

/// Parses an IP address or a host name, which can begin with `*.`.
pub(super) fn parse_name(typed: &str) -> Result<String, String> {
    match ServerName::try_from(typed.strip_prefix("*.").unwrap_or(typed)) {
        Ok(_) => Ok(typed.to_ascii_lowercase()),
        Err(_) => Err("write a host name or an IP address, without scheme and port".to_owned()),
    }
}

/// Apple's systems refuse certificates that are valid for more than 825 days.
const VALID_DAYS: i32 = 820;
/// The validity that the Helm chart gives its own certificates.
const CLUSTER_VALID_DAYS: i32 = 3650;
