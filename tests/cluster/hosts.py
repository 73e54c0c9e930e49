"""Scenarios in which hosts and members come and go."""

import json

import kube
from programs import expect, until
from reader import reading
from release import Release
from world import World


def replace(world: World) -> None:
    """A host is drained, switched off and deleted. A new one has the same name and an empty disk."""
    world.cluster.remove_host("n3")
    world.cluster.add_host("n3")
    world.writers.start("steady", ["n3"])
    world.settle()
    expect_hosts(world)


def grow(world: World) -> None:
    """A fourth host, whose memory is fully requested, gets a collector. Then it is removed for good."""
    release, is_chart = world.release, world.release.shape != "manifests"
    filler = kube.pod("filler", nodeName="n4")
    memory = kube.get("node", "n1")["status"]["allocatable"]["memory"]
    filler["spec"]["containers"][0]["resources"] = {"requests": {"memory": memory}}
    kube.apply(filler)
    world.cluster.add_host("n4", taint="dedicated=batch:NoSchedule" if is_chart else "")
    until("the collector has preempted the pod", lambda: "Preempted" in kube.kubectl("events", "--for=pod/filler"))
    world.writers.start("steady", ["n4"])
    world.settle()
    expect_hosts(world)
    if not is_chart:
        kube.kubectl("drain", "n4", "--ignore-daemonsets", "--force")
        release.logmesh("leave", "--wait", pod=release.collectors("n4")[0])
    world.cluster.remove_host("n4")
    until("the pods of the host are gone", lambda: not release.collectors("n4"))
    world.settle()
    expect_hosts(world)


def scale(world: World) -> None:
    """The StatefulSet goes from three members to four and back. The second time, the fourth has its old volume."""
    release = world.release
    with reading(release):
        for replicas in [4, 3, 4, 3]:
            release.helm(members={"replicas": replicas})
            wait_for_members(release, replicas)
            world.settle()


def wait_for_members(release: Release, count: int) -> None:
    until(f"there are {count} pods", lambda: len(release.pods("member")) == count, 180)
    until(f"there are {count} members", lambda: members(release) == [f"logmesh-{at}" for at in range(count)])
    newest = release.pods("member")[-1]
    until(
        "the last member has data",
        lambda: json.loads(release.logmesh("status", "--json", pod=newest))["segments"]["count"],
    )


def members(release: Release) -> list[str]:
    found = json.loads(release.logmesh("status", "--json"))["members"]
    return sorted(member["name"] for member in found if member["state"] != "departed")


def expect_hosts(world: World) -> None:
    """Waits until the mesh knows each host once, under its name. A deleted one is forgotten only when it is silent."""
    release = world.release

    def check() -> bool:
        found = release.hosts("forwarder") if release.shape == "forwarders" else members(release)
        expect(found == world.cluster.hosts, f"it has {found}")
        return True

    until("the mesh has the hosts of the cluster", check)
