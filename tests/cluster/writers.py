"""Pods that print numbered lines, and the check that Logmesh has each line once."""

import itertools
from collections import Counter, defaultdict
from pathlib import Path

import kube
from programs import expect, until
from release import Release

# The ledger outlives pods and hosts, so the test knows what was printed without asking Logmesh.
SCRIPT = """
trap 'stop=1' TERM
while [ -z "$stop" ]; do i=$((i + 1)); echo $i; echo $i >>/ledger/$HOSTNAME; sleep 0.1; done
exit"""


class Writers:
    def __init__(self, ledger: Path) -> None:
        self.ledger, self.numbers = ledger, itertools.count()
        self.names: list[str] = []
        # The pods that were deleted while their collector restarted.
        self.victims: set[str] = set()

    def start(self, app: str, hosts: list[str]) -> list[str]:
        """Starts a pod on each host, and returns their names when they print."""
        names, pods = [f"{app}-{host}-{next(self.numbers)}" for host in hosts], []
        volume = {"name": "ledger", "hostPath": {"path": str(self.ledger)}}
        for name, host in zip(names, hosts, strict=True):
            pod = kube.pod(name, SCRIPT, nodeName=host, restartPolicy="Never", volumes=[volume])
            pod["metadata"]["labels"] = {"app": app}
            pod["spec"]["containers"][0]["volumeMounts"] = [{"name": "ledger", "mountPath": "/ledger"}]
            pods.append(pod)
        kube.apply(*pods)
        until(f"{names} print", lambda: all((self.ledger / name).exists() for name in names))
        self.names += names
        return names

    def printed(self) -> dict[str, int]:
        return {name: (self.ledger / name).read_text().count("\n") for name in self.names}

    def check(self, release: Release) -> str:
        """Waits until each line so far is shown once. Only a victim may lack lines, at its end and with a report."""
        printed = self.printed()
        return until("all lines have arrived", lambda: self.compare(release, printed), 60)

    def compare(self, release: Release, printed: dict[str, int]) -> str:
        shown: dict[str, Counter[int]] = defaultdict(Counter)
        reported = set()
        for entry in release.entries('{namespace="default", pod=~"(steady|victim)-.*", job!="kubernetes-events"}'):
            if entry["line"].startswith("logmesh: "):
                reported.add(entry["labels"]["pod"])
            else:
                shown[entry["labels"]["pod"]][int(entry["line"])] += 1
        lost = 0
        for name, count in printed.items():
            doubled = [number for number, times in shown[name].items() if times > 1]
            expect(not doubled, f"{name} has {len(doubled)} doubled lines, such as {doubled[:3]}")
            missing = [number for number in range(1, count + 1) if number not in shown[name]]
            is_excused = name in self.victims & reported and missing[:1] == [count + 1 - len(missing)]
            expect(not missing or is_excused, f"{name} lacks {len(missing)} of {count} lines, from {missing[:1]} on")
            lost += len(missing)
        return f"{sum(printed.values())} lines of {len(printed)} pods; none doubled; {lost} lost, each loss reported"
