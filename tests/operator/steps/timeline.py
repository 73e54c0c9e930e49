"""The first step, waiting for the mesh's own work, and the last step."""

import contextlib
import time

import checks
from host import Stuck, wait_for
from mesh import archive_status
from plan import Skip, step
from world import WAIT

from .objects import return_objects
from .recovery import backup
from .retention import is_waiting

# Streams of the app `shop` get the class of this name.
SHOP = '{app="shop"}'
# The least time of a wait, in which the nodes notice new work, in seconds.
WAIT_MIN = 4


@step(0, nodes=(3, 3, 4, 5), auth=("none", "tokens"), archive=("7d", "7d", "30d", "365d", "none"))
def start(world, nodes, auth, archive):
    """Sets up a mesh with two classes, a first backup, and a snapshot of each node."""
    world.mesh = world.new_mesh(nodes, "archive", auth)
    commands = ["set mesh.retention 2d", "retention set shop --keep 1d", f"retention assign shop --selector {SHOP}"]
    commands += [f"retention set {name} --archive {archive}" for name in ("default", "shop") if archive != "none"]
    for command in [*commands, "retention apply default"]:
        if (said := world.mesh.pick(0).run(*command.split(), "--yes")).code != 0:
            raise Stuck(f"logmesh {command}: {said.text}")
    wait_for(lambda: not any(map(is_waiting, world.mesh.up())), WAIT)
    world.agree()
    backup(world, 0, "backups", "usual")
    for node in world.mesh.nodes:
        node.take_snapshot()


@step(4, then="lose_site lose_object verify roll_back backup pass_time erase")
def wait(world):
    """Lets the mesh upload, offload and erase."""

    def is_idle():
        is_overdue = any(archive_status(node).get("overdue_bytes") for node in world.mesh.up())
        return not is_overdue and "erasing" not in stages(world)

    world.watch(lambda: False, WAIT_MIN)
    if world.mesh.is_whole():
        world.watch(is_idle, WAIT)


@step(0)
def finish(world):
    """Repairs all that can be repaired. Then no line may be lost, whether the answers are complete or not."""
    world.heal()
    with contextlib.suppress(Skip):
        return_objects(world)
    checks.still_found(world, world.model.required(), "are in no answer, although all is repaired")
    if stages(world) & {"erasing", "erased"}:
        earliest = world.returned_at + checks.RETURN_TIME
        world.watch(lambda: time.monotonic() > earliest and "erasing" not in stages(world), WAIT)


def stages(world):
    return {progress["stage"] for progress in world.mesh.pick(0).deletions().values()}
