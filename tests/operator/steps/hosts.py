"""What happens to hosts. Two members always run, so that a change has two copies and a starting node finds a peer."""

import shutil
import signal

import checks
from host import Stuck, wait_for
from plan import Skip, step
from process import replace
from world import WAIT

from .routine import AGES, NODES, push

MEMBERS_MIN, MEMBERS_MAX = 3, 5
# How long the answers are watched after an old disk has started, in seconds.
WATCH_TIME = 4
MEANWHILE = "push erase delete erase_secret backup heal heal"


@step(3, then=f"{MEANWHILE} forget set_archive", node=NODES, how=("SIGKILL", "SIGKILL", "SIGTERM"))
def kill(world, node, how):
    spare(world, node).stop(signal.Signals[how])


@step(1, then=MEANWHILE, node=NODES)
def pause(world, node):
    spare(world, node).pause(True)


@step(2, then=f"{MEANWHILE} push forget", node=NODES, size=(1, 1, 2))
def partition(world, node, size):
    world.connect()
    mesh = world.mesh
    mesh.cut_off = list(dict.fromkeys(mesh.pick(node + at) for at in range(min(size, len(mesh.up()) - 1))))
    world.host.cut([it.number for it in mesh.cut_off], [it.number for it in mesh.nodes if it not in mesh.cut_off])


@step(2, then="wait")
def heal(world):
    if world.mesh.is_whole() and not world.bucket.refused:
        raise Skip("nothing is broken")
    world.heal()


@step(1, then="leave push")
def join(world):
    if len(world.mesh.nodes) >= MEMBERS_MAX:
        raise Skip("the mesh is large enough")
    world.connect()
    node = world.mesh.new_node()
    node.start(world.mesh.nodes)
    world.mesh.nodes.append(node)
    world.meet()
    node.take_snapshot()


@step(1, then="wipe", node=NODES)
def leave(world, node):
    """Destroys the disk as soon as the command allows it. That excuses no line."""
    world.heal()
    if len(world.mesh.nodes) <= MEMBERS_MIN:
        join(world)
    node = world.mesh.pick(node)
    if node.run("leave", "--wait").code != 0:
        raise Stuck(f"{node.name} cannot leave a whole mesh")
    node.destroy()
    world.mesh.nodes.remove(node)


@step(1, then="erase erase_secret heal", node=NODES, disk=("lost", "returns"))
def forget(world, node, disk):
    """Forgets a node that is down or cut off. If its disk `returns`, the next repair brings it back."""
    world.prepare_loss()
    mesh = world.mesh
    lost = mesh.pick(node)
    if mesh.cut_off != [lost] or len(mesh.up()) <= 2:
        world.connect()
        lost = next((it for it in mesh.nodes if not it.process), lost)
        lost.stop()
    world.lose_disk(lost)
    lost.is_forgotten = True
    if mesh.pick(0).run("forget", lost.name, "--force").code != 0:
        raise Stuck(f"{lost.name} cannot be forgotten")
    if disk == "lost":
        lost.destroy()
        mesh.nodes.remove(lost)
        if len(mesh.nodes) < MEMBERS_MIN:
            join(world)


@step(1.5, then="push kill", node=NODES)
def wipe(world, node):
    restart_with(world, node, lambda node: shutil.rmtree(node.data / "store"))
    if world.mesh.pick(node).run("forget", "--damaged", "--force").code != 0:
        raise Stuck("the loss of a store cannot be accepted")


@step(3, then="roll_back roll_back clone erase wait", node=NODES, ages=AGES)
def snapshot(world, node, ages):
    """Copies the disk of a node while lines arrive."""
    push(world, node, ages, "none", 0)
    world.mesh.pick(node).take_snapshot()
    push(world, node, ages, "none", 0)


@step(3, then="wait", node=NODES)
def roll_back(world, node):
    restart_with(world, node, lambda node: replace(node.data, node.snapshot))


@step(1.5, node=NODES)
def clone(world, node):
    """Starts the snapshot of a running node at another address, for a few seconds."""
    world.connect()
    original, copy = world.mesh.pick(node), world.mesh.new_node()
    replace(copy.data, original.snapshot)
    copy.settings["LOGMESH_NAME"] = original.name
    original.removed.clear()
    copy.start(world.mesh.nodes)
    wait_for(lambda: copy.get("members") or copy.process.poll() is not None, WAIT)
    wait_for(lambda: checks.compare(world, copy) or checks.answers(world), WATCH_TIME)
    copy.destroy()
    world.note_return()
    world.meet()


def restart_with(world, node, change_disk):
    world.prepare_loss()
    world.connect()
    node = world.mesh.pick(node)
    node.stop()
    world.lose_disk(node)
    change_disk(node)
    node.start(world.mesh.nodes)
    world.meet()
    wait_for(lambda: checks.answers(world), WATCH_TIME, pause=1)
    world.note_return()


def spare(world, node):
    if len(world.mesh.up()) <= 2:
        raise Skip("only two nodes run")
    return world.mesh.pick(node)
