"""What happens to the bucket and its objects."""

import excuses
import traces
from bucket import BACKUPS, MARKER
from plan import Skip, step

from .routine import NODES

PLACES = ("archive", "archive", "backups")


@step(
    4,
    then="verify verify backup erase return_objects lose_site",
    place=PLACES,
    kind=("records", "records", "marker", "state"),
    which=range(12),
)
def lose_object(world, place, kind, which):
    keys = list(world.bucket.find(prefix(world, place), kind))
    if not keys or not (lost := world.bucket.objects.pop(key := keys[which % len(keys)], None)):
        raise Skip("there is no such object")
    world.host.note(f"{key} is lost")
    world.bucket.aside[key] = lost


@step(1, then="backup backup verify", place=("backups", "backups", "archive"))
def move_to_cold_storage(world, place):
    """Acts as a lifecycle rule of the bucket."""
    objects = world.bucket.find(prefix(world, place), "records").values()
    if not objects:
        raise Skip("there are no objects")
    for found in objects:
        found.is_cold = True


@step(1, then="erase erase_secret backup", lock=("no", "no", "yes"))
def keep_versions(world, lock):
    """Turns on versioning, with or without Object Lock."""
    world.bucket.versions = world.bucket.versions or []
    world.bucket.is_locked |= lock == "yes"


@step(1.5, then="wait verify")
def return_objects(world):
    """Puts back all that is lost or cold."""
    bucket, cold = world.bucket, world.bucket.cold()
    if not cold and not bucket.aside:
        raise Skip("no object is lost")
    for request, progress in world.mesh.pick(0).deletions().items():
        if request in world.model.deletions and progress["stage"] != "cancellable":
            awaited = bucket.find(world.mesh.archive, "records", aside=True) if progress["missing_in_archive"] else {}
            world.model.deletions[request].copied_back |= bucket.aside.keys() - awaited.keys()
    for found in [*cold, *bucket.aside.values()]:
        found.is_cold = False
    for key in list(bucket.aside):
        bucket.objects.setdefault(key, bucket.aside.pop(key))
    world.note_return()


@step(1, then="wait verify push")
def lose_archive(world):
    """Loses all objects for good, and begins the archive again as the manual says."""
    bucket, archive = world.bucket, world.mesh.archive
    marker = bucket.objects.get(f"{archive}/{MARKER}")
    if not marker:
        raise Skip("there is no archive")
    lost = [bucket.objects.pop(key, None) for key in bucket.find(archive)]
    lost += [bucket.aside.pop(key) for key in bucket.find(archive, aside=True)]
    words = traces.words_in([found.content for found in lost if found], world.model.lines)
    world.model.excuse(world.model.offloaded(words, world.host.now()), excuses.DESTROYED)
    bucket.put(f"{archive}/{MARKER}", marker.content)


@step(1, then="push erase partition kill heal", node=NODES, whom=("one", "all"))
def refuse_requests(world, node, whom):
    """Lets the bucket answer nodes with a 503 until the next repair."""
    world.bucket.refused |= {it.name for it in (world.mesh.nodes if whom == "all" else [world.mesh.pick(node)])}


def prefix(world, place):
    return BACKUPS if place == "backups" else world.mesh.archive
