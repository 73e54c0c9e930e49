//! Converts a scenario into the [`Spec`] of a simulation.

use std::collections::BTreeMap;
use std::time::Duration;

use super::sentence::Operation;
use super::{DiskPlan, Quality, Scenario, Step};
use crate::spec::{DiskFailure, DiskQuality, Fault, Latency, LinkQuality, Links, Load, NodeSpec, Shape, Spec};

impl Scenario {
    /// Returns the spec of this scenario, with a sample every `step`.
    pub fn spec(&self, step: Duration) -> Spec {
        let zones = self.zones();
        let zone_of = |name: &str| number(zones.iter().position(|zone| zone == name).unwrap_or(0));
        let disk = disk_of(&self.disk, 1.0);
        let node = |node: &super::PlannedNode| NodeSpec {
            zone: zone_of(&node.zone),
            weight: node.weight,
            disk,
            is_founder: node.is_founder,
            ..NodeSpec::default()
        };
        let both = |link: &super::Link| {
            let [one, other] = [zone_of(&link.between[0]), zone_of(&link.between[1])];
            [((one, other), link_of(&link.quality)), ((other, one), link_of(&link.quality))]
        };
        let nodes: Vec<NodeSpec> = self.nodes.iter().map(node).collect();
        let links =
            Links { default: link_of(&self.network), between: self.links.iter().flat_map(both).collect(), zones };
        let mut timeline: Vec<(Duration, Fault)> = Vec::new();
        for step in &self.timeline {
            timeline.extend(self.faults(step, &nodes, &links));
        }
        Spec {
            start_offset: Duration::ZERO,
            seed: self.seed,
            config: self.config.clone(),
            loads: self.loads(),
            has_slow_scans: false,
            query_every: (self.workload.queries > 0.0).then(|| Duration::from_secs_f64(1.0 / self.workload.queries)),
            timeline,
            sample_every: Some(step),
            nodes,
            links,
        }
    }

    /// Returns faults that restore all links, all disks and the speed of all nodes. They do not start nodes.
    pub(crate) fn healing_faults(&self) -> Vec<Fault> {
        let mut faults = vec![Fault::HealAll];
        for node in 0..number(self.nodes.len()) {
            faults.push(Fault::RestoreDisk { node });
            faults.push(Fault::SlowNode { node, by: Duration::ZERO });
            faults.push(Fault::SlowDisk { node, quality: disk_of(&self.disk, 1.0) });
        }
        faults
    }

    /// Returns the names of all zones in the order of the nodes.
    fn zones(&self) -> Vec<String> {
        let mut zones: Vec<String> = Vec::new();
        for node in &self.nodes {
            if !zones.contains(&node.zone) {
                zones.push(node.zone.clone());
            }
        }
        zones
    }

    /// Returns the constant load, and the additional load of each burst.
    fn loads(&self) -> Vec<Load> {
        let bytes = u32::try_from(self.workload.batch_bytes).unwrap_or(u32::MAX);
        let usual = Load {
            nodes: self.workload.to.iter().map(|node| number(*node)).collect(),
            until: Some(self.duration),
            per_node_per_1000_s: (self.workload.rate * 1_000.0).round() as u64,
            shape: self.workload.swings.map_or(Shape::Steady, Shape::Diurnal),
            tenants: self.workload.tenants,
            batch_bytes: (bytes, bytes),
            // As in production, clients do not wait for more copies than the mesh keeps.
            copies: self.workload.copies.min(self.config.copies),
            retries: self.workload.retries,
            ..Load::default()
        };
        let burst = |step: &Step| {
            let Operation::Load(who, times) = &step.operation else { return None };
            let nodes: Vec<u16> =
                who.iter().filter(|node| self.workload.to.contains(node)).map(|node| number(*node)).collect();
            let rate = (self.workload.rate * (times - 1.0) * 1_000.0).round() as u64;
            let more = Load { from: step.at, until: step.until, per_node_per_1000_s: rate, nodes, ..usual.clone() };
            // An empty list would mean all nodes.
            (rate > 0 && !more.nodes.is_empty()).then_some(more)
        };
        let bursts: Vec<Load> = self.timeline.iter().filter_map(burst).collect();
        let is_idle = usual.per_node_per_1000_s == 0 || usual.nodes.is_empty();
        (!is_idle).then_some(usual.clone()).into_iter().chain(bursts).collect()
    }

