//! Tests which format a store writes, and what its format file says.

use logmesh_protocol::segment::Class;
use tempfile::TempDir;

use super::world::{BatchRows, World, segment};
use crate::extent::Sealed;
use crate::{Settings, Store};

#[test]
fn a_new_store_starts_in_the_current_format() {
    let world = new_store();
    assert_eq!(format(&world), 5);
    assert!(seal(&world).header.is_searchable());
}

#[test]
fn a_store_without_extents_can_take_the_old_format() {
    let world = new_store();
    world.append(&segment(1), 0, &[BatchRows::plain(0, 0, 3)]);
    let world = world.reopen().0;
    world.store.prefer_old_format().unwrap();
    let world = world.reopen().0;
    assert!(!seal(&world).header.is_searchable());
    assert_eq!(format(&world), 2);
}

#[test]
fn a_store_that_has_used_the_current_format_keeps_it() {
    let classed = |world: &World| world.append(&segment(Class(7).part(0).unwrap()), 0, &[BatchRows::plain(0, 0, 3)]);
    let uses: [fn(&World); 2] = [|world| _ = seal(world), classed];
    for use_format in uses {
        let world = new_store();
        use_format(&world);
        world.store.prefer_old_format().unwrap();
        let world = world.reopen().0;
        world.store.prefer_old_format().unwrap();
        assert_eq!(format(&world), 5);
    }
}

#[test]
fn an_adopted_extent_raises_the_format_to_its_own() {
    for (peer, expected) in [(World::new(), 2), (new_store(), 5)] {
        let (world, sealed) = (World::new(), seal(&peer));
        world.store.adopt(&sealed.header.id, &sealed.to_bytes()).unwrap();
        assert_eq!(format(&world), expected);
    }
}

fn new_store() -> World {
    let (directory, settings) = (TempDir::new().unwrap(), Settings { disk_reserve_bytes: 0, ..Settings::default() });
    let (store, _) = Store::open(&directory.path().join("store"), settings.clone()).unwrap();
    World { store, settings, directory }
}

fn seal(world: &World) -> Sealed {
    world.append(&segment(0), 0, &[BatchRows::plain(0, 0, 3)]);
    let extent = world.store.seal(&segment(0), 0..1).unwrap();
    Sealed::from_bytes(&world.store.extent_bytes(&extent.id).unwrap()).unwrap()
}

fn format(world: &World) -> u32 {
    let text = std::fs::read_to_string(world.directory.path().join("store/FORMAT")).unwrap();
    text.strip_prefix("logmesh store ").unwrap().trim().parse().unwrap()
}
