//! Real senders for each protocol, against healthy nodes and against nodes that are killed. The tests print the table
//! in `deploy/manual/evidence/delivery.md`.

mod acknowledged;
mod pieces;
mod programs;
mod refusals;
mod replays;
mod uncut;

use std::thread::{scope, sleep};
use std::time::Duration;

use crate::harness::{LONG_TIMEOUT, Node, Weight, count, eventually, find_all};
use programs::{Delivery, SENDERS, Sender, Site};

#[test]
fn real_senders_lose_no_acknowledged_line() {
    let _turn = Weight::Alone.turn();
    measure(50, 2);
}

#[test]
#[ignore = "takes two minutes; make soak-senders runs it"]
fn real_senders_lose_no_acknowledged_line_in_20_kills() {
    let _turn = Weight::Alone.turn();
    measure(1000, 20);
}

fn measure(lines: u64, kills: u32) {
    let (site, mut nodes) = Site::start();
    let mut senders: Vec<Sender> = (0..SENDERS.len()).map(|row| site.start_sender(row)).collect();
    wait_delivered(&nodes, &mut senders, "start");
    let healthy = send_and_kill(&mut nodes, &mut senders, lines, 0);
    let killed = send_and_kill(&mut nodes, &mut senders, lines, kills);
    println!(
        "| protocol | sender | acknowledged | sent | found | lost | repeated | {kills} kills: found | lost | repeated |"
    );
    println!("|---|---|---|--:|--:|--:|--:|--:|--:|--:|");
    for (row, (protocol, sender, delivery, _)) in SENDERS.iter().enumerate() {
        let acknowledged = if *delivery == Delivery::Acknowledged { "yes" } else { "no" };
        println!("| {protocol} | {sender} | {acknowledged} | {lines} | {} | {} |", healthy[row], killed[row]);
    }
    nodes.iter().for_each(Node::assert_no_panic);
}

/// Gives each sender `lines` while the nodes are killed at random moments. Checks the outcome, and returns the cells
/// found, lost and repeated for each sender.
fn send_and_kill(nodes: &mut [Node; 2], senders: &mut [Sender], lines: u64, kills: u32) -> Vec<String> {
    let phase = format!("kills={kills}");
    let moments = rand::seq::index::sample(&mut rand::rng(), lines as usize, kills as usize).into_vec();
    scope(|scope| {
        // Sending continues during a restart, but waits if the next kill is already due.
        let (kill, orders) = std::sync::mpsc::sync_channel(0);
        scope.spawn(|| orders.into_iter().for_each(|()| restart(nodes)));
        for number in 0..lines as usize {
            senders.iter_mut().for_each(|sender| sender.send(&format!("{phase} line {number} from Zürich")));
            sleep(LINE_INTERVAL);
            if moments.contains(&number) {
                kill.send(()).expect("the nodes restart");
            }
        }
    });
    wait_delivered(nodes, senders, &format!("{phase} end"));
    let outcome = |sender: &Sender| {
        let (client, query) = (nodes[sender.node].client(), sender.query(&format!("{phase} line")));
        let found = eventually(LONG_TIMEOUT, &format!("all lines are found: {}", sender.describe()), || {
            let found = find_all(&client, &query).lines.len() as u64;
            let may_be_lost = match sender.delivery {
                Delivery::Acknowledged => 0,
                Delivery::Stream | Delivery::Datagrams if kills > 0 => lines,
                Delivery::Stream => 0,
                Delivery::Datagrams => refusals::dropped(&client, "overflow"),
            };
            (found + may_be_lost >= lines).then_some(found)
        });
        let repeated = count(&client, &query) - found;
        assert!(found <= lines && (kills > 0 || repeated == 0), "{found} + {repeated}: {}", sender.describe());
        format!("{found} | {} | {repeated}", lines - found)
    };
    senders.iter().map(outcome).collect()
}

fn restart(nodes: &mut [Node]) {
    nodes.iter_mut().for_each(Node::kill9);
    nodes.iter_mut().for_each(Node::start);
    nodes.iter_mut().for_each(Node::wait_ready);
}

/// Sends a mark through each sender until it is found. Earlier lines have then arrived or are lost.
fn wait_delivered(nodes: &[Node], senders: &mut [Sender], mark: &str) {
    senders.iter_mut().for_each(|sender| sender.send(mark));
    for sender in senders {
        let client = nodes[sender.node].client();
        eventually(LONG_TIMEOUT, &format!("{mark:?} arrives: {}", sender.describe()), || {
            if sender.delivery != Delivery::Acknowledged {
                sender.send(mark);
            }
            (count(&client, &sender.query(mark)) > 0).then_some(())
        });
    }
}

/// The pause after each line. No check depends on it.
const LINE_INTERVAL: Duration = Duration::from_millis(40);
