"""Removes steps from a failure for as long as the same check still fails."""


def shorten(steps, outcome, play, replays_max):
    """Returns fewer steps for the first finding of `outcome`. `play` returns the outcome of a list of steps."""
    check = outcome["findings"][0]["check"]
    steps = performed(steps, outcome, check)
    # The first step starts the mesh, and the last one fails. Runs of the others are left out, from the end.
    size, end = len(steps) // 3 + 1, len(steps) - 1
    for _ in range(replays_max):
        if end <= 1:
            size, end = size // 2, len(steps) - 1
        if size == 0 or end <= 1:
            break
        start = max(1, end - size)
        fewer = steps[:start] + steps[end:]
        steps = performed(fewer, play(fewer), check) or steps
        end = min(start, len(steps) - 1)
    return steps


def performed(steps, outcome, check):
    """Returns the steps that were not skipped, up to the first failure of a check. Returns none if it has passed."""
    last = next((finding["step"] for finding in outcome["findings"] if finding["check"] == check), -1)
    return [step for at, step in enumerate(steps[: last + 1]) if at not in outcome["skipped"]]
