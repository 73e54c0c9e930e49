"""What one mesh must show and hide. It does no I/O."""

from dataclasses import dataclass, field, replace
from enum import Enum
from typing import NamedTuple

import excuses

# No step lets the nodes keep records for less, in seconds.
KEEP_MIN = 86400


@dataclass
class Line:
    # Only this line has the word. The lines of a step share the tag.
    word: str
    tag: str
    seconds: float
    retention_class: str
    secret: str | None = None
    # Why a complete answer may lack the line.
    excuse: str | None = excuses.UNACKNOWLEDGED
    # The name of the node that may have the only copy.
    only_on: str | None = None
    was_archived: bool = False


class State(Enum):
    UNHEARD = "some nodes may not know it"
    HIDES = "all nodes know it"
    UNDONE = "all nodes know that it is undone"


@dataclass
class Deletion:
    words: set
    # The texts that its erasure must remove.
    texts: set
    # What `logmesh delete` got.
    arguments: list
    stdin: str = ""
    state: State = State.UNHEARD
    was_undone: bool = False
    # The keys of the objects that fall under excuses.COPIED_BACK.
    copied_back: frozenset = frozenset()


class Knowledge(NamedTuple):
    """What all nodes knew at a time of the monotonic clock. A state that they saved later has at least this."""

    at: float
    deletions: dict
    # For each class, the shortest term in seconds that is in force or waits.
    terms: dict


class Saved(NamedTuple):
    """What a restore from a backup or an archive must bring back."""

    words: set
    knowledge: Knowledge


@dataclass
class Model:
    lines: dict = field(default_factory=dict)
    deletions: dict = field(default_factory=dict)
    # For each class, the age in seconds up to which the mesh has promised to keep records.
    terms: dict = field(default_factory=dict)
    # The hours that this mesh has taken over with the archive.
    inherited_hours: set = field(default_factory=set)

    def required(self):
        """Returns the words that a complete answer must have."""
        return {word for word, line in self.lines.items() if not line.excuse} - self.covered(State.HIDES, State.UNHEARD)

    def forbidden(self):
        """Returns the words that a complete answer must lack. Exception: excuses.UNHEARD."""
        return self.covered(State.HIDES)

    def covered(self, *states):
        return {word for deletion in self.deletions.values() if deletion.state in states for word in deletion.words}

    def offloaded(self, words, now):
        """Returns those of the archived words that may have left the nodes, such as those of inherited hours."""
        lines, inherited = (self.lines[word] for word in words), self.inherited_hours
        return {line.word for line in lines if line.seconds // 3600 in inherited or now - line.seconds > KEEP_MIN}

    def excuse(self, words, sentence):
        for line in (self.lines[word] for word in words):
            if line.excuse in (None, excuses.DESTROYED):
                line.excuse = sentence

    def regain(self, words):
        """Requires lines again whose copies were destroyed, because another copy has turned up."""
        for line in (self.lines[word] for word in words & self.lines.keys()):
            if line.excuse == excuses.DESTROYED:
                line.excuse = None

    def expire(self, now):
        old = [it.word for it in self.lines.values() if now - it.seconds > self.terms.get(it.retention_class, now)]
        self.excuse(old, excuses.EXPIRED)

    def restored(self, saved, history):
        """Returns the model of a new mesh after a restore. `history` has all knowledge so far."""
        lines = {word: replace(line, only_on=None, was_archived=False) for word, line in self.lines.items()}
        model = Model(lines)
        model.regain(saved.words)
        model.excuse(lines.keys() - saved.words, excuses.DESTROYED)
        for request, deletion in self.deletions.items():
            state = saved.knowledge.deletions.get(request, State.UNHEARD)
            is_outdated = deletion.was_undone and state is not State.UNDONE
            model.deletions[request] = replace(deletion, state=State.UNHEARD if is_outdated else state)
        # A state that was saved later can have a shorter term, which the operator has asked for.
        for knowledge in (it for it in history if it.at >= saved.knowledge.at):
            model.terms |= {name: min(term, model.terms.get(name, term)) for name, term in knowledge.terms.items()}
        return model
