"""The nodes of one mesh, and what they say about each other."""

import json
import re

from bucket import location
from host import DAY, HOUR, insist
from process import Node

UNITS = {"s": 1, "m": 60, "h": HOUR, "d": DAY, "w": 7 * DAY, "y": 365 * DAY}


class Mesh:
    def __init__(self, host, numbers, archive, auth):
        """`numbers` yields the numbers of new nodes. `archive` is the prefix of the archive in the bucket, or None."""
        self.host, self.numbers, self.archive, self.auth = host, numbers, archive, auth
        self.nodes = []
        # The nodes on one side of a partition.
        self.cut_off = []

    def new_node(self):
        settings = {"LOGMESH_HTTP_AUTH": self.auth, "LOGMESH_ARCHIVE_LOCATION": self.archive and location(self.archive)}
        return Node(self.host, next(self.numbers), settings)

    def start(self, count):
        self.nodes = [self.new_node() for _ in range(count)]
        for node in self.nodes:
            node.start(self.nodes if count > 1 else [])
        insist("the nodes of a new mesh meet", self.has_met)
        return self

    def destroy(self):
        for node in self.nodes:
            node.destroy()

    def up(self):
        """Returns the members that answer requests."""
        return [node for node in self.nodes if node.is_up and not node.is_forgotten]

    def pick(self, index):
        """Returns a node that is up. An index keeps its node while others go down."""
        at = index % len(self.nodes)
        return next(node for node in self.nodes[at:] + self.nodes[:at] if node in self.up())

    def is_connected(self):
        return not self.cut_off and not any(node.is_paused for node in self.nodes)

    def is_whole(self):
        return self.is_connected() and self.up() == self.nodes

    def has_met(self):
        """Tells whether all running nodes are ready, and see exactly each other as live."""
        running = [node for node in self.nodes if node.is_up]
        names = sorted(node.name for node in running)
        return all(live_members(node) == names and node.request("GET", "/ready").status == 200 for node in running)

    def has_all_copies(self):
        """Tells whether all holders of each segment have the same batches. The mesh must be whole."""
        listings = {(node.get("status") or {}).get("node"): node.get("segments") for node in self.nodes}
        if None in listings or None in listings.values():
            return False
        roots = {(node, row["segment"]): row["root"] for node, rows in listings.items() for row in rows}
        rows = [row for rows in listings.values() for row in rows if row["held_batches"]]
        return all(roots.get((holder, row["segment"])) == row["root"] for row in rows for holder in row["holders"])

    def has_agreed(self):
        """Tells whether the nodes that are up show the same deletions and retention."""
        return len({json.dumps([sorted(node.deletions()), terms(node), assigned(node)]) for node in self.up()}) == 1


def live_members(node):
    return sorted(member["name"] for member in node.get("members") or [] if member["state"] == "live")


def archive_status(node):
    return (node.get("status") or {}).get("archive") or {}


def terms(node):
    """Returns for each class the age in seconds at which records are deleted, once a shorter term has waited."""

    def life(row):
        return max(seconds(row["keep"]), seconds(row.get("archive") or ""))

    rows = (node.get("retention") or {}).get("classes", [])
    return {row["name"]: min(life(row), life(row.get("pending") or row)) for row in rows}


def assigned(node):
    """Returns the class of each selector."""
    return {row["selector"]: row["class"] for row in (node.get("retention") or {}).get("assignments", [])}


def seconds(duration):
    if duration == "forever":
        return 100 * UNITS["y"]
    return sum(int(count) * UNITS[unit] for count, unit in re.findall(r"(\d+)(\w)", duration))
