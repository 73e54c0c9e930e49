"""All exceptions of the checks. Each is a sentence of guarantees.md, and no play starts if that sentence is gone."""

from pathlib import Path

# The line may be missing.
UNACKNOWLEDGED = "contains every record of the time range that any member acknowledged before the query began"
DESTROYED = "No acknowledged record is lost as long as one disk that stored it survives."
EXPIRED = "An answer without removed records is still complete."
# The line may be shown or hidden, because a node may not know its deletion.
UNHEARD = "in all queries, tails and lists, as soon as a node knows it."
# The answer is not compared.
INCOMPLETE = "**`false`:** records may be missing."
# The bytes of an erased line may be in a file or an object.
BACKED_UP = "Earlier backups and exports are not touched."
RETURNED = "Records that return after their erasure, as with an old disk or a restore, are erased again within seconds."
COPIED_BACK = "An erasure notices an old object that you copy into the archive only while it waits for missing objects."


def assert_quoted():
    page = Path(__file__).parents[2] / "deploy/manual/concepts/guarantees.md"
    text = " ".join(page.read_text().split())
    for name, sentence in globals().items():
        if name.isupper() and sentence not in text:
            raise SystemExit(f"{page} no longer says what the excuse {name} quotes: {sentence}")
