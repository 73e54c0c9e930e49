"""One logmesh process with its directory, and the requests and commands that reach it."""

import http.client
import json
import os
import shutil
import signal
from typing import NamedTuple
from urllib.parse import urlencode

from host import PATIENCE, address

HTTP_PORT = 3100
MESH_PORT = 7946
# These only shorten waits.
QUICK = {
    "LOGMESH_ARCHIVE_UPLOAD_AFTER": "3s",
    "LOGMESH_STORE_SEAL_AFTER_QUIET": "1s",
    "LOGMESH_REPLICATION_REPAIR_INTERVAL": "2s",
    "LOGMESH_QUERY_SILENT_AFTER": "2s",
    "LOGMESH_FORWARD_REPORT_INTERVAL": "1s",
    "LOGMESH_NICE": "0",
}


class Reply(NamedTuple):
    """The answer to a request. `status` is 0 if there was none."""

    status: int
    headers: dict
    text: str


class Node:
    def __init__(self, host, number, settings):
        self.host, self.number, self.name = host, number, f"n{number}"
        self.home = host.directory / self.name
        self.data, self.files, self.snapshot = self.home / "data", self.home / "files", self.home / "snapshot"
        self.files.mkdir(parents=True)
        self.mesh_address = f"{address(number)}:{MESH_PORT}"
        self.settings = QUICK | {
            "LOGMESH_NAME": self.name,
            "LOGMESH_DATA": str(self.data),
            "LOGMESH_HTTP": f"{address(number)}:{HTTP_PORT}",
            "LOGMESH_MESH": self.mesh_address,
            "LOGMESH_COLLECT_ENABLED": "true",
            "LOGMESH_COLLECT_SOURCES": "none",
            "LOGMESH_COLLECT_PATHS": f"{self.files}/*.log",
            "AWS_ACCESS_KEY_ID": self.name,
            **settings,
        }
        self.process, self.is_paused, self.is_forgotten = None, False, False
        # The collected files that were removed since the last start.
        self.removed = set()

    @property
    def is_up(self):
        return self.process is not None and not self.is_paused

    def start(self, seeds):
        self.removed.clear()
        variables = self.settings | {"LOGMESH_SEEDS": ",".join(seed.mesh_address for seed in seeds)}
        self.process = self.host.spawn(self.number, {k: v for k, v in variables.items() if v}, self.home / "log")

    def stop(self, how=signal.SIGKILL):
        if self.process:
            self.process.send_signal(how)
            self.process.wait(PATIENCE)
        self.process, self.is_paused = None, False

    def pause(self, is_paused):
        self.process.send_signal(signal.SIGSTOP if is_paused else signal.SIGCONT)
        self.is_paused = is_paused

    def take_snapshot(self):
        """Copies the disk of a running node, as a snapshot of its virtual machine would."""
        self.pause(True)
        os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
        replace(self.snapshot, self.data)
        self.pause(False)

    def destroy(self):
        self.stop()
        shutil.rmtree(self.data, ignore_errors=True)

    def token(self):
        path = self.data / "admin.token"
        return path.read_text().strip() if path.exists() else None

    def run(self, *words, stdin=""):
        variables = {"LOGMESH_URL": f"http://{self.settings['LOGMESH_HTTP']}"}
        variables |= {"LOGMESH_TOKEN": token} if (token := self.token()) else {}
        self.host.note(f"on {self.name}:")
        return self.host.run(*words, variables=variables, stdin=stdin)

    def request(self, method, path, parameters=(), body=None, tenant=None):
        headers = {"Content-Type": "application/json"} if body else {}
        headers |= {"Authorization": f"Bearer {token}"} if (token := self.token()) else {}
        headers |= {"X-Scope-OrgID": tenant} if tenant else {}
        connection = http.client.HTTPConnection(address(self.number), HTTP_PORT, timeout=PATIENCE)
        try:
            connection.request(method, f"{path}?{urlencode(parameters)}", body and json.dumps(body), headers)
            answer = connection.getresponse()
            return Reply(answer.status, {k.lower(): v for k, v in answer.getheaders()}, answer.read().decode())
        except (OSError, http.client.HTTPException) as error:
            return Reply(0, {}, str(error))
        finally:
            connection.close()

    def get(self, route):
        """Returns the JSON of a route below /logmesh/v1, or None."""
        reply = self.request("GET", f"/logmesh/v1/{route}")
        return json.loads(reply.text) if reply.status == 200 else None

    def deletions(self):
        """Returns the progress of each delete request, by its id."""
        return {request["request_id"]: request for request in (self.get("deletions") or {}).get("requests", [])}


def replace(directory, source):
    shutil.rmtree(directory, ignore_errors=True)
    shutil.copytree(source, directory)
