"""Runs benchmarks with one binary, and writes what they print into the manual.

Needs an idle machine, and takes one to two hours.
"""

import argparse
import os
import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PAGE = ROOT / "deploy/manual/evidence/figures.md"
HEAD = """# Figures

`make figures VICTORIALOGS=FILE` writes this page. Each section has the output of one benchmark, and names its build and
machine. [Performance](performance.md) explains the methods and the results.

"""
# The title of each section, and the arguments of make.
SECTIONS = {
    "Kinds of logs": "bench GB=0.8",
    "An incident": "bench-incident ARGS=--runs=1",
    "An overloaded node": "soak-neighbours",
    "A month of data": "soak-aged",
    "Large meshes": "bench-fleet",
    "One entry node": "bench-entry",
    "Quiet hosts": "bench-quiet",
    "Forwarders": "bench-forwarders",
    "TLS and tokens": "soak-tls",
    "Limits of tenants": "soak-tenants",
    "The page": "bench-page",
    "Alerting rules": "bench-rules",
    "Applying files": "bench-apply",
    "Backups": "bench-backup",
    "Writing the archive": "bench-archive",
    "Reading the archive": "bench-archive-reading",
    "Exports": "bench-export",
    "Experiments": "bench-experiment",
    "Quality of a model": "bench-quality",
}
TARGETS = {arguments.split()[0]: title for title, arguments in SECTIONS.items()}
WITH_VICTORIALOGS = ["bench", "bench-incident"]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path, help="a release build")
    parser.add_argument("--victorialogs", type=Path, help="the binary of VictoriaLogs")
    parser.add_argument("targets", nargs="*", help=f"renew only the sections of these: {', '.join(TARGETS)}")
    options = parser.parse_intermixed_args()
    targets = options.targets or list(TARGETS)
    if unknown := set(targets) - TARGETS.keys():
        parser.error(f"no section has the figures of {', '.join(sorted(unknown))}")
    if not options.victorialogs and set(targets) & set(WITH_VICTORIALOGS):
        parser.error(f"{' and '.join(WITH_VICTORIALOGS)} need VICTORIALOGS=FILE")
    variables = [f"BINARY={options.binary.resolve()}"]
    variables += [f"VICTORIALOGS={options.victorialogs.resolve()}"] if options.victorialogs else []
    failed = []
    for target in targets:
        arguments = SECTIONS[TARGETS[target]]
        output, failures = run([*arguments.split(), *variables])
        failed += [target] if failures else []
        verdict = "".join(f"\n\n**Fails:** `{failure}`" for failure in failures)
        write(TARGETS[target], f"`make {arguments}`, with {setting(options.binary)}.{verdict}\n\n{markdown(output)}")
    print(f"Failed: {', '.join(failed)}" if failed else "None failed.")
    return 1 if failed else 0


def run(arguments: list[str]) -> tuple[str, list[str]]:
    """Returns what a target prints, and the reasons why it fails."""
    print(f"== make {arguments[0]}", flush=True)
    # The variables of the calling make, such as ARGS, are not meant for this one.
    environment = {name: value for name, value in os.environ.items() if name not in ("MAKEFLAGS", "ARGS")}
    make = ["make", "--silent", "--old-file=setup", "--old-file=setup-tests", "--no-print-directory"]
    ran = subprocess.run([*make, *arguments], cwd=ROOT, env=environment, capture_output=True, text=True, check=False)
    print(ran.stdout, ran.stderr, sep="", flush=True)
    if ran.returncode == 0:
        return ran.stdout, []
    messages = re.findall(r"panicked at .*:\n+(.+)", ran.stderr)
    return ran.stdout, [message.replace("`", "'") for message in messages] or [f"make exits with {ran.returncode}"]


def setting(binary: Path) -> str:
    version = subprocess.run([binary.resolve(), "--version"], capture_output=True, text=True, check=True).stdout.strip()
    found = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    return f"{version} on {len(os.sched_getaffinity(0))} cores of {found[1] if found else 'an unknown processor'}"


def markdown(output: str) -> str:
    """Keeps the tables, and puts other lines into blocks of text. Leaves out the lines of Rust's test runner."""
    output = re.sub(r"(?m)^(running \d+ tests?|test .*|failures:(\n+    \S+::\S+)*)$\n?", "", output)
    blocks = re.findall(r"(?m)(?:^\|.*\n)+|(?:^[^|\n].*\n)+", output + "\n")
    return "\n".join(block if block.startswith("|") else f"```text\n{block}```\n" for block in blocks)


def write(title: str, text: str) -> None:
    """Replaces one section, so that an interrupted run keeps its results."""
    parts = re.split(r"(?m)^## (.*)\n\n", PAGE.read_text() if PAGE.exists() else "")
    sections = dict(zip(parts[1::2], parts[2::2], strict=True)) | {title: text}
    texts = [f"## {name}\n\n{sections[name].strip()}\n" for name in SECTIONS if name in sections]
    PAGE.write_text(HEAD + "\n".join(texts))


if __name__ == "__main__":
    sys.exit(main())
