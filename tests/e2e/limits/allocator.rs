//! Checks that the program runs with the allocator's settings of `node/src/allocator.c`.

use std::process::Command;

use serde_json::Value;

use crate::harness::{Mesh, Weight, binary};

#[test]
fn the_allocator_has_its_settings() {
    let _turn = Weight::Light.turn();
    let mut command = Command::new(binary());
    // jemalloc then prints its state as JSON when the program exits.
    command.arg("--version").env("_RJEM_MALLOC_CONF", "stats_print:true,stats_print_opts:J");
    let output = command.output().expect("the node's binary starts");
    let printed = String::from_utf8_lossy(&output.stderr);
    let state: Value = serde_json::from_str(&printed).unwrap_or_else(|error| panic!("{error}: {printed}"));
    let (options, bins) = (&state["jemalloc"]["opt"], &state["jemalloc"]["arenas"]["bin"]);
    assert_eq!(options["narenas"], 1);
    assert_eq!(options["oversize_threshold"], 0);
    assert_eq!(options["background_thread"], true);
    assert_eq!(options["tcache_max"], 4096);
    let bins = bins.as_array().expect("jemalloc lists its size classes");
    let shards = |size: u64| bins.iter().find(|bin| bin["size"] == size).and_then(|bin| bin["nshards"].as_u64());
    assert_eq!([8, 4096, 5120].map(shards), [Some(4), Some(4), Some(1)]);
}

#[test]
fn the_threads_of_a_node_share_one_arena_of_glibc() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let maps = std::fs::read_to_string(format!("/proc/{}/maps", mesh.nodes[0].pid())).expect("the node runs");
    // Each further arena reserves 64 MiB of addresses.
    let is_arena = |line: &&str| {
        let address = |at| line.split(['-', ' ']).nth(at).and_then(|hex| u64::from_str_radix(hex, 16).ok());
        let [start, end] = [0, 1].map(|at| address(at).expect("a line begins with two addresses"));
        line.contains(" ---p ") && end - start > 32 << 20
    };
    assert_eq!(maps.lines().filter(is_arena).count(), 0, "{maps}");
}
