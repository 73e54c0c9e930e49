"""Backups, checks of them, and restores into the same mesh, a drill or a new site."""

import json
import re
import time

import checks
from bucket import BACKUPS, location
from host import DAY, HOUR, wait_for
from mesh import archive_status, seconds
from model import Knowledge, Saved
from plan import Skip, step

from .deleting import WHICH, delete_step
from .objects import prefix
from .retention import pass_time
from .routine import NODES

SOURCES = ("archive", "backups")
AGES = ("newest", "newest", "oldest")
RETRY = ("--retry-for", "5s")
# The time by which a saved state must be younger than a change to have it, in seconds.
SAVING_TIME = 0.5
# How long a drill runs after its erasure, in seconds.
DRILL_TIME = 10


@step(
    6,
    then="prune verify set_archive push erase lose_site drill move_to_cold_storage",
    node=NODES,
    # The archive is a mistake, which the command must refuse.
    place=("backups",) * 7 + ("archive",),
    how=("usual", "usual", "usual", "full"),
)
def backup(world, node, place, how):
    """A complete backup has each line in an object that can be read, unless it says that only the archive has it."""
    if place == "archive" and not world.bucket.find(world.mesh.archive, "records"):
        raise Skip("there is no archive to mistake for the backups")
    flags = ["--full"] if how == "full" else []
    said = world.mesh.pick(node).run("backup", "--to", location(prefix(world, place)), "--json", *flags, *RETRY)
    if said.code not in (0, 2, 4) and place == "backups" and world.is_sound():
        world.report("refused", f"nothing is broken, but a backup exits with {said.code}: {said.text}", ["backup"])
    if said.code not in (0, 4) or place != "backups":
        return
    result, model = json.loads(said.out), world.model
    world.backups[result["backup"]] = None
    if said.code == 0:
        model.expire(world.host.now())
        words = model.required()
        if result["hours_only_in_archive"]:
            archived = world.words_in(world.mesh.archive) | world.words_in(world.mesh.archive, aside=True)
            words -= model.offloaded(archived, world.host.now())
        if lacking := words - world.words_in(BACKUPS, readable=True):
            world.report("backup", f"a complete backup lacks {checks.describe(world, lacking)}", lacking)
        world.backups[result["backup"]] = Saved(words - lacking, world.history[-1])


@step(2, then="verify lose_site", place=("backups",) * 7 + ("archive",), keep=(1, 2))
def prune(world, place, keep):
    source = ["--from", location(prefix(world, place))]
    world.host.run("backup", "prune", *source, "--keep", str(keep), "--yes")
    if place == "backups":
        listed = world.host.run("backup", "list", *source).out
        world.backups = {name: saved for name, saved in world.backups.items() if name in listed}


@step(3, then="backup backup return_objects", place=SOURCES)
def verify(world, place):
    """What `verify` calls intact can be restored into a new mesh."""
    command = ["backup", "verify", "--from", location(prefix(world, place))]
    if (said := world.host.run(*command)).code != 0:
        return follow_advice(world, place, said)
    saved, flags = source(world, place, "newest")
    mesh = world.new_mesh(1, None, "none")
    # An erasure or the expiry can replace objects of an archive meanwhile.
    said = restore_into(mesh.pick(0), flags)
    said = said if said.code in (0, 4) else restore_into(mesh.pick(0), flags)
    if said.code == 0 and saved:
        checks.compare(world, mesh.pick(0), world.model.restored(saved, world.history))
    elif said.code != 0 and (saved or place == "archive") and world.host.run(*command).code == 0:
        world.report("intact", f"{place}: verify succeeds, but a restore exits with {said.code}: {said.text}", [place])
    mesh.destroy()


def follow_advice(world, place, said):
    """Makes a backup on the next day if a failed `verify` advises one. The usual prune follows."""
    if re.search(r"(?i)run `logmesh backup`|the next backup", said.text):
        pass_time(world, 0, 1)
        backup(world, 0, place, "usual")
        prune(world, place, 2)


