"""An installation of Logmesh, with the commands and the requests of its users."""

import http.client
import json
import re
import socket
import ssl
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from urllib.parse import urlencode

import kube
from kube import Object
from programs import CHART, MANIFESTS, Failure, expect, run, until

PORT = 3100
REQUEST_SECONDS = 30
LINES_MAX = 1_000_000


@dataclass
class Release:
    # A shape of the chart, or "manifests".
    shape: str
    name: str = "logmesh"
    namespace: str = "logmesh"
    values: Object = field(default_factory=dict)
    # Whether Helm only renders the chart.
    is_synced: bool = False

    def helm(self, **values: object) -> str:
        """Installs or upgrades the chart, with these values besides the earlier ones. Returns the output."""
        self.values |= values
        flags = [f"--namespace={self.namespace}", "--create-namespace", f"--set=shape={self.shape}", "--values=-"]
        if self.is_synced:
            return self.sync(run("helm", "template", self.name, CHART, *flags, stdin=json.dumps(self.values)))
        return run("helm", "upgrade", "--install", self.name, CHART, *flags, stdin=json.dumps(self.values))

    def sync(self, rendering: str) -> str:
        """Applies a rendering in the phases of Argo CD. Returns the output of its jobs."""
        phases = {"pre": "", "main": "", "post": ""}
        for document in rendering.split("\n---\n"):
            hook = re.search("helm.sh/hook: (pre|post)-", document)
            phases[hook[1] if hook else "main"] += f"{document}\n---\n"

        def act(phase: str, *command: str) -> str:
            return run("kubectl", *command, "--filename=-", stdin=phases[phase]) if phases[phase] else ""

        def run_hooks(phase: str) -> str:
            act(phase, "delete", "--ignore-not-found")
            jobs = [name for name in act(phase, "create", "--output=name").split() if name.startswith("job")]
            for job in jobs:
                self.kubectl("wait", job, "--for=condition=Complete", "--timeout=180s")
                failures = self.kubectl("get", job, "--output=jsonpath={.status.failed}")
                expect(not failures, f"{job} has failed {failures} times")
            return "".join(self.kubectl("logs", job) for job in jobs)

        kube.apply(kube.new("v1", "Namespace", {"name": self.namespace}))
        said = run_hooks("pre")
        act("pre", "delete")
        act("main", "apply")
        self.wait_rolled_out()
        return said + run_hooks("post")

    def apply_manifests(self, binary: Path, directory: Path) -> None:
        """Follows the manual."""
        names = ["--name", "logmesh.logmesh.svc", "--name", "logmesh.logmesh.svc.cluster.local"]
        run(binary, "keygen", "--out", directory / "secret")
        run(binary, "keygen", "--tls", *names, "--out", directory)
        kube.kubectl("apply", "--kustomize", MANIFESTS)
        self.kubectl("create", "secret", "generic", "logmesh-mesh", "--from-file", directory / "secret")
        self.kubectl(
            "create", "secret", "tls", "logmesh-tls", f"--cert={directory}/tls.crt", f"--key={directory}/tls.key"
        )

    def kubectl(self, *arguments: object) -> str:
        return kube.kubectl(f"--namespace={self.namespace}", *arguments)

    def pods(self, role: str) -> list[Object]:
        selector = (
            "app.kubernetes.io/name=logmesh" if self.shape == "manifests" else f"app.kubernetes.io/component={role}"
        )
        return list(kube.get("pods", f"--namespace={self.namespace}", f"--selector={selector}")["items"])

    def collectors(self, host: str = "") -> list[Object]:
        pods = self.pods("forwarder" if self.shape == "forwarders" else "member")
        return [pod for pod in pods if host in ["", pod["spec"].get("nodeName")]]

    def logmesh(self, *arguments: str, pod: Object | None = None) -> str:
        """Runs a command in a pod, by default in any member."""
        place = pod["metadata"]["name"] if pod else f"service/{self.service['metadata']['name']}"
        return self.kubectl("exec", place, "--", "logmesh", *arguments)

    def entries(self, query: str, *flags: str) -> list[Object]:
        """Returns a complete answer."""
        lines = self.logmesh("query", query, "--strict", "--since=1d", f"--limit={LINES_MAX}", "--output=jsonl", *flags)
        # `kubectl exec` can lose the end of a long output, and still succeed (kubernetes#124571).
        expect(not lines or lines.rstrip().endswith("}"), "the output is cut off")
        return [json.loads(line) for line in lines.splitlines()]

    def hosts(self, role: str) -> list[str]:
        return sorted(host["name"] for host in json.loads(self.logmesh("hosts", "--json")) if host["role"] == role)

    def wait_rolled_out(self) -> None:
        for workload in self.kubectl("get", "daemonsets,statefulsets", "--output=name").split():
            self.kubectl("rollout", "status", workload, "--timeout=280s")

    def wait_healthy(self) -> None:
        """Waits until no pod reports a problem."""
        self.wait_rolled_out()

        def is_healthy() -> bool:
            pods = self.pods("member") + (self.collectors() if self.shape == "forwarders" else [])
            return bool(pods) and all(self.logmesh("status", "--check", pod=pod) for pod in pods)

        until("status --check succeeds", is_healthy, 180)

    @cached_property
    def service(self) -> Object:
        services = kube.get("services", f"--namespace={self.namespace}")["items"]
        return next(dict(service) for service in services if service["spec"]["clusterIP"] != "None")

    def secret(self, kind: str) -> dict[str, str]:
        return kube.secret(self.namespace, f"{self.service['metadata']['name']}-{kind}")

    @cached_property
    def tokens(self) -> dict[str, str]:
        if self.shape == "manifests":
            return {"grafana": self.logmesh("token", "create", "--name=grafana", "--right=read").strip()}
        return self.secret("tokens")

    @cached_property
    def trust(self) -> ssl.SSLContext:
        return ssl.create_default_context(
            cadata=self.secret("tls")["tls.crt" if self.shape == "manifests" else "ca.crt"]
        )

    def request(self, path: str, token: str, name: str = "", **parameters: object) -> tuple[int, str]:
        """Asks the Service on a new connection, and verifies that its certificate has the name."""
        name = name or f"{self.service['metadata']['name']}.{self.namespace}.svc.cluster.local"
        headers = {"Authorization": f"Bearer {self.tokens[token]}"} if token else {}
        return request(
            self.service["spec"]["clusterIP"], f"{path}?{urlencode(parameters)}", headers, (self.trust, name)
        )


def request(
    address: str, path: str, headers: dict[str, str], tls: tuple[ssl.SSLContext, str] | None = None
) -> tuple[int, str]:
    """Returns the status and the text of an answer."""
    connection = http.client.HTTPConnection(tls[1] if tls else address, PORT)
    try:
        connection.sock = socket.create_connection((address, PORT), REQUEST_SECONDS)
        if tls:
            connection.sock = tls[0].wrap_socket(connection.sock, server_hostname=tls[1])
        connection.request("GET", path, headers=headers)
        answer = connection.getresponse()
        return answer.status, answer.read().decode()
    except (OSError, http.client.HTTPException) as error:
        raise Failure(f"{path}: {error!r}") from None
    finally:
        connection.close()
