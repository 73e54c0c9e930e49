"""The checks that hold after every step. The steps add those that concern the result of one command."""

import json
import re
import time
from collections import Counter
from typing import NamedTuple

import excuses
import traces
from host import DAY, HOUR, Stuck, wait_for
from mesh import archive_status

ALL = '{service_name=~".+"}'
SINCE_DAYS = 400
# The seconds that excuses.RETURNED allows, and those within which a whole mesh must find a line.
RETURN_TIME = 20
FINDING_TIME = 20
EXAMPLES_MAX = 4
VANISHED = re.compile(r"logmesh: (\S+) has vanished")
# The routes that can quote lines, each with its tenant and parameters.
QUOTING = [
    ("/prometheus/api/v1/alerts", None, {}),
    ("/logmesh/v1/alerts/history", None, {}),
    ("/logmesh/v1/baselines", None, {}),
    ("/loki/api/v1/query_range", "logmesh:audit", {"query": ALL + ' |= "|="', "since": "30d"}),
]


class Answer(NamedTuple):
    is_complete: bool
    # The time of each line in seconds, and how often it is shown, by its word.
    words: dict
    counts: Counter
    # The number of records in which nodes say that a collected file has vanished during a restart.
    reports: int


def after_step(world):
    processes(world)
    answers(world)
    node = world.mesh.pick(world.step)
    one_hour(world, node)
    count(world, node)
    erasures(world)
    last_copies(world)


def glance(world):
    """Checks what is cheap enough for each second of a wait."""
    compare(world, world.mesh.pick(world.counts["answers"]))
    erasures(world, only_new=True)


def processes(world):
    for node in world.mesh.nodes:
        log = (node.home / "log").read_text(errors="replace")
        if panic := re.search(r".*panicked at.*\n.*", log):
            world.report("panic", f"{node.name}: {panic[0]}")
        if node.process and node.process.poll() is not None:
            raise Stuck(f"{node.name} has exited with {node.process.returncode}: {log.splitlines()[-1:]}")


def answers(world):
    for node in world.mesh.up():
        compare(world, node)


