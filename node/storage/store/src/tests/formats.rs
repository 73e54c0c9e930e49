//! Tests which formats a store opens, and what its format file says afterwards.

use super::world::{BatchRows, World, segment};
use crate::{OpenError, Store};

#[test]
fn a_store_of_each_release_gets_the_present_format_for_good() {
    let mut world = World::new();
    let path = world.directory.path().join("store");
    world.append(&segment(0), 0, &[BatchRows::plain(0, 0, 3)]);
    for format in [2, 5, 6, 7] {
        assert_eq!(std::fs::read_to_string(path.join("FORMAT")).unwrap(), "logmesh store 7\n");
        std::fs::write(path.join("FORMAT"), format!("logmesh store {format}\n")).unwrap();
        std::fs::write(path.join("FORMAT.least"), "logmesh store 2\n").unwrap();
        world = world.reopen().0;
        assert_eq!((world.frames(&segment(0), 0..1).len(), path.join("FORMAT.least").exists()), (1, false));
    }
}

#[test]
fn a_format_that_no_release_has_written_is_refused() {
    let World { store, settings, directory } = World::new();
    let path = directory.path().join("store");
    drop(store);
    for format in [1, 3, 4] {
        let text = format!("logmesh store {format}\n");
        std::fs::write(path.join("FORMAT"), &text).unwrap();
        let error = Store::open(&path, settings.clone()).err().unwrap();
        assert!(matches!(error, OpenError::Unreleased { found, .. } if found == format), "{error}");
        assert_eq!(std::fs::read_to_string(path.join("FORMAT")).unwrap(), text);
    }
}
