"""Installs and runs the programs that the tests of Kubernetes use, and waits for conditions."""

import os
import shlex
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from subprocess import PIPE, Popen

ROOT = Path(__file__).resolve().parents[2]
CHART = ROOT / "deploy/helm/logmesh"
MANIFESTS = ROOT / "deploy/kubernetes"
# Downloads stay here for later runs.
CACHE = (ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "tmp/cluster").resolve()
# The packages of conda-forge, each with its programs.
CLIENTS = {"kubernetes-helm=4.2.0": ["helm"], "kubernetes-client=1.34.3": ["kubectl"]}
SERVERS = {
    "kubernetes-server=1.34.3": [
        "kube-apiserver",
        "kube-controller-manager",
        "kube-scheduler",
        "kube-proxy",
        "kubelet",
    ],
    "etcd=3.4.16": ["etcd"],
    "coredns=1.8.4": ["coredns"],
}
# The longest wait for a command or a condition.
PATIENCE_SECONDS = 300


class Failure(Exception):
    """A check has failed, or a step that it needs."""


def expect(holds: object, complaint: str) -> None:
    if not holds:
        raise Failure(complaint)


def install(packages: dict[str, list[str]]) -> None:
    """Puts the programs on the PATH. Without micromamba, they must be there already."""
    for package, programs in packages.items():
        prefix = CACHE / package.replace("=", "-")
        if shutil.which("micromamba") and not (prefix / "bin" / programs[-1]).exists():
            print(f"Installing {package}", flush=True)
            run("micromamba", "create", "-qy", "--prefix", prefix, "--override-channels", "-c", "conda-forge", package)
        os.environ["PATH"] = f"{prefix}/bin:{os.environ['PATH']}"
        if missing := [program for program in programs if not shutil.which(program)]:
            sys.exit(f"Install {' and '.join(missing)}, or micromamba, which then installs them. Then run make again.")


def attempt(*command: object, stdin: str = "", **variables: str) -> subprocess.CompletedProcess[str]:
    words, environment = [str(word) for word in command], os.environ | variables
    with Popen(
        words, stdin=PIPE, stdout=PIPE, stderr=PIPE, env=environment, text=True, start_new_session=True
    ) as process:
        try:
            output, errors = process.communicate(stdin, PATIENCE_SECONDS)
        except subprocess.TimeoutExpired as error:
            raise Failure(str(error)) from None
        finally:
            # After an interruption, its children would go on to write files.
            if process.returncode is None:
                os.killpg(process.pid, signal.SIGKILL)
    return subprocess.CompletedProcess(words, process.returncode, output, errors)


def run(*command: object, stdin: str = "", **variables: str) -> str:
    """Returns the output of a command, which must succeed."""
    result = attempt(*command, stdin=stdin, **variables)
    expect(result.returncode == 0, f"{shlex.join(result.args)} has failed:\n{result.stdout[-3000:]}{result.stderr}")
    return result.stdout


def until[T](what: str, condition: Callable[[], T | None], seconds: float = 120) -> T:
    """Returns the first true result of a condition. It may raise a Failure meanwhile."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            if result := condition():
                return result
            why = ""
        except Failure as failure:
            why = f": {failure}"
        expect(time.monotonic() < deadline, f"waited {seconds} s until {what}{why}")
        time.sleep(0.5)


def say(text: str) -> None:
    print(time.strftime("%H:%M:%S"), text, flush=True)
