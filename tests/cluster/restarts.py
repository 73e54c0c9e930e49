"""Scenarios in which Logmesh or the API server restarts."""

import time

import kube
from programs import expect, until
from reader import reading
from release import Release
from world import World

# Longer than a member waits before it gives the work of an absent one to another.
OUTAGE_SECONDS = 60


def upgrade(world: World) -> None:
    """All pods are replaced under load. No query fails. Lines of deleted pods arrive, or their loss is reported."""
    release, hosts = world.release, world.cluster.hosts
    before = kept_secrets(release)
    old = {pod["spec"]["nodeName"]: pod["metadata"]["name"] for pod in release.collectors()}
    # On each host, one pod is deleted when the collector is told to stop, and one when it is gone.
    victims = {
        moment: dict(zip(hosts, world.writers.start("victim", hosts), strict=True)) for moment in ["stopping", "gone"]
    }
    world.writers.victims |= {name for names in victims.values() for name in names.values()}
    world.writers.check(release)

    def delete_victims() -> bool:
        present = {pod["metadata"]["name"]: pod["metadata"] for pod in release.collectors()}
        for host, name in old.items():
            has_come = {"gone": name not in present}
            has_come["stopping"] = has_come["gone"] or "deletionTimestamp" in present[name]
            for moment, names in victims.items():
                if has_come[moment] and host in names:
                    kube.kubectl("delete", "pod", names.pop(host), "--wait=false")
        return not any(victims.values())

    with reading(release):
        if release.shape == "manifests":
            release.kubectl("rollout", "restart", "daemonset/logmesh")
        else:
            release.helm(settings={"collect": {"open_files_max": 500}})
        until("all collectors are replaced", delete_victims, 300)
        release.wait_rolled_out()
    expect(kept_secrets(release) == before, "the upgrade has changed a Secret")
    world.settle()


def vanish(world: World) -> None:
    """A pod and its log are deleted while its host has no collector. The loss is reported."""
    release, writers = world.release, world.writers
    [victim] = writers.start("victim", ["n2"])
    writers.check(release)
    writers.victims.add(victim)
    # The next collector waits for the scheduler.
    with world.cluster.machines["control"].without("kube-scheduler"):
        release.kubectl("delete", "pod", release.collectors("n2")[0]["metadata"]["name"])
        kube.kubectl("delete", "pod", victim)
        until("the log is gone", lambda: not any(world.cluster.directory.glob(f"n2/log/pods/*_{victim}_*/*/*.log")))
    world.settle()
    expect(release.entries(f'{{pod="{victim}"}} | collect_gap="file"'), "there is no report")


def kept_secrets(release: Release) -> list[dict[str, str]]:
    return [release.secret(kind) for kind in ["mesh", "tls"] + ([] if release.shape == "manifests" else ["tokens"])]


def certificate(world: World) -> None:
    """A further name gets into the certificate, and clients keep their authority."""
    release, name = world.release, "logs.example.com"
    with reading(release):
        release.helm(tls={"names": [name]})
        until("all members have the name", lambda: all(release.request("/ready", "", name) for _ in range(20)), 180)


def outage(world: World) -> None:
    """Collection and queries go on without the API server, and the status does not blame missing rights."""
    release = world.release
    with reading(release), world.cluster.machines["control"].without("kube-apiserver"):
        time.sleep(OUTAGE_SECONDS / 2)
        pod, line = max(world.writers.printed().items(), key=lambda item: item[1])
        time.sleep(OUTAGE_SECONDS / 2)
        _, found = release.request("/loki/api/v1/query_range", "grafana", query=f'{{pod="{pod}"}} |~ "^{line}$"')
        _, status = release.request("/logmesh/v1/status", "admin")
    kube.wait_for_api_server()
    expect(f'"{line}"' in found, f"a line from the outage has not arrived: {found}")
    expect("cannot reach the API server" in status and "RBAC" not in status, f"the status is {status}")
    [name] = world.writers.start("steady", ["n2"])
    world.settle()
    expect(release.entries(f'{{app="steady", pod="{name}"}}'), "a pod from after the outage has no label app")


def leave(world: World) -> None:
    """The pod of a member that has left keeps running after a restart, and can join again."""
    release = world.release
    release.logmesh("leave", "--wait", pod=release.collectors("n2")[0])
    release.kubectl("delete", "pod", release.collectors("n2")[0]["metadata"]["name"])
    release.wait_rolled_out()
    world.writers.check(release)
    [pod] = release.collectors("n2")
    expect(pod["status"]["containerStatuses"][0]["restartCount"] == 0, "the container has ended")
    release.logmesh("leave", "--undo", pod=pod)
    world.settle()
