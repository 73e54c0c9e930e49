"""Plays one list of steps, and prints the outcome as JSON. run.py starts it in namespaces of its own."""

import json
import os
import sys
import time
import traceback
from pathlib import Path

import checks
import plan
import steps  # noqa: F401 (registers the steps)
from host import Host, Stuck
from world import World


def main(binary, directory, text, until):
    if os.getpid() != 1:
        sys.exit("play.py changes the network, so only run.py may start it")
    began, skipped = time.monotonic(), []
    world = World(Host(Path(binary), Path(directory)))
    try:
        for world.step, step in enumerate(plan.parse(text)):
            world.host.note(f"=== step {world.step}: {plan.show([step])}")
            try:
                plan.KINDS[step.name].perform(world, **step.values)
            except plan.Skip as reason:
                world.host.note(f"skipped: {reason}")
                skipped.append(world.step)
                continue
            world.agree()
            checks.after_step(world)
            if any(finding["check"] == until for finding in world.findings):
                break
    except Stuck as error:
        world.report("stuck", str(error))
    except Exception:  # noqa: BLE001 (the other seeds go on)
        world.report("driver", traceback.format_exc())
    world.host.kill_all()
    summary = (
        f"{world.step + 1 - len(skipped)} steps, {world.counts['complete']} of {world.counts['answers']} answers "
        f"complete, {world.counts['erased']} erasures searched, {time.monotonic() - began:.0f} s, "
        f"{sum(os.times()[:4]):.0f} s of CPU"
    )
    print(json.dumps({"findings": world.findings, "skipped": skipped, "summary": summary}))


if __name__ == "__main__":
    main(*sys.argv[1:])
