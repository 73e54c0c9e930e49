//! Words and ids that several kinds of log use.

use std::fmt;

use super::random::Random;

/// A random UUID of version 4.
pub(crate) struct Uuid(u64, u64);

/// One of [`ADDRESSES`] private IPv4 addresses.
pub(crate) struct Address(pub(crate) u64);

impl Uuid {
    pub(crate) fn draw(random: &mut Random) -> Self {
        Self(random.draw(), random.draw())
    }
}

impl fmt::Display for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(high, low) = self;
        let (variant, node) = (0x8000 | low >> 50, low & 0xffff_ffff_ffff);
        write!(f, "{:08x}-{:04x}-4{:03x}-{variant:04x}-{node:012x}", high >> 32, high >> 16 & 0xffff, high & 0xfff)
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "10.{}.{}.{}", self.0 >> 16, self.0 >> 8 & 255, self.0 & 255)
    }
}

/// Appends formatted text to a string.
macro_rules! put {
    ($out:expr, $($format:tt)*) => {
        std::fmt::Write::write_fmt(&mut *$out, format_args!($($format)*)).expect("writing to a string succeeds")
    };
}
pub(crate) use put;

/// Number of different addresses of clients.
pub(crate) const ADDRESSES: u64 = 1 << 18;
/// Number of different users.
pub(crate) const USERS: u64 = 50_000;
pub(crate) const NOUNS: &[&str] = &[
    "cart", "order", "invoice", "parcel", "quote", "lease", "coupon", "payment", "refund", "profile", "ticket",
    "review", "voucher", "address", "contract", "report", "export", "basket", "receipt", "account", "catalog",
    "ledger", "booking", "device",
];
pub(crate) const REGIONS: &[&str] = &["eu-west", "us-east", "eu-north", "us-west", "ap-south", "sa-east"];
pub(crate) const PLANS: &[&str] = &["free", "free", "pro", "team", "free", "pro", "corp"];
