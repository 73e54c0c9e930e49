"""Changes of the retention and of the archive's terms, and the passing of time."""

import json
import time

from checks import describe
from host import DAY, HOUR, wait_for
from mesh import terms
from plan import step

from .routine import NODES, push

CLASSES = ("default", "shop")
SPREADING_TIME = 5


@step(2, then="apply undo push", node=NODES, name=CLASSES, keep=("1d", "2d", "5d", "20d"))
def set_keep(world, node, name, keep):
    world.connect()
    command = ["set", "mesh.retention", keep] if name == "default" else ["retention", "set", name, "--keep", keep]
    world.mesh.pick(node).run(*command, "--yes")


@step(4, then="apply undo push push", node=NODES, name=CLASSES, term=("365d", "365d", "30d", "7d", "5d", "none"))
def set_archive(world, node, name, term):
    """Changes the term, and imports old lines that depend on it."""
    world.connect()
    if world.mesh.pick(node).run("retention", "set", name, "--archive", term, "--yes").code == 0:
        world.agree()
        push(world, node, "100h+300h", "none", 0)


@step(1, then="apply", node=NODES)
def undo(world, node):
    world.connect()
    world.mesh.pick(node).run("undo", "--yes")


@step(2, then="wait set_archive restore", node=NODES)
def apply(world, node):
    """Ends all waits. A shorter term may then delete lines, but only if the preview has said so."""
    world.connect()
    node, model = world.mesh.pick(node), world.model
    for name, term in terms(node).items():
        model.expire(world.host.now())
        oldest = world.host.now() - term - 2 * HOUR
        lines = [model.lines[word] for word in model.required()]
        doomed = {line.word for line in lines if line.retention_class == name and line.seconds < oldest}
        reply = node.request("POST", "/logmesh/v1/preview/retention/apply", {"class": name})
        if doomed and reply.status == 200 and not admits_loss(json.loads(reply.text)):
            text = f"`retention apply {name}` deletes {describe(world, doomed)}, and its preview shows none"
            world.report("unannounced", text, doomed)
        if node.run("retention", "apply", name, "--yes").code is not None:
            model.terms[name] = term
    wait_for(lambda: not any(map(is_waiting, world.mesh.up())), SPREADING_TIME)


def is_waiting(node):
    return any(row["pending"] for row in (node.get("retention") or {}).get("classes", []))


def admits_loss(effect):
    return effect.get("warnings") or any(row["affected"] for row in (effect.get("impact") or {}).get("tenants", []))


@step(3, then="wait push backup lose_object", node=NODES, days=(1, 2, 4))
def pass_time(world, node, days):
    """Sets all clocks ahead, and confirms the time. This ends waits, as a day of running time would."""
    world.heal()
    world.host.advance(days * DAY)
    time.sleep(2)
    apply(world, node)