@step(2, then="wait", node=NODES, place=SOURCES, age=AGES)
def restore(world, node, place, age):
    saved, flags = source(world, place, age)
    world.heal()
    if restore_into(world.mesh.pick(node), [*flags, "--yes"]).code == 0 and saved:
        world.model.regain(saved.words)
    world.note_return()


@step(2, then="wait", place=SOURCES, settings=("own", "copied"), which=WHICH)
def drill(world, place, settings, which):
    """Restores into a second mesh, and erases lines there. It confirms nothing, so the first mesh must not change."""
    saved, flags = source(world, place, "newest")
    mesh = world.new_mesh(1, world.mesh.archive if settings == "copied" else None, world.mesh.auth)
    node = mesh.pick(0)
    if restore_into(node, flags).code == 0 and saved:
        model = world.model.restored(saved, world.history)
        checks.compare(world, node, model)
        if model.required() and (made := delete_step(world, node, model, which, "--now")):
            wait_for(lambda: made <= checks.erased_by(node), DRILL_TIME)
    mesh.destroy()


@step(
    4,
    then="apply wait push verify",
    place=SOURCES,
    age=AGES,
    archive=("same", "same", "same", "new"),
    hours=("all", "recent"),
)
def lose_site(world, place, age, archive, hours):
    """Destroys all nodes, and restores into new ones. With `recent`, the archive's older hours stay where they are."""
    source(world, place, age)
    old = world.mesh
    keep = max((seconds(row["keep"]) for row in (old.pick(0).get("retention") or {}).get("classes", [])), default=0)
    old.destroy()
    world.host.reconnect()
    world.bucket.refused.clear()
    (saved, flags), archived = source(world, place, age), archive_state(world)
    # The new mesh may save its state before it has a known one.
    world.history.append(Knowledge(time.monotonic(), {}, {}))
    world.mesh = world.new_mesh(3, old.archive if archive == "same" else f"archive-{world.step}", old.auth)
    node, is_partial = world.mesh.pick(0), (place, archive, hours) == ("archive", "same", "recent")
    flags += ["--since", f"{keep // DAY + 2}d"] if is_partial else []
    has_succeeded = restore_into(node, [*flags, "--yes"]).code == 0
    if not has_succeeded or not saved or is_partial:
        saved = Saved(set(), saved.knowledge if has_succeeded and saved else world.history[0])
    inherited = set()
    # The restore of an incomplete backup takes the archive over, too.
    if archive_status(node).get("used") and archive == "same":
        # The present hour has the events and the audit trail of the lost site.
        inherited = {world.model.lines[word].seconds // HOUR for word in archived.words} | {world.host.now() // HOUR}
    if has_succeeded and inherited:
        saved = Saved(saved.words | archived.words, max(saved.knowledge, archived.knowledge, key=lambda it: it.at))
    world.model, world.has_lost_disk = world.model.restored(saved, world.history), False
    world.model.inherited_hours = inherited
    if not has_succeeded:
        world.model.terms = {}
    world.note_return()
    for node in world.mesh.nodes:
        node.take_snapshot()


def source(world, place, age):
    """Returns what a restore must bring back, or None if nothing is promised, and the flags that select it."""
    flags = ["--from", location(prefix(world, place))]
    if place == "archive" and world.bucket.find(world.mesh.archive, "records"):
        return archive_state(world), flags
    if place == "archive" or not world.backups:
        raise Skip("there is nothing to restore")
    name = max(world.backups) if age == "newest" else min(world.backups)
    return world.backups[name], [*flags, "--backup", name]


def archive_state(world):
    written = max((found.written for found in world.bucket.find(world.mesh.archive, "state").values()), default=0)
    known = [it for it in world.history if it.at + SAVING_TIME < written] or world.history[:1]
    return Saved(world.words_in(world.mesh.archive), known[-1])


def restore_into(node, flags):
    """Gives up the records of a restore that fails, so that answers and backups become complete again."""
    said = node.run("restore", *flags, "--skip-expired", *RETRY)
    if said.code not in (0, 4):
        node.request("DELETE", "/logmesh/v1/restore/pending")
    return said
