//! The releases of forwarders that members serve. A forwarder has no level, so this is the same at both levels.

use thiserror::Error;

/// A forwarder whose release is too old.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error(
    "members serve only forwarders of release {}.{}.0 or later; upgrade this one, which then sends the records that it has kept",
    OLDEST.0,
    OLDEST.1
)]
pub struct OutdatedForwarder;

/// Fails if the `version` in the report of a forwarder names a release before the previous one.
pub fn check_forwarder(version: &str) -> Result<(), OutdatedForwarder> {
    let mut numbers = version.split('.').map_while(|number| number.parse().ok());
    match numbers.next().zip(numbers.next()) {
        Some(release) if release < OLDEST => Err(OutdatedForwarder),
        Some(_) | None => Ok(()),
    }
}

/// The first two numbers of the previous release.
const OLDEST: (u32, u32) = (0, 3);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forwarders_are_served_from_the_previous_release_on() {
        let served = ["0.1.0", "0.2.9", "0.3.0", env!("CARGO_PKG_VERSION"), "0.10.0", "1.0.0-rc.1"];
        assert_eq!(served.map(|version| check_forwarder(version).is_ok()), [false, false, true, true, true, true]);
    }
}
