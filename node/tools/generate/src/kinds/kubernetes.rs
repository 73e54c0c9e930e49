//! Logs of a Kubernetes node: services that write `key=value` pairs, and components of the cluster that write klog's
//! format (github.com/kubernetes/klog).

use std::fmt::Write;

use super::super::clock::Time;
use super::super::random::Random;
use super::super::request::{Request, services_on};
use super::super::stream::Stream;
use super::super::template::{self, Program};

pub(crate) fn write(out: &mut String, time: Time<'_>, random: &mut Random, host: u16) -> Stream {
    if random.one_in(COMPONENT_LINES_APART) {
        write_component(out, time, random, host)
    } else {
        write_service(out, random, host)
    }
}

/// Appends a line of a service. It has no time, because the container runtime records it.
fn write_service(out: &mut String, random: &mut Random, host: u16) -> Stream {
    let request = Request::draw(random, services_on(host));
    write!(out, "level={} ", request.level()).expect("writing to a string succeeds");
    request.write_pairs(out, random);
    Stream { service: request.service, level: None, namespace: Some("shop"), host, pod: None }
}

fn write_component(out: &mut String, time: Time<'_>, random: &mut Random, host: u16) -> Stream {
    let component = random.pick(COMPONENTS);
    let (severity, message) = component.draw(random);
    write!(out, "{severity}{}.{:06}       1 ", time.text, time.micros()).expect("writing to a string succeeds");
    template::write(out, message, random);
    Stream { service: component.name, level: None, namespace: Some("kube-system"), host, pod: None }
}

/// Average number of lines between two of a component.
const COMPONENT_LINES_APART: u64 = 5;
const COMPONENTS: &[Program] = &[
    Program {
        name: "kube-proxy",
        routine: &[
            ('I', "proxier.go:828] \"SyncProxyRules complete\" elapsed=\"#µs\""),
            (
                'I',
                "endpointslicecache.go:303] \"Setting endpoints for service port name\" endpoints=[\"@:8080\",\"@:8080\"]",
            ),
        ],
        problems: &[('W', "proxier.go:1442] \"Failed to delete stale connections\" ip=\"@\" err=\"exit status 1\"")],
    },
    Program {
        name: "kube-scheduler",
        routine: &[
            (
                'I',
                "schedule_one.go:314] \"Successfully bound pod to node\" pod=\"shop/&\" evaluatedNodes=50 feasibleNodes=12",
            ),
            (
                'I',
                "schedule_one.go:1053] \"Unable to schedule pod; no fit; waiting\" pod=\"shop/&\" err=\"0/50 nodes are available\"",
            ),
        ],
        problems: &[(
            'E',
            "schedule_one.go:1077] \"Error scheduling pod; retrying\" err=\"context deadline exceeded\" pod=\"shop/&\"",
        )],
    },
    Program {
        name: "kube-controller-manager",
        routine: &[
            ('I', "replica_set.go:679] \"Finished syncing\" kind=\"ReplicaSet\" key=\"shop/&\" duration=\"#µs\""),
            (
                'I',
                "event.go:389] \"Event occurred\" object=\"shop/&\" kind=\"Pod\" type=\"Normal\" reason=\"TaintManagerEviction\"",
            ),
        ],
        problems: &[('W', "garbagecollector.go:773] \"Object not found, requeued\" object=\"shop/&\"")],
    },
];
