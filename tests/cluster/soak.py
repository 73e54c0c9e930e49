"""Plays an operator's life on a real cluster, which runs in namespaces of this machine. Needs root."""

import argparse
import os
import shutil
import signal
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

import collecting
import hosts
import images
import installing
import restarts
from cluster import Cluster
from programs import CACHE, CLIENTS, SERVERS, Failure, attempt, install, say
from release import Release
from world import World
from writers import Writers

Scenario = Callable[[World], None]

CHART: list[Scenario] = [
    installing.zones,
    installing.access,
    collecting.workloads,
    collecting.events,
    restarts.upgrade,
    restarts.vanish,
    restarts.outage,
    hosts.replace,
    hosts.grow,
]
# Each shape gets a new cluster. It begins with `install`, and ends with `conclude`.
SHAPES: dict[str, list[Scenario]] = {
    "forwarders": [*CHART, hosts.scale, restarts.certificate, installing.second, installing.reinstall],
    "members": [*CHART, restarts.leave, installing.reinstall],
    "manifests": [installing.zones, restarts.upgrade, hosts.grow],
    "argo": [installing.resync],
}


def main() -> None:
    scenarios = {scenario.__name__: scenario.__doc__ for shape in SHAPES.values() for scenario in shape}
    parser = argparse.ArgumentParser(
        description=__doc__,
        epilog="scenarios:\n" + "\n".join(f"  {name:12} {text}" for name, text in scenarios.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("binary", type=Path)
    parser.add_argument("--shapes", nargs="+", choices=SHAPES, default=list(SHAPES))
    parser.add_argument("--only", nargs="*", choices=scenarios, default=list(scenarios), metavar="SCENARIO")
    parser.add_argument("--hold", action="store_true", help="after a failure, keep the cluster until Ctrl-C")
    arguments = parser.parse_args()
    if os.geteuid() != 0:
        sys.exit("This test needs root, to map the users of its namespaces.")
    for number in [signal.SIGINT, signal.SIGTERM, signal.SIGHUP]:
        signal.signal(number, interrupt)
    install(CLIENTS | SERVERS)
    os.umask(0o022)

    failed = []
    with tempfile.TemporaryDirectory(prefix="logmesh-cluster.", dir="/var/tmp") as directory:
        os.chmod(directory, 0o755)
        say("Building the image")
        binary = arguments.binary.resolve()
        archives = images.build(binary, Path(directory))
        for shape in arguments.shapes:
            cluster = Cluster(Path(directory, shape), archives)
            release = Release("forwarders", is_synced=True) if shape == "argo" else Release(shape)
            world = World(binary, cluster, release, Writers(cluster.directory / "ledger"))
            chosen = [scenario for scenario in SHAPES[shape] if scenario.__name__ in arguments.only]
            failed += play(world, chosen, arguments.hold)
    if failed:
        sys.exit(f"FAILED: {', '.join(failed)}. The logs are in {CACHE}/logs.")
    say("All scenarios have passed")


def play(world: World, scenarios: list[Scenario], holds: bool) -> list[str]:
    """Returns the scenarios that have failed."""
    cluster, shape, failed = world.cluster, world.cluster.directory.name, []
    try:
        say(f"== {shape}: starting the cluster")
        cluster.start()
        for scenario in [installing.install, *scenarios, collecting.conclude]:
            say(f"== {shape} {scenario.__name__}: {scenario.__doc__}")
            try:
                scenario(world)
            except Failure as failure:
                failed.append(f"{shape} {scenario.__name__}")
                say(f"FAILED: {failure}\n{attempt('kubectl', 'get', 'pods', '-A', '--output=wide').stdout}")
                if holds:
                    enter = f"nsenter --net --target {cluster.machines['control'].pid}"
                    say(f"Look with: {enter} {shutil.which('kubectl')} --kubeconfig {cluster.config}")
                    signal.pause()
                if scenario is installing.install:
                    break
    finally:
        for host in cluster.hosts:
            cluster.save_pod_logs(host)
        cluster.stop()
        shutil.rmtree(CACHE / "logs" / shape, ignore_errors=True)
        shutil.copytree(cluster.directory / "logs", CACHE / "logs" / shape)
        shutil.rmtree(cluster.directory)
    return failed


def interrupt(number: int, _: object) -> None:
    """Ends the program. A second signal must not interrupt the cleaning up."""
    for other in [signal.SIGINT, signal.SIGTERM, signal.SIGHUP]:
        signal.signal(other, signal.SIG_IGN)
    sys.exit(128 + number)


if __name__ == "__main__":
    try:
        main()
    except Failure as failure:
        sys.exit(f"FAILED: {failure}")
