"""Deleting and erasing, and the ways in which people spread a leaked password before they erase it."""

from checks import ALL, SINCE_DAYS, ask, describe
from host import insist, wait_for
from model import Deletion, State
from plan import Skip, step

from .routine import NODES, SECRETS

WHICH = range(6)
SINCE = ("--since", f"{SINCE_DAYS}d")
# The manual's recipe for a leaked password, in releases whose `delete` takes no plain text.
RECIPE = '{{app=~".+"}} |= "{}"'
TEXT_FLAG = "--text"


@step(3, then="undo_delete erase_deleted backup lose_site verify", node=NODES, which=WHICH)
def delete(world, node, which):
    delete_step(world, world.mesh.pick(node), world.model, which)


@step(4, then="wait wait roll_back restore lose_site heal", node=NODES, which=WHICH)
def erase(world, node, which):
    delete_step(world, world.mesh.pick(node), world.model, which, "--now")


@step(1, then="wait", node=NODES, which=WHICH)
def erase_deleted(world, node, which):
    node = world.mesh.pick(node)
    node.run("delete", "--erase", cancellable(world, node, which), "--yes")


@step(1, then="roll_back restore lose_site", node=NODES, which=WHICH)
def undo_delete(world, node, which):
    cancellable(world, world.mesh.pick(node), which)
    world.connect()
    node = world.mesh.pick(node)
    request = cancellable(world, node, which)
    deletion = world.model.deletions[request]
    deletion.state, deletion.was_undone = State.UNHEARD, True
    if node.run("delete", "--undo", request).code == 0:
        insist("all nodes learn of an undo", lambda: all(request not in it.deletions() for it in world.mesh.up()))
        deletion.state = State.UNDONE


@step(4, then="wait wait roll_back lose_site", node=NODES, secret=SECRETS)
def erase_secret(world, node, secret):
    """Follows the manual for a leaked password. Afterwards, the text must be nowhere."""
    node, text = world.mesh.pick(node), leaked(world, secret)
    words = {word for word, line in world.model.lines.items() if line.secret == text}
    if f"{TEXT_FLAG} " in world.host.run("delete", "--help").out:
        arguments, stdin = [TEXT_FLAG, "-"], text
    else:
        arguments, stdin = ["-", "--secret"], RECIPE.format(text)
    if submit(world, node, world.model, Deletion(words, {text}, [*arguments, "--now"], stdin)):
        world.secrets = {number: other for number, other in world.secrets.items() if other != text}


@step(1, then="erase_secret baseline", node=NODES, secret=SECRETS)
def search(world, node, secret):
    world.mesh.pick(node).run("query", f'{ALL} |= "{leaked(world, secret)}"', *SINCE)


@step(1, then="erase_secret backup", node=NODES, secret=SECRETS)
def baseline(world, node, secret):
    # A baseline needs ten lines, so the query also takes the others.
    query = f'{ALL} |~ "{leaked(world, secret)}|tag="'
    world.mesh.pick(node).run("baseline", "save", f"saved-{world.step}", query, "--since", "30d")


@step(1, then="erase_secret", node=NODES, secret=SECRETS)
def alert(world, node, secret):
    """Adds a rule whose alerts have the passwords of lines in a label."""
    node, text = world.mesh.pick(node), leaked(world, secret)
    query = f'sum by (password) (count_over_time({ALL} | logfmt | password != "" [6d]))'
    rule = {"alert": "Logins", "expr": query, "keep_firing_for": "1h"}
    group = {"name": "logins", "interval": "5s", "query_offset": "0s", "rules": [rule]}
    node.request("POST", "/loki/api/v1/rules/operator", body=group)
    wait_for(lambda: text in node.request("GET", "/prometheus/api/v1/alerts").text, 8, pause=1)


def delete_step(world, node, model, which, *flags):
    """Deletes the lines of one earlier step. `which` counts back from the latest."""
    tags = sorted({model.lines[word].tag for word in model.required()}, reverse=True)
    if not tags:
        raise Skip("no lines are left")
    tag = tags[which % len(tags)]
    words = {word for word, line in model.lines.items() if line.tag == tag}
    return submit(world, node, model, Deletion(words, words, [f'{ALL} |= "{tag}"', *flags]))


def submit(world, node, model, deletion):
    """Runs `logmesh delete`, and returns the ids of the requests that it has made."""
    before = node.deletions().keys() | model.deletions.keys()
    said = node.run("delete", *deletion.arguments, *SINCE, "--yes", stdin=deletion.stdin)
    made = node.deletions().keys() - before
    if said.code == 0 and not made and (left := deletion.words & ask(world, node).words.keys()):
        world.report("not found", f"`logmesh delete` succeeds without a request for {describe(world, left)}", left)
    model.deletions |= dict.fromkeys(made, deletion)
    return made


def cancellable(world, node, which):
    listed = node.deletions()
    requests = [it for it in world.model.deletions if it in listed and listed[it]["stage"] == "cancellable"]
    if not requests:
        raise Skip("no deletion can be undone")
    return requests[which % len(requests)]


def leaked(world, secret):
    """Returns a password that a line has, if possible the one with this number."""
    texts = {line.secret for line in world.model.lines.values()}
    for number in (secret, *SECRETS):
        if number in world.secrets and world.secrets[number] in texts:
            return world.secrets[number]
    raise Skip("no password has leaked")
