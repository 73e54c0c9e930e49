//! Tests which format a store writes, and what its format file says.

use logmesh_base::format::DiskFormat;
use logmesh_base::segment::Class;
use tempfile::TempDir;

use super::world::{BatchRows, World, segment};
use crate::extent::Sealed;
use crate::{Settings, Store};

#[test]
fn a_new_store_starts_in_the_current_format() {
    let world = new_store();
    assert_eq!(format(&world), 7);
    assert_eq!(seal(&world).header.layout().version, 5);
}

#[test]
fn a_store_without_extents_can_take_an_old_format() {
    for (old, header_version) in [(DiskFormat::Two, 1), (DiskFormat::Five, 4)] {
        let world = new_store();
        world.append(&segment(1), 0, &[BatchRows::plain(0, 0, 3)]);
        let world = world.reopen().0;
        world.store.lower_format(old).unwrap();
        let world = world.reopen().0;
        assert_eq!((seal(&world).header.layout().version, format(&world)), (header_version, old as u32));
    }
}

#[test]
fn a_store_that_has_used_a_format_takes_no_older_one() {
    let classed = |world: &World| world.append(&segment(Class(7).part(0).unwrap()), 0, &[BatchRows::plain(0, 0, 3)]);
    let adopts = |world: &World| adopt(world, &World::of_format(DiskFormat::Five));
    let uses: [fn(&World); 3] = [|world| _ = seal(world), classed, adopts];
    for (use_format, expected) in uses.into_iter().zip([6, 5, 5]) {
        let world = new_store();
        use_format(&world);
        let world = world.reopen().0;
        world.store.lower_format(DiskFormat::Two).unwrap();
        assert_eq!(format(&world), expected);
    }
}

#[test]
fn an_adopted_extent_raises_the_format_to_its_own() {
    for (peer, expected) in [(World::new(), 2), (World::of_format(DiskFormat::Five), 5), (new_store(), 6)] {
        let world = World::new();
        adopt(&world, &peer);
        assert_eq!(format(&world), expected);
    }
}

fn adopt(world: &World, peer: &World) {
    let sealed = seal(peer);
    world.store.adopt(&sealed.header.id, &sealed.to_bytes()).unwrap();
}

pub(super) fn new_store() -> World {
    let (directory, settings) = (TempDir::new().unwrap(), Settings { disk_reserve_bytes: 0, ..Settings::default() });
    let (store, _) = Store::open(&directory.path().join("store"), settings.clone()).unwrap();
    World { store, settings, directory }
}

fn seal(world: &World) -> Sealed {
    world.append(&segment(0), 0, &[BatchRows::plain(0, 0, 3)]);
    let extent = world.store.seal(&segment(0), 0..1).unwrap();
    Sealed::from_bytes(&world.store.extent_bytes(&extent.id).unwrap()).unwrap()
}

pub(super) fn format(world: &World) -> u32 {
    let text = std::fs::read_to_string(world.directory.path().join("store/FORMAT")).unwrap();
    text.strip_prefix("logmesh store ").unwrap().trim().parse().unwrap()
}
