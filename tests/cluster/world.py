"""Everything that a scenario acts on."""

from dataclasses import dataclass
from pathlib import Path

from cluster import Cluster
from programs import say
from release import Release
from writers import Writers


@dataclass
class World:
    binary: Path
    cluster: Cluster
    release: Release
    writers: Writers

    def settle(self) -> None:
        """Waits until no pod reports a problem, answers are complete, and all lines have arrived."""
        self.release.wait_healthy()
        say(self.writers.check(self.release))