def one_hour(world, node):
    """Asks for a single hour, which can be complete while another is not."""
    hours = sorted({line.seconds // HOUR * HOUR for line in world.model.lines.values()})
    if hours:
        start = hours[world.step % len(hours)]
        compare(world, node, span=(start, start + HOUR))


def compare(world, node, model=None, span=None):
    """A complete answer equals the model. Exceptions: excuses.INCOMPLETE, and those of the model."""
    model, answer = model or world.model, ask(world, node, span)
    model.expire(world.host.now())
    world.counts.update(answers=1, complete=answer.is_complete)
    if not answer.is_complete:
        return
    required = {word for word in model.required() if not span or span[0] <= model.lines[word].seconds < span[1]}
    for check, words in {
        "missing": required - answer.words.keys(),
        "deleted": model.forbidden() & answer.words.keys(),
        "doubled": {word for word, count in answer.counts.items() if count > 1},
        "unknown": answer.words.keys() - model.lines.keys(),
    }.items():
        if words:
            world.report(check, f"in a complete answer of {node.name}: {describe(world, words)}", words)


def count(world, node):
    """A complete count is right the first time."""
    query = {"query": f"sum(count_over_time({ALL}[{SINCE_DAYS}d]))", "time": nanos(world.host.now() + 60)}
    reply = node.request("GET", "/loki/api/v1/query", query)
    if reply.status != 200 or reply.headers.get("logmesh-complete") != "true":
        return
    counted = sum(int(series["value"][1]) for series in json.loads(reply.text)["data"]["result"])
    reported = {subject for _, subject in world.reported}
    least = len(world.model.required() - reported)
    most = len(world.model.lines) - len(world.model.forbidden() - reported)
    if counted > most:
        counted -= ask(world, node).reports
    if not least <= counted <= most:
        world.report("count", f"a complete count of {node.name} is {counted}, not {least} to {most}", ["any"])


def erasures(world, only_new=False):
    """`erased` means that no file, object or answer has the text, apart from the places that the status names.

    Exceptions: excuses.BACKED_UP, excuses.RETURNED and excuses.COPIED_BACK.
    """
    if not world.model.deletions or time.monotonic() < world.returned_at + RETURN_TIME:
        return
    node = world.mesh.pick(world.step)
    erased = erased_by(node) & world.model.deletions.keys()
    for request in sorted(erased - world.searched if only_new else erased):
        world.counts["erased"] += request not in world.searched
        world.searched.add(request)
        deletion = world.model.deletions[request]
        quotes = ((place, traces.quote(content, deletion.texts)) for place, content in places(world, node))
        found = {place: text for place, text in quotes if text and place.split()[-1] not in deletion.copied_back}
        if found and request in erased_by(node):
            examples = list({text: place for place, text in found.items()}.items())[:EXAMPLES_MAX]
            shown = "".join(f"\n    {place}: {text}" for text, place in examples)
            world.report("not erased", f"{node.name} calls {request} erased, but its text is in:{shown}", [request])


def erased_by(node):
    return {request for request, progress in node.deletions().items() if progress["stage"] == "erased"}


def places(world, node):
    """Yields the name and the content of everything that an erasure must reach."""
    versions, status = list(world.bucket.versions or []), node.get("deletions") or {}
    named = {remains["name"] for remains in status.get("remains", [])}
    for member in (it for it in world.mesh.nodes if not it.is_forgotten and it.name not in named):
        for path, content in traces.files(member.data):
            yield str(path.relative_to(world.host.directory)), content
    # The location can still have the archive of a lost site, which this mesh has not taken over.
    if archive_status(node).get("used"):
        for key, found in world.bucket.find(world.mesh.archive).items():
            yield key, found.content
        if not any(place["place"] == "versions" and place["found"] for place in status.get("untouched", [])):
            old = [(key, found) for key, found in versions if key.startswith(f"{world.mesh.archive}/")]
            yield from ((f"an old version of {key}", found.content) for key, found in old)
    for path, tenant, parameters in QUOTING if not named else []:
        yield f"the answer of {path}", node.request("GET", path, parameters, tenant=tenant).text.encode()


def last_copies(world):
    """A line leaves the archive only if the mesh may delete it, or still has it."""
    archive, model = world.mesh.archive, world.model
    archived = world.words_in(archive) | world.words_in(archive, aside=True)
    for word in archived:
        model.lines[word].was_archived = True
    gone = {word for word in model.required() - archived if model.lines[word].was_archived}
    if gone and world.mesh.is_whole():
        still_found(world, gone, "left the archive, and no node has them")


def still_found(world, words, why):
    """The mesh has not lost lines. This also holds while its answers are incomplete."""

    def lost():
        return (words & world.model.required()) - ask(world, world.mesh.pick(0)).words.keys()

    if words and not wait_for(lambda: not lost(), FINDING_TIME, pause=2) and (words := lost()):
        world.report("lost", f"{describe(world, words)} {why}", words)
        world.model.excuse(words, excuses.DESTROYED)


def ask(world, node, span=None):
    start, end = span or (world.host.now() - SINCE_DAYS * DAY, world.host.now() + 60)
    query = {"query": ALL, "start": nanos(start), "end": nanos(end), "limit": 5000}
    reply = node.request("GET", "/loki/api/v1/query_range", query)
    answer = json.loads(reply.text) if reply.status == 200 else {"data": {"result": []}}
    entries = [entry for stream in answer["data"]["result"] for entry in stream["values"]]
    lines = [entry for entry in entries if not is_report(world, entry[1])]
    times = [(entry[1].partition("id=")[2][: traces.WORD_LETTERS], int(entry[0]) / 1e9) for entry in lines]
    is_complete = reply.status == 200 and reply.headers.get("logmesh-complete") == "true"
    why = answer.get("warnings") or ("" if reply.status == 200 else reply.text)
    world.host.note(f"{node.name} answers {len(entries)} lines, {'' if is_complete else 'in'}complete {why}")
    return Answer(is_complete, dict(times), Counter(word for word, _ in times), len(entries) - len(lines))


def is_report(world, text):
    """Only a node that has started after the removal of a file may say that it has vanished."""
    found = VANISHED.match(text)
    return found and not any(found[1] in node.removed for node in world.mesh.nodes)


def describe(world, words):
    lines = [world.model.lines[word] for word in words if word in world.model.lines]
    groups = {f"{it.tag} {it.retention_class} {(world.host.now() - it.seconds) // HOUR:.0f}h" for it in lines}
    return f"{len(words)} lines ({', '.join(sorted(groups))})"


def nanos(seconds):
    return str(int(seconds * 1000) * 1_000_000)
