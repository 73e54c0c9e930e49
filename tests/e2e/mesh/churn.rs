//! The soak of a fleet: real nodes under load, of which a fifth is replaced in each round. Half of the nodes have weight 0.
//! In the middle round, a partition comes and heals. In the others, one node with a weight is stopped or loses its disk.
//!
//! `LOGMESH_FLEET_NODES` and `LOGMESH_FLEET_MINUTES` set the size. Needs root, `ip` and `nft`.

mod clients;
mod fleet;

use std::time::{Duration, Instant};

use self::clients::Clients;
use self::fleet::Fleet;
use crate::harness::{Namespaces, Weight, raise_file_limit, size_from_env, skip};

#[test]
#[ignore = "takes 20 minutes; `make soak-fleet` runs it"]
fn a_fleet_keeps_its_promises_while_its_hosts_are_replaced() {
    let _turn = Weight::Alone.turn();
    let (nodes, minutes) = (size_from_env("LOGMESH_FLEET_NODES", 50), size_from_env("LOGMESH_FLEET_MINUTES", 20));
    assert!(nodes >= 10 && (2..=120).contains(&minutes), "the soak needs at least 10 nodes, and 2 to 120 minutes");
    let time = Duration::from_secs(60 * minutes);
    let round = ROUND.min(time / 4);
    let rounds = (time.as_secs() / round.as_secs()) as u32;
    // One for each side of the partition.
    let namespaces = match Namespaces::make(2) {
        Ok(namespaces) => namespaces,
        Err(why) => return skip(&why),
    };
    raise_file_limit();
    let clients = Clients::default();
    let mut fleet = Fleet::start(&namespaces, &clients, nodes as usize, round);
    let begun = Instant::now();
    std::thread::scope(|scope| {
        let _running = clients.run(scope);
        for number in 0..rounds {
            clients.watch_until(begun + round * number + round / 8);
            if number == rounds / 2 {
                namespaces.cut(1);
                let heals_at = Instant::now() + round * 5 / 8;
                fleet.replace_hosts(None);
                clients.watch_until(heals_at);
                namespaces.heal();
            } else {
                fleet.replace_hosts(Some(if number % 2 == 0 { fleet::End::Stopped } else { fleet::End::DiskLost }));
            }
            fleet.retire_remaining();
            fleet.forget_retired();
            println!("{:>5} s: round {} of {rounds}; {}", begun.elapsed().as_secs(), number + 1, clients.summary());
        }
        clients.watch_until(begun + time);
    });
    let ended = Instant::now();
    fleet.wait_healthy(round + RECOVERY_MAX);
    println!(
        "`status --check` succeeds on all {nodes} nodes, {} s after the load has ended",
        ended.elapsed().as_secs()
    );
    clients.read_everything();
    println!("{}; {}", fleet.summary(), clients.summary());
    fleet.remove();
}

/// Time from one replacement to the next, unless the run would have fewer than four. It is also `mesh.depart_after`.
const ROUND: Duration = Duration::from_secs(120);
/// Time limit for the repair at the end.
const RECOVERY_MAX: Duration = Duration::from_secs(300);
