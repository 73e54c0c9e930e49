"""The arrival of lines."""

import checks
from host import DAY, HOUR, wait_for
from mesh import assigned, terms
from model import Line
from plan import step
from world import WAIT

NODES = range(5)
SECRETS = range(2)
AGES = ("0h", "0h+80h", "3h+130h", "30h+80h", "0h+100h+300h", "130h+500h")
LINES_PER_HOUR = 2


@step(
    9,
    then="wait wait delete erase backup snapshot roll_back clone",
    node=NODES,
    ages=AGES,
    leak=("none", "none", "line", "line", "metadata", "label"),
    secret=SECRETS,
)
def push(world, node, ages, leak, secret):
    """Pushes lines of two classes, with those of the ages that their terms allow."""
    node, now = world.mesh.pick(node), world.host.now()
    classes, lives = assigned(node), terms(node)
    streams, lines = [], []
    for app in ("web", "shop"):
        name = classes.get(f'{{app="{app}"}}', "default")
        hours = [int(age.removesuffix("h")) for age in ages.split("+")]
        hours = [age for age in hours if (age + 2) * HOUR < lives.get(name, DAY)] or [0]
        for age in hours * LINES_PER_HOUR:
            is_leaking = leak != "none" and len(lines) % 3 == 0
            line = new_line(world, now - age * HOUR - 1, name, world.secret(secret) if is_leaking else None)
            places = {place: {"password": line.secret} for place in [leak] if is_leaking}
            entry = [checks.nanos(line.seconds), text(line, "line" in places), places.get("metadata", {})]
            streams.append({"stream": {"app": app, **places.get("label", {})}, "values": [entry]})
            lines.append(line)
    reply = node.request("POST", "/loki/api/v1/push", body={"streams": streams})
    copies = int(reply.headers.get("logmesh-copies", 1))
    world.host.note(f"{node.name} gets {len(lines)} lines: {reply.status}, {copies} copies {reply.text}")
    for line in lines if reply.status == 204 else []:
        line.excuse, line.only_on = None, node.name if copies < 2 else None


@step(3, then="erase_secret search kill wipe", node=NODES, secret=SECRETS)
def collect(world, node, secret):
    """Writes a file that a node collects. Its lines count as acknowledged when the node shows them."""
    node = world.mesh.pick(node)
    lines = [new_line(world, world.host.now(), "default", leaked) for leaked in (world.secret(secret), None)]
    path = node.files / f"{world.step}.log"
    path.write_text("".join(f"{text(line, line.secret)}\n" for line in lines))
    if wait_for(lambda: lines[-1].word in checks.ask(world, node).words, WAIT, pause=1):
        shown = checks.ask(world, node).words
        for line in (line for line in lines if line.word in shown):
            line.excuse, line.only_on, line.seconds = None, node.name, shown[line.word]
    # A node that has lost its positions would read the file again, and give its lines new times.
    path.unlink()
    node.removed.add(str(path))


def new_line(world, seconds, retention_class, secret):
    line = Line(world.new_word(), f"step-{world.step:02}", seconds, retention_class, secret)
    world.model.lines[line.word] = line
    return line


def text(line, has_secret):
    return f"tag={line.tag} id={line.word}" + (f" password={line.secret}" if has_secret else "")
