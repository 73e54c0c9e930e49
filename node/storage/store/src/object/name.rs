//! The names of objects: `v1/CLASS/DATE/HOUR/ORIGIN-HASH`. Within a class, they sort by time.

use std::fmt;

use jiff::civil::{Date, date};
use logmesh_base::id::NodeId;
use logmesh_base::segment::{Class, Window};
use logmesh_base::time::Timestamp;

/// The name of an object.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Name {
    /// The retention class of all its extents.
    pub class: Class,
    /// The window of all its extents.
    pub window: Window,
    /// The origin of its extents, if all have the same.
    pub origin: Option<NodeId>,
    /// The BLAKE3 hash of all its bytes.
    pub hash: [u8; 32],
}

impl Name {
    /// Parses the printed form. Returns `None` for any other text, such as the name of a snapshot of the state.
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.strip_prefix(PREFIX).filter(|rest| rest.len() <= NAME_BYTES_MAX)?.split('/');
        let (class, day, hour) = (parts.next()?.parse().ok()?, parse_day(parts.next()?)?, parts.next()?);
        let window = Window(day * 24 + hour.parse::<u32>().ok().filter(|hour| *hour < 24)?);
        let (origin, hash) = parts.next()?.split_once('-')?;
        let origin = if origin == SEVERAL { None } else { Some(origin.parse().ok()?) };
        let name = Self { class: Class(class), window, origin, hash: *blake3::Hash::from_hex(hash).ok()?.as_bytes() };
        (name.to_string() == text).then_some(name)
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let origin = self.origin.map_or_else(|| SEVERAL.to_owned(), |origin| origin.to_string());
        write!(f, "{}{origin}-{}", window_prefix(self.class, self.window), blake3::Hash::from_bytes(self.hash))
    }
}

impl fmt::Debug for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Returns the beginning of all names of a class, such as `v1/0/`.
pub fn class_prefix(class: Class) -> String {
    format!("{PREFIX}{}/", class.0)
}

/// Returns the beginning of all names of a class on a [`Window::day`], such as `v1/0/2026-12-26/`.
pub fn day_prefix(class: Class, day: u32) -> String {
    let days = jiff::Span::new().days(day.min(last_window().day()));
    format!("{}{}/", class_prefix(class), EPOCH.saturating_add(days))
}

/// Returns the beginning of all names of a class in a window, such as `v1/0/2026-12-26/07/`.
pub fn window_prefix(class: Class, window: Window) -> String {
    let window = window.min(last_window());
    format!("{}{:02}/", day_prefix(class, window.day()), window.0 % 24)
}

/// Parses a date such as `2026-12-26` as a [`Window::day`].
pub fn parse_day(text: &str) -> Option<u32> {
    let day: Date = text.parse().ok().filter(|day: &Date| day.to_string() == text)?;
    u32::try_from(EPOCH.until(day).ok()?.get_days()).ok().filter(|day| *day <= last_window().day())
}

/// Returns the last window that can have records.
pub(super) fn last_window() -> Window {
    Window::of(Timestamp::MAX)
}

/// The beginning of all names.
pub const PREFIX: &str = "v1/";
/// Stands for the origin of an object that has several.
const SEVERAL: &str = "mesh";
const EPOCH: Date = date(1970, 1, 1);
/// Maximum length of a name after its prefix.
const NAME_BYTES_MAX: usize = 160;
