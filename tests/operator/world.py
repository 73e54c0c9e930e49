"""Everything that a step can use: the mesh, the bucket, the model, and the waits that keep the model true."""

import itertools
import time
from collections import Counter

import checks
import excuses
import traces
from bucket import Bucket
from host import insist, wait_for
from mesh import Mesh, terms
from model import Knowledge, Model, State
from plan import Skip

# How long to wait for something that need not happen, in seconds.
WAIT = 25


class World:
    def __init__(self, host):
        self.host, self.bucket = host, Bucket(host.now)
        self.mesh, self.model = None, Model()
        self.history = [Knowledge(0, {}, {})]
        # What each backup must restore, by its name. None for an incomplete one.
        self.backups = {}
        # The passwords that lines can leak, by their number, until they are erased.
        self.secrets = {}
        # Whether a disk was lost since the mesh last had all copies.
        self.has_lost_disk = False
        # When old bytes last came back, by the monotonic clock.
        self.returned_at = 0
        self.step, self.findings, self.counts = 0, [], Counter()
        # The subjects of the findings, and the erasures whose texts were searched.
        self.reported, self.searched = set(), set()
        self.node_numbers, self.word_numbers = itertools.count(1), itertools.count()

    def report(self, check, text, subjects=None):
        """Notes a finding, unless the same check has reported all its subjects."""
        keys = {(check, subject) for subject in subjects or [text]}
        if not keys <= self.reported:
            self.reported |= keys
            self.host.note(f"FINDING {check}: {text}")
            self.findings.append({"step": self.step, "check": check, "text": text})

    def new_mesh(self, count, archive, auth):
        return Mesh(self.host, self.node_numbers, archive, auth).start(count)

    def new_word(self):
        return traces.word(next(self.word_numbers))

    def secret(self, number):
        return self.secrets.get(number) or self.secrets.setdefault(number, self.new_word())

    def words_in(self, prefix, aside=False, readable=False):
        """Returns the words of the lines that the objects of a location have."""
        objects = self.bucket.find(prefix, "records", aside).values()
        return traces.words_in([it.content for it in objects if not (readable and it.is_cold)], self.model.lines)

    def is_sound(self):
        return self.mesh.is_whole() and not (self.bucket.aside or self.bucket.cold() or self.bucket.refused)

    def note_return(self):
        self.returned_at = time.monotonic()

    def watch(self, condition, seconds):
        """Waits for a condition, and checks answers meanwhile."""
        return wait_for(lambda: checks.glance(self) or condition(), seconds, pause=1)

    def meet(self):
        """Waits until the running nodes have met. The answers during this time are the most likely to be wrong."""
        insist("the running nodes meet", lambda: checks.answers(self) or self.mesh.has_met())
        for node in (node for node in self.mesh.nodes if node.is_up and node.is_forgotten):
            node.is_forgotten = False
            self.note_return()
        self.agree()

    def connect(self):
        """Ends all partitions and pauses."""
        if not self.mesh.is_connected():
            self.host.reconnect()
            self.mesh.cut_off = []
            for node in (node for node in self.mesh.nodes if node.is_paused):
                node.pause(False)
            self.meet()

    def heal(self):
        """Makes the mesh whole, and lets it reach the bucket."""
        self.bucket.refused.clear()
        self.connect()
        if not self.mesh.is_whole():
            for node in (node for node in self.mesh.nodes if not node.process):
                node.start(self.mesh.nodes)
            self.meet()

    def settle(self):
        """Heals the mesh, and waits until it has all copies. Returns whether it has."""
        self.heal()
        if not wait_for(self.mesh.has_all_copies, WAIT):
            return False
        self.has_lost_disk = False
        for line in self.model.lines.values():
            line.only_on = None
        self.model.regain(set(checks.ask(self, self.mesh.pick(0)).words))
        return True

    def prepare_loss(self):
        """Waits for the repair of the last lost disk, so that two copies are enough for a line or a change."""
        if self.has_lost_disk and not self.settle():
            raise Skip("the copies of the last lost disk are not restored")

    def lose_disk(self, node):
        self.has_lost_disk = True
        self.model.excuse([it.word for it in self.model.lines.values() if it.only_on == node.name], excuses.DESTROYED)

    def agree(self):
        """Waits until changes have reached all nodes that are up, and notes what these know."""
        if not self.mesh.is_connected():
            return
        insist("the nodes agree on deletions and retention", self.mesh.has_agreed)
        node = self.mesh.pick(0)
        for request in node.deletions().keys() & self.model.deletions.keys():
            if self.model.deletions[request].state is State.UNHEARD:
                self.model.deletions[request].state = State.HIDES
        # A longer term is a promise at once. Only `retention apply` may end it.
        self.model.terms |= {name: max(term, self.model.terms.get(name, 0)) for name, term in terms(node).items()}
        known = {request: it.state for request, it in self.model.deletions.items()}, terms(node)
        if known != self.history[-1][1:]:
            self.history.append(Knowledge(time.monotonic(), *known))
