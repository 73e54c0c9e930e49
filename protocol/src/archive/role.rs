//! The ids of an archive. Only the mesh whose id is in the marker of the location may change it.
//!
//! A restore gives the new mesh another id with the same beginning. A takeover also writes it into the marker, which locks out
//! the old mesh, whatever its release.

/// The rights of a mesh to its archive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// It changes the archive, until another mesh takes it over.
    Owner,
    /// It only reads the archive, because no operator has confirmed a takeover.
    Guest,
    /// It only reads the archive, and never takes it over.
    Drill,
}

impl Role {
    /// Returns the role of the mesh with this id.
    pub fn of(id: &str) -> Self {
        match id.split_once('-').map(|(_, ending)| ending) {
            Some(GUEST) => Self::Guest,
            Some(DRILL) => Self::Drill,
            Some(_) | None => Self::Owner,
        }
    }

    /// Returns an id with this role for the archive with this `marker`.
    pub fn id(self, marker: &str, random: u64) -> String {
        let archive = beginning(marker);
        match self {
            Self::Owner => format!("{archive}-{random:016x}"),
            Self::Guest => format!("{archive}-{GUEST}"),
            Self::Drill => format!("{archive}-{DRILL}"),
        }
    }
}

/// Tells whether two ids name the same archive.
pub fn is_same_archive(one: &str, other: &str) -> bool {
    beginning(one) == beginning(other)
}

fn beginning(id: &str) -> &str {
    let is_ending =
        |text: &str| [GUEST, DRILL].contains(&text) || text.len() == 16 && u64::from_str_radix(text, 16).is_ok();
    id.split_once('-').filter(|(_, ending)| is_ending(ending)).map_or(id, |(beginning, _)| beginning)
}

const GUEST: &str = "guest";
const DRILL: &str = "drill";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_id_has_its_role_and_names_the_same_archive() {
        let taken = "a-00000000000000ff";
        for (marker, role) in [("a", Role::Owner), (taken, Role::Owner), (taken, Role::Guest), ("a", Role::Drill)] {
            let id = role.id(marker, 7);
            assert!(Role::of(&id) == role && id != marker && is_same_archive(&id, marker), "{id}");
            assert!(Role::of(marker) == Role::Owner && !is_same_archive(&id, "b") && !is_same_archive(&id, "a-old"));
        }
    }
}
