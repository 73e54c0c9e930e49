//! Nodes that lose their whole store, and losses that operators accept.

use logmesh_protocol::replica::Input;
use logmesh_protocol::seq_set::SeqSet;
use logmesh_sim::spec::Fault;
use logmesh_sim::world::{World, node};

use super::{assert_promises_kept, left, mesh, replica, restart, secs, write};

#[test]
fn no_answer_is_complete_after_a_lost_store_until_an_operator_accepts_it() {
    let mut world = after_a_loss();
    assert_eq!(complete_count(&mut world), 0);
    restart(&mut world, 0);
    assert_eq!(complete_count(&mut world), 0);
    assert_eq!(replica(&world, 1).heads_of(node(0)).at, None, "no warning names a time");
    world.inject(&Fault::AcceptLoss { node: 0 });
    assert_eq!(complete_count(&mut world), 4);
    restart(&mut world, 0);
    assert_eq!(complete_count(&mut world), 4);
    assert_promises_kept(world);
}

#[test]
fn a_node_with_a_lost_store_neither_stops_cleanly_nor_leaves() {
    let mut world = after_a_loss();
    world.send_input(0, Input::Stop);
    assert!(complete_count(&mut world) == 0 && !world.is_up(0));
    world.start(0);
    world.inject(&Fault::Leave { node: 0 });
    assert!(complete_count(&mut world) == 0 && !left(&world, 0));
    world.inject(&Fault::AcceptLoss { node: 0 });
    assert!(complete_count(&mut world) == 4 && left(&world, 0));
    assert_promises_kept(world);
}

#[test]
fn a_store_can_be_replaced_after_a_clean_stop() {
    let mut world = mesh(4);
    write(&mut world, &[0, 1], 10);
    world.send_input(0, Input::Stop);
    world.run_for(secs(10));
    world.inject(&Fault::LoseStore { node: 0 });
    world.start(0);
    assert_eq!(complete_count(&mut world), 4);
    assert_promises_kept(world);
}

/// Regression test for seed 10000000001099.
#[test]
fn a_batch_that_was_given_up_hides_no_later_one_from_the_heads() {
    let mut world = mesh(3);
    write(&mut world, &[0], 3);
    let (segment, seq) = world.corrupt(0).expect("others have a copy");
    world.partition(&[0], &[1, 2]);
    world.send_input(0, Input::Verified { segment, damaged: SeqSet::from_range(seq..seq + 1), whole: false });
    world.run_for(secs(5));
    world.inject(&Fault::AcceptLoss { node: 0 });
    write(&mut world, &[0], 1);
    world.run_for(secs(2));
    assert_eq!(world.host(0).announced.heads.get(&(segment.window, segment.part)), Some(&4));
}

#[test]
fn a_batch_that_its_origin_has_given_up_is_read_from_another_copy() {
    for batches in [1, 3] {
        let mut world = mesh(3);
        write(&mut world, &[0], batches);
        world.run_for(secs(5));
        world.inject(&Fault::FullDisk { node: 0, is_full: true });
        let (segment, seq) = world.corrupt(0).expect("others have a copy");
        world.send_input(0, Input::Verified { segment, damaged: SeqSet::from_range(seq..seq + 1), whole: false });
        world.run_for(secs(5));
        world.inject(&Fault::AcceptLoss { node: 0 });
        world.run_for(secs(5));
        assert!(replica(&world, 0).lost().is_empty() && (0..3).all(|index| world.query(index)));
        world.inject(&Fault::FullDisk { node: 0, is_full: false });
        assert_promises_kept(world);
    }
}

#[test]
fn a_batch_that_only_its_origin_has_given_up_is_missing_while_a_holder_cannot_read_it() {
    let mut world = mesh(2);
    write(&mut world, &[0], 1);
    world.run_for(secs(5));
    (0..2).for_each(|node| world.inject(&Fault::FullDisk { node, is_full: true }));
    let (segment, seq) = world.corrupt(0).expect("the other has a copy");
    world.host(1).disk.corrupt(segment, seq);
    for node in 0..2 {
        world.send_input(node, Input::Verified { segment, damaged: SeqSet::from_range(seq..seq + 1), whole: false });
    }
    for (node, is_complete) in [(0, false), (1, true)] {
        world.run_for(secs(5));
        world.inject(&Fault::AcceptLoss { node });
        world.run_for(secs(5));
        assert_eq!([world.query(0), world.query(1)], [is_complete; 2], "after node {node}");
    }
}

/// Returns four nodes. The first has accepted records while it was cut off, and has returned without its store.
fn after_a_loss() -> World {
    let mut world = mesh(4);
    world.partition(&[0], &[1, 2, 3]);
    write(&mut world, &[0], 5);
    world.inject(&Fault::LoseStore { node: 0 });
    world.network.heal();
    world.start(0);
    world.run_for(secs(10));
    world
}

/// Waits, and returns the number of nodes whose answers are complete.
fn complete_count(world: &mut World) -> usize {
    world.run_for(secs(30));
    (0..4).filter(|index| world.query(*index)).count()
}
