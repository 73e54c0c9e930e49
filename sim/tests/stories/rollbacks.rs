//! Nodes that go back to an earlier state of their disk or their memory.

use logmesh_protocol::config::Config;
use logmesh_protocol::message::Message;
use logmesh_protocol::replica::Input;
use logmesh_protocol::seq_set::SeqSet;
use logmesh_sim::spec::Fault;
use logmesh_sim::world::{World, node};

use super::{assert_promises_kept, mesh, replica, restart, secs, write};

#[test]
fn an_old_disk_makes_answers_need_the_stopped_holder() {
    for (is_origin, ends_cleanly) in [(true, false), (true, true), (false, false), (false, true)] {
        let (mut world, holder, witness) = with_two_copies();
        let (old, stopped) = if is_origin { (0, holder) } else { (holder, 0) };
        world.inject(&Fault::TakeImage { node: old });
        write(&mut world, &[0], 9);
        stop(&mut world, stopped);
        if ends_cleanly {
            stop(&mut world, old);
        }
        restart(&mut world, witness);
        world.inject(&Fault::SwapImage { node: old });
        world.start(old);
        assert!(!becomes_complete(&mut world, witness));
        restart(&mut world, old);
        assert!(!becomes_complete(&mut world, old));
        world.start(stopped);
        assert!(becomes_complete(&mut world, witness));
        stop(&mut world, stopped);
        assert!(becomes_complete(&mut world, witness));
        assert_promises_kept(world);
    }
}

#[test]
fn an_ordinary_restart_beside_a_stopped_holder_keeps_answers_complete() {
    for (ends_first, ends_cleanly) in [(true, false), (true, true), (false, false), (false, true)] {
        let (mut world, holder, witness) = with_two_copies();
        for index in if ends_first { [0, holder] } else { [holder, 0] } {
            if index == holder || ends_cleanly { stop(&mut world, index) } else { world.crash(index) }
        }
        world.start(0);
        assert!(becomes_complete(&mut world, witness) && world.query(0), "{ends_first} {ends_cleanly}");
        assert_promises_kept(world);
    }
}

#[test]
fn a_node_whose_peer_has_later_batches_of_its_journal_accepts_and_assures_nothing() {
    let mut world = mesh(3);
    write(&mut world, &[0], 5);
    let own = replica(&world, 0).segments().pop().expect("it has written");
    let message = Message::Held { segment: own.segment, held: SeqSet::from_range(0..own.held.end() + 1) };
    world.send_input(0, Input::Message { from: node(1), message });
    let ticket = world.append(0, 2);
    assert!(!becomes_complete(&mut world, 1) && replica(&world, 0).is_rewound());
    assert_eq!(world.answers[&ticket], None);
    restart(&mut world, 0);
    assert!(becomes_complete(&mut world, 1));
}

/// Returns three hosts of which the first has written, the other holder of its segment, and the third host.
fn with_two_copies() -> (World, u16, u16) {
    let mut world = World::new(3, 3, &Config { copies: 2, ..World::fast_config() });
    world.run_for(secs(3));
    write(&mut world, &[0], 5);
    let holder = if world.host(1).disk.ids().count() > 0 { 1 } else { 2 };
    (world, holder, 3 - holder)
}

fn stop(world: &mut World, index: u16) {
    world.send_input(index, Input::Stop);
    world.run_for(secs(12));
    assert_eq!(world.stopped.get(&node(index)), Some(&true));
}

/// Queries a host for ten seconds, and returns whether the last answer is complete. The oracle checks all.
fn becomes_complete(world: &mut World, index: u16) -> bool {
    for _ in 0..200 {
        world.query(index);
        world.run_for(secs(1) / 20);
    }
    world.query(index)
}
