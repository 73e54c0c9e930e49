"""Plays seeds side by side against a logmesh binary, and prints each failure with its seed and its shortened steps."""

import argparse
import json
import shlex
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path

import excuses
import plan
import steps  # noqa: F401 (registers the steps)
from shorten import shorten

# Each play has its own loopback interface, and its processes end with it.
ISOLATED = ["unshare", "--net", "--pid", "--mount-proc", "--kill-child"]


def main():
    options = parse_options()
    excuses.assert_quoted()
    if options.replay:
        plans = {"replay": plan.parse(options.replay)}
    else:
        seeds = options.seed or range(options.first, options.first + options.seeds)
        plans = {f"seed {seed}": plan.draw(seed, options.steps) for seed in seeds}
    if options.list:
        print("\n".join(f"{title}: {plan.show(drawn)}" for title, drawn in plans.items()))
        return 0
    failed = 0
    with ThreadPoolExecutor(options.jobs) as pool:
        try:
            for job in as_completed([pool.submit(examine, options, *named) for named in plans.items()]):
                has_passed, report = job.result()
                failed += not has_passed
                print(report, flush=True)
        finally:
            pool.shutdown(cancel_futures=True)
    print(f"{len(plans) - failed} passed, {failed} failed")
    return 1 if failed else 0


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("--seed", type=int, action="append", help="play this seed; can be repeated")
    parser.add_argument("--seeds", type=int, default=1, help="number of seeds, without --seed")
    parser.add_argument("--first", type=int, default=int(time.time()) * 1000, help="the first of them (default: new)")
    parser.add_argument("--steps", type=int, default=30, help="number of steps of a seed")
    parser.add_argument("--jobs", type=int, default=6, help="number of seeds that run side by side")
    parser.add_argument("--replay", metavar="STEPS", help="play these steps, as a failure prints them")
    parser.add_argument("--shorten", type=int, default=12, metavar="N", help="maximum replays to shorten a failure")
    parser.add_argument("--list", action="store_true", help="only print the steps")
    parser.add_argument("--keep", type=Path, metavar="DIRECTORY", help="keep the files of all plays there")
    return parser.parse_args()


def examine(options, title, drawn):
    """Plays steps, and shortens them for the first finding. Returns whether they have passed, and a report."""
    outcome = play(options, title, drawn)
    lines = [f"{title}: {'FAILED' if outcome['findings'] else 'ok'} ({outcome['summary']})"]
    for finding in outcome["findings"]:
        where = f"step {finding['step']} ({plan.show([drawn[finding['step']]])})"
        lines.append(f"  {where}: {finding['check']}: {finding['text']}")
    if outcome["findings"]:
        check = outcome["findings"][0]["check"]
        short = shorten(drawn, outcome, lambda fewer: play(options, title, fewer, check), options.shorten)
        command = ["python3", "-B", sys.argv[0], str(options.binary), "--replay", plan.show(short)]
        lines.append(f"  {len(short)} steps repeat the first finding: {shlex.join(command)}")
    return not outcome["findings"], "\n".join(lines)


def play(options, title, drawn, until=""):
    """Returns the outcome of play.py, which ends at the first finding of the check `until`."""

    def play_in(directory):
        script = Path(__file__).with_name("play.py")
        arguments = [script, options.binary.resolve(), Path(directory).resolve(), plan.show(drawn), until]
        done = subprocess.run([*ISOLATED, sys.executable, "-B", *arguments], stdout=subprocess.PIPE, check=True)
        return json.loads(done.stdout)

    prefix = title.replace(" ", "-") + "-"
    if options.keep:
        options.keep.mkdir(parents=True, exist_ok=True)
        return play_in(tempfile.mkdtemp(prefix=prefix, dir=options.keep))
    with tempfile.TemporaryDirectory(prefix=prefix) as directory:
        return play_in(directory)


if __name__ == "__main__":
    sys.exit(main())