    /// Returns the faults that begin and end an event.
    fn faults(&self, step: &Step, nodes: &[NodeSpec], links: &Links) -> Vec<(Duration, Fault)> {
        let begins = |fault: Fault| (step.at, fault);
        let ends = |fault: Fault| step.until.map(|until| (until, fault));
        let Some((one, other)) = step.operation.ends() else { return self.node_faults(step) };
        let (from, to) = (numbers(one), numbers(other));
        let mut faults = match &step.operation {
            Operation::Cut(..) => vec![Fault::Cut { from: from.clone(), to: to.clone(), both_ways: true }],
            Operation::Block(..) => vec![Fault::Cut { from: from.clone(), to: to.clone(), both_ways: false }],
            Operation::Flap(_, _, every) => {
                vec![Fault::Flap { from: from.clone(), to: to.clone(), period: *every, down: *every / 2 }]
            }
            Operation::Lose(_, _, share) => worsened(nodes, links, (&from, &to), |quality| LinkQuality {
                lost_per_mille: u16::try_from(*share).unwrap_or(1_000),
                ..quality
            }),
            Operation::Delay(_, _, more) => worsened(nodes, links, (&from, &to), |quality| LinkQuality {
                latency: Latency {
                    min: quality.latency.min + more.0,
                    median: quality.latency.median + (more.0 + more.1) / 2,
                    p99: quality.latency.p99 + more.1,
                },
                ..quality
            }),
            Operation::Throttle(_, _, bytes) => worsened(nodes, links, (&from, &to), |quality| LinkQuality {
                bytes_per_second: Some(*bytes),
                ..quality
            }),
            _ => Vec::new(),
        };
        let mut all: Vec<_> = faults.drain(..).map(begins).collect();
        all.extend(ends(Fault::Heal { from, to }));
        all
    }

    fn node_faults(&self, step: &Step) -> Vec<(Duration, Fault)> {
        if step.operation == Operation::Heal {
            return vec![(step.at, Fault::HealAll)];
        }
        let duration = step.until.map_or(Duration::ZERO, |until| until - step.at);
        let each = step.operation.nodes().into_iter().flat_map(|node| {
            let (begin, end) = self.node_fault(&step.operation, number(node), duration);
            let ends = step
                .until
                .into_iter()
                .flat_map(move |until| end.clone().into_iter().map(move |(wait, fault)| (until + wait, fault)));
            begin.into_iter().map(|fault| (step.at, fault)).chain(ends)
        });
        each.collect()
    }

