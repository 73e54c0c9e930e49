"""Reads and creates objects with kubectl."""

import base64
import json
from typing import Any

from images import BUSYBOX
from programs import run, until

Object = dict[str, Any]


def kubectl(*arguments: object) -> str:
    return run("kubectl", *arguments)


def wait_for_api_server() -> None:
    until("the API server is ready", lambda: kubectl("get", "--raw=/readyz"))


def get(*arguments: str) -> Object:
    found: Object = json.loads(kubectl("get", *arguments, "--output=json"))
    return found


def secret(namespace: str, name: str) -> dict[str, str]:
    keys = get("secret", name, f"--namespace={namespace}")["data"]
    return {key: base64.b64decode(value).decode() for key, value in keys.items()}


def apply(*objects: Object) -> None:
    run("kubectl", "apply", "--filename=-", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))


def new(version: str, kind: str, metadata: Object) -> Object:
    return {"apiVersion": version, "kind": kind, "metadata": metadata}


def pod(name: str, script: str = "", **spec: object) -> Object:
    """Returns a pod whose container `main` runs a script, and then waits for its end."""
    command = ["sh", "-c", f"trap exit TERM\n{script}\nsleep 1d & wait"]
    container = {"name": "main", "image": BUSYBOX, "command": command}
    return new("v1", "Pod", {"name": name}) | {"spec": {"containers": [container], **spec}}
