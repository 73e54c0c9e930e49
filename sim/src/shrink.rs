//! Reduces a failing simulation: removes faults, load and nodes as long as it still violates the same guarantee.

use crate::spec::Fault;
use crate::swarm::Plan;
use crate::trial;

/// Returns the smallest plan found that violates the same guarantee, and the number of simulations run.
pub fn shrink(plan: &Plan, tries_most: u32) -> (Plan, u32) {
    let mut search = Search { best: plan.clone(), promise: String::new(), tries: 0, tries_most };
    let Some(promise) = broken_promise(plan) else { return (search.best, 1) };
    search.promise = promise;
    while search.round() && search.tries < search.tries_most {}
    (search.best, search.tries)
}

/// Returns the name of the first guarantee that the simulation violates.
fn broken_promise(plan: &Plan) -> Option<String> {
    let outcome = trial::run(plan, false);
    let first = outcome.broken.first()?;
    Some(first.split(':').next().unwrap_or(first).to_owned())
}

struct Search {
    best: Plan,
    promise: String,
    tries: u32,
    tries_most: u32,
}

impl Search {
    /// Tries each kind of reduction once. Returns whether one succeeded.
    fn round(&mut self) -> bool {
        let mut found = false;
        let mut length = self.best.spec.timeline.len().div_ceil(2);
        while length > 0 {
            let mut from = 0;
            while from < self.best.spec.timeline.len() {
                let mut plan = self.best.clone();
                let to = (from + length).min(plan.spec.timeline.len());
                plan.spec.timeline.drain(from..to);
                if self.keeps(plan) { found = true } else { from = to }
            }
            length /= 2;
        }
        for at in (0..self.best.spec.loads.len()).rev() {
            let mut plan = self.best.clone();
            plan.spec.loads.remove(at);
            found |= self.keeps(plan);
        }
        found |= self.fewer_nodes();
        for simpler in [without_queries, with_less_work, with_shorter_life] {
            let mut plan = self.best.clone();
            found |= simpler(&mut plan) && self.keeps(plan);
        }
        found
    }

    /// Runs `plan` and keeps it if it violates the same guarantee.
    fn keeps(&mut self, plan: Plan) -> bool {
        if self.tries >= self.tries_most {
            return false;
        }
        self.tries += 1;
        let fails = broken_promise(&plan).is_some_and(|promise| promise == self.promise);
        if fails {
            self.best = plan;
        }
        fails
    }

    /// Removes nodes from the end, together with their faults.
    fn fewer_nodes(&mut self) -> bool {
        let mut found = false;
        while self.best.spec.nodes.len() > 2 {
            let mut plan = self.best.clone();
            plan.spec.nodes.pop();
            let count = plan.spec.nodes.len() as u16;
            plan.spec.timeline.retain_mut(|(_, fault)| is_within(fault, count));
            for load in &mut plan.spec.loads {
                let was_for_all = load.nodes.is_empty();
                load.nodes.retain(|node| *node < count);
                if !was_for_all && load.nodes.is_empty() {
                    load.nodes.push(0);
                }
            }
            if !self.keeps(plan) {
                break;
            }
            found = true;
        }
        found
    }
}

fn without_queries(plan: &mut Plan) -> bool {
    plan.spec.query_every.take().is_some()
}

fn with_less_work(plan: &mut Plan) -> bool {
    for load in &mut plan.spec.loads {
        load.per_node_per_1000_s /= 2;
    }
    plan.spec.loads.iter().any(|load| load.per_node_per_1000_s > 20)
}

fn with_shorter_life(plan: &mut Plan) -> bool {
    let last = plan.spec.timeline.iter().map(|(at, _)| *at).max().unwrap_or_default();
    let shorter = (plan.healed_at * 3 / 4).max(last + std::time::Duration::from_secs(1));
    let is_shorter = shorter < plan.healed_at;
    plan.healed_at = shorter;
    is_shorter
}

/// Adapts a fault to a mesh that was reduced to `count` nodes. Returns whether the fault still affects a node.
fn is_within(fault: &mut Fault, count: u16) -> bool {
    match fault {
        Fault::Cut { from, to, .. }
        | Fault::Heal { from, to }
        | Fault::Flap { from, to, .. }
        | Fault::SlowLink { from, to, .. } => {
            from.retain(|node| *node < count);
            to.retain(|node| *node < count);
            !from.is_empty() && !to.is_empty()
        }
        Fault::Bucket { nodes, .. } => {
            nodes.retain(|node| *node < count);
            !nodes.is_empty()
        }
        Fault::HealAll | Fault::Loss { .. } | Fault::SetCopies { .. } => true,
        Fault::Replace { node, lost: other } | Fault::CloneDisk { node, from: other } => {
            *node < count && *other < count
        }
        Fault::SlowNode { node, .. }
        | Fault::Pause { node, .. }
        | Fault::SlowDisk { node, .. }
        | Fault::StallDisk { node, .. }
        | Fault::FullDisk { node, .. }
        | Fault::Capacity { node, .. }
        | Fault::FailDisk { node, .. }
        | Fault::RestoreDisk { node }
        | Fault::SlowDrops { node, .. }
        | Fault::WipeDisk { node }
        | Fault::LoseStore { node }
        | Fault::AcceptLoss { node }
        | Fault::TakeImage { node }
        | Fault::SwapImage { node }
        | Fault::FlipBits { node, .. }
        | Fault::Crash { node }
        | Fault::CrashAt { node, .. }
        | Fault::Start { node }
        | Fault::Join { node }
        | Fault::Leave { node }
        | Fault::Forget { node }
        | Fault::Stop { node }
        | Fault::Skew { node, .. }
        | Fault::Drift { node, .. }
        | Fault::Delete { node }
        | Fault::Policy { node, .. }
        | Fault::DefineClass { node, .. }
        | Fault::Confirm { node, .. }
        | Fault::CancelDeletion { node, .. }
        | Fault::Erase { node, .. }
        | Fault::Relocate { node, .. }
        | Fault::InstallRelease { node, .. } => *node < count,
    }
}