    /// Returns the fault that begins an event on one node, and the faults that follow when the event ends, each with a
    /// delay.
    fn node_fault(
        &self,
        operation: &Operation,
        node: u16,
        duration: Duration,
    ) -> (Option<Fault>, Vec<(Duration, Fault)>) {
        let start = (Duration::ZERO, Fault::Start { node });
        let ends = |fault| vec![(Duration::ZERO, fault)];
        match operation {
            Operation::Crash(_) => (Some(Fault::Crash { node }), vec![start]),
            // When the event ends, the node is started twice. The first start has no effect if the node is still
            // shutting down. The second start comes after the time limit for a shutdown.
            Operation::Stop(_) => {
                let late = (self.config.stop_timeout + Duration::from_secs(1), Fault::Start { node });
                (Some(Fault::Stop { node }), vec![start, late])
            }
            Operation::Wipe(_) => (Some(Fault::WipeDisk { node }), vec![start]),
            Operation::Start(_) => (Some(Fault::Start { node }), Vec::new()),
            Operation::Join(_) => (Some(Fault::Join { node }), Vec::new()),
            Operation::Leave(_) => (Some(Fault::Leave { node }), Vec::new()),
            Operation::Forget(_) => (Some(Fault::Forget { node }), Vec::new()),
            Operation::Rot(_, batches) => {
                (Some(Fault::FlipBits { node, batches: u16::try_from(*batches).unwrap_or(u16::MAX) }), Vec::new())
            }
            Operation::Fill(_) => {
                (Some(Fault::FullDisk { node, is_full: true }), ends(Fault::FullDisk { node, is_full: false }))
            }
            // After a failed fsync, only a restart helps.
            Operation::Fail(_, failure @ DiskFailure::Fsync) => {
                let crash = (Duration::ZERO, Fault::Crash { node });
                (Some(Fault::FailDisk { node, failure: *failure }), vec![crash, start])
            }
            Operation::Fail(_, failure) => {
                (Some(Fault::FailDisk { node, failure: *failure }), ends(Fault::RestoreDisk { node }))
            }
            Operation::Slow(_, times) => {
                let slow = Fault::SlowDisk { node, quality: disk_of(&self.disk, *times) };
                (Some(slow), ends(Fault::SlowDisk { node, quality: disk_of(&self.disk, 1.0) }))
            }
            Operation::Lag(_, by) => {
                (Some(Fault::SlowNode { node, by: *by }), ends(Fault::SlowNode { node, by: Duration::ZERO }))
            }
            Operation::Freeze(_) => (Some(Fault::Pause { node, time: duration }), Vec::new()),
            Operation::Skew(_, by) => {
                let nanos = i64::try_from(by.as_nanos()).unwrap_or(i64::MAX / 4);
                (Some(Fault::Skew { node, nanos }), ends(Fault::Skew { node, nanos: 0 }))
            }
            // Bursts are part of the load, and link faults are handled in `faults`.
            Operation::Load(..)
            | Operation::Heal
            | Operation::Cut(..)
            | Operation::Block(..)
            | Operation::Flap(..)
            | Operation::Lose(..)
            | Operation::Delay(..)
            | Operation::Throttle(..) => (None, Vec::new()),
        }
    }
}

/// Returns faults that change the links between two groups of nodes. `change` computes the new quality of a link from
/// its usual quality.
fn worsened(
    nodes: &[NodeSpec],
    links: &Links,
    (one, other): (&[u16], &[u16]),
    change: impl Fn(LinkQuality) -> LinkQuality,
) -> Vec<Fault> {
    let by_zone = |who: &[u16]| {
        let mut zones: BTreeMap<u16, Vec<u16>> = BTreeMap::new();
        who.iter().for_each(|node| zones.entry(nodes[usize::from(*node)].zone).or_default().push(*node));
        zones
    };
    let (one, other) = (by_zone(one), by_zone(other));
    let mut faults = Vec::new();
    for (zone, from) in &one {
        for (far, to) in &other {
            let quality = change(links.quality(*zone, *far));
            faults.push(Fault::SlowLink { from: from.clone(), to: to.clone(), quality });
        }
    }
    faults
}

fn link_of(quality: &Quality) -> LinkQuality {
    LinkQuality {
        latency: Latency::between(quality.latency.0, quality.latency.1),
        lost_per_mille: u16::try_from(quality.loss_per_mille).unwrap_or(1_000),
        duplicated_per_mille: u16::try_from(quality.duplicated_per_mille).unwrap_or(1_000),
        // Nodes use TCP, which preserves the order.
        reordered_per_mille: 0,
        bytes_per_second: quality.bytes_per_second,
    }
}

/// Returns a disk that is slower than `plan` by the factor `times`.
fn disk_of(plan: &DiskPlan, times: f64) -> DiskQuality {
    let slower = |time: Duration| Duration::from_nanos((time.as_nanos() as f64 * times) as u64);
    let latency =
        |[min, median, p99]: [Duration; 3]| Latency { min: slower(min), median: slower(median), p99: slower(p99) };
    let usual = DiskQuality::default();
    DiskQuality {
        read: latency([usual.read.min, usual.read.median, usual.read.p99]),
        fsync: latency(plan.fsync),
        bytes_per_second: ((plan.bytes_per_second as f64 / times.max(1e-9)) as u64).max(1),
    }
}

fn number(node: usize) -> u16 {
    u16::try_from(node).expect("a scenario has at most NODES_MAX nodes")
}

fn numbers(nodes: &[usize]) -> Vec<u16> {
    nodes.iter().map(|node| number(*node)).collect()
}
