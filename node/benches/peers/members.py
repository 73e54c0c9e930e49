"""Members of Logmesh with three copies, behind a load balancer that gives each push to any of them."""

import re
import secrets
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from random import Random

from logmesh import Logmesh
from system import wait_until

COPIES = 3


class Members(Logmesh):
    """The first member answers the queries. CPU times are those of all that run."""

    def __init__(self, binary: Path, directory: Path, count: int) -> None:
        self.name = f"{count}-members"
        data = directory / self.name
        data.mkdir(exist_ok=True)
        if not (secret := data / "secret").exists():
            secret.touch(0o600)
            secret.write_text(secrets.token_hex(32))
        shared = ["--secret-file", str(secret)]
        super().__init__(binary, data / "a", "--name", "a", *shared)
        names = [f"other-{at}" for at in range(1, count)]
        self.others = [Logmesh(binary, data / name, "--name", name, "--seed", self.mesh, *shared) for name in names]
        self.balancer = start_balancer([self, *self.others])
        self.push_url = f"http://127.0.0.1:{self.balancer.server_port}"
        wait_until("the members agree", self.is_complete, lasting_seconds=10)

    def is_complete(self) -> bool:
        return self.request("/loki/api/v1/labels?start=1&end=2")[0].getheader("Logmesh-Complete") == "true"

    def kill_one(self) -> None:
        self.others.pop().close()
        self.may_be_incomplete = True
        wait_until("the member counts as away", lambda: not self.is_complete(), lasting_seconds=20)

    def cpu_seconds(self) -> float:
        return super().cpu_seconds() + sum(other.cpu_seconds() for other in self.others)

    def settle_fully(self) -> None:
        for node in (self, *self.others, self):
            Logmesh.settle_fully(node)
        wait_until("all batches are cross-checked", self.is_cross_checked)

    def is_cross_checked(self) -> bool:
        held = [int(node.status()["segments"]["batches"]) for node in (self, *self.others)]
        [checked] = re.findall(rb"\nlogmesh_query_cross_checked_batches (\d+)", self.get("/metrics")[2])
        return int(checked) * min(COPIES, len(held)) >= sum(held)

    def stop(self) -> None:
        for node in (*self.others, self):
            Logmesh.stop(node)

    def close(self) -> None:
        self.balancer.shutdown()
        for node in (*self.others, self):
            Logmesh.close(node)


def start_balancer(nodes: list[Logmesh]) -> ThreadingHTTPServer:
    # In turns, each of the 50 hosts could always get the same member.
    choice = Random(1).choice

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_POST(self) -> None:
            response, body = choice(nodes).request(self.path, self.rfile.read(int(self.headers["Content-Length"])))
            self.send_response_only(response.status)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server
