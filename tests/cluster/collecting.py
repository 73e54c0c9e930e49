"""Scenarios about what is collected: workloads, annotations and events."""

import kube
from kube import Object
from programs import expect, until
from world import World

TRACE = r'Exception in thread "main" java.lang.Error: no\n\tat Shop.pay(Shop.java:1)\n\tat Shop.main(Shop.java:2)\n'


def workloads(world: World) -> None:
    """A Deployment without the label app names its service. Annotations exclude, join traces and name a service."""
    selector = {"tier": "shop"}
    template = {"metadata": {"labels": selector}, "spec": kube.pod("", "echo paid")["spec"]}
    spec = {"selector": {"matchLabels": selector}, "template": template}
    # The excluded pod runs first and on the same host, so its line would arrive before the others.
    kube.apply(annotated("hidden", "echo secret", exclude="true"))
    until("the excluded pod has printed", lambda: kube.kubectl("logs", "hidden"))
    kube.apply(
        kube.new("apps/v1", "Deployment", {"name": "checkout"}) | {"spec": spec},
        annotated("java", f"printf '{TRACE}'", multiline="java", service="till"),
    )

    def lines(selector: str) -> list[str]:
        return [entry["line"] for entry in world.release.entries(f'{{{selector}, job!="kubernetes-events"}}')]

    until("the Deployment names the service", lambda: lines('service_name="checkout", workload_kind="Deployment"'), 60)
    trace = until("the annotation names the service", lambda: lines('service_name="till"'), 60)
    expect([record.count("\n") for record in trace] == [2], f"the trace is {trace}")
    expect(not lines('pod="hidden"'), "the excluded pod was collected")
    kube.kubectl("delete", "deployment/checkout", "pod/hidden", "pod/java")


def annotated(name: str, script: str, **annotations: str) -> Object:
    pod = kube.pod(name, script, nodeName="n1")
    pod["metadata"]["annotations"] = {f"logmesh.io/{key}": value for key, value in annotations.items()}
    return pod


def events(world: World) -> None:
    """A search for the name of a pod that never started finds the reason."""
    unpullable = kube.pod("unpullable")
    unpullable["metadata"]["labels"] = {"app": "shop"}
    unpullable["spec"]["containers"][0]["image"] = "localhost/missing:1"
    kube.apply(unpullable, kube.pod("unschedulable", nodeSelector={"disk": "none"}))

    def has_reasons() -> bool:
        found = [world.release.logmesh("query", name) for name in ["unschedulable", "unpullable"]]
        return "FailedScheduling" in found[0] and "Failed to pull image" in found[1]

    until("both reasons are found", has_reasons, 60)
    scheduled = world.release.entries('{job="kubernetes-events", app="shop", pod="unpullable"} | reason="Scheduled"')
    expect(len(scheduled) == 1, f"one event is stored as {scheduled}")
    kube.kubectl("delete", "pod", "unschedulable", "unpullable")


def conclude(world: World) -> None:
    """After all scenarios, the mesh is healthy, no forwarder is missed, and the start of each writer is one event."""
    release = world.release
    world.settle()
    release.logmesh("query", '{app="steady"}', "--strict=forwarders")
    if release.shape != "manifests":
        started = [
            entry["labels"].get("pod") for entry in release.entries('{job="kubernetes-events"} | reason="Started"')
        ]
        wrong = {name: started.count(name) for name in world.writers.names if started.count(name) != 1}
        expect(not wrong, f"the numbers of events are {wrong}")
