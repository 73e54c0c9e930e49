"""Forwarders that come, send their lines through faults, and go."""

import contextlib
import itertools
import json
import signal
import socket
import threading

import checks
from host import Stuck, address, insist
from plan import Skip, step
from process import HTTP_PORT, Node

from .hosts import forget
from .routine import NODES, new_line, text

PROXY_PORT = 3200
# The proxies lose one of this many answers.
LOSS_PERIOD = 4
BUFFER_BYTES = 1 << 16


# It has no weight, because twenty more processes would starve the seeds that play beside it.
@step(0, hosts=(3, 20), node=NODES)
def forward(world, hosts, node):
    """Pushes to forwarders while they are killed, answers are lost, and a member is killed and another replaced.

    Destroys their disks as soon as they call all lines confirmed. That excuses no line.
    """
    if world.mesh.auth != "tokens" or not world.settle():
        raise Skip("forwarders need a whole mesh with tokens")
    reply = world.mesh.pick(node).request("POST", "/logmesh/v1/enrolment", body={"name": f"step-{world.step}"})
    if reply.status != 200:
        raise Stuck(f"no enrolment key: {reply.text}")
    with contextlib.ExitStack() as proxies:
        urls = [proxies.enter_context(lossy_proxy(member)) for member in world.mesh.nodes]
        forwarders = [start(world, urls, json.loads(reply.text)["key"]) for _ in range(hosts)]
        lines = push(world, forwarders)
        for forwarder in forwarders[::2]:
            forwarder.stop()
            forwarder.start([])
        lines += push(world, forwarders)
        world.mesh.pick(node).stop()
        lines += push(world, forwarders)
        world.heal()
        lines += push(world, forwarders)
        forget(world, node + 1, "lost")
        lines += push(world, forwarders)
        for forwarder in forwarders:
            insist(f"members confirm the lines of {forwarder.name}", lambda it=forwarder: is_confirmed(it))
            forwarder.stop(signal.SIGTERM)
            forwarder.destroy()
    for line in lines:
        line.excuse = None


def start(world, urls, key):
    settings = {"LOGMESH_FORWARD_TO": ",".join(urls), "LOGMESH_FORWARD_DISCOVER": "false"}
    forwarder = Node(world.host, next(world.node_numbers), settings)
    (forwarder.home / "key").write_text(key)
    forwarder.settings["LOGMESH_FORWARD_KEY_FILE"] = str(forwarder.home / "key")
    forwarder.start([])
    return forwarder


def push(world, forwarders):
    """Gives each forwarder a line. Returns the lines."""
    lines = []
    for forwarder in forwarders:
        line = new_line(world, world.host.now() - 1, "default", None)
        body = {"streams": [{"stream": {"app": "web"}, "values": [[checks.nanos(line.seconds), text(line, False)]]}]}

        def is_taken(it=forwarder, body=body):
            return it.request("POST", "/loki/api/v1/push", body=body).status == 204

        insist(f"{forwarder.name} takes a line", is_taken)
        lines.append(line)
    return lines


def is_confirmed(forwarder):
    return (forwarder.get("status") or {}).get("forwarding", {}).get("unconfirmed_batches") == 0


@contextlib.contextmanager
def lossy_proxy(member):
    """Passes all requests to a member, but closes the connection instead of some answers. Yields its URL."""
    host, answers = address(member.number), itertools.count(1)

    def copy(source, target):
        with contextlib.suppress(OSError):
            while data := source.recv(BUFFER_BYTES):
                if data.startswith(b"HTTP/1.1") and next(answers) % LOSS_PERIOD == 0:
                    break
                target.sendall(data)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)

    def serve(client):
        with contextlib.suppress(OSError), client, socket.create_connection((host, HTTP_PORT)) as upstream:
            threading.Thread(target=copy, args=(client, upstream), daemon=True).start()
            copy(upstream, client)

    def accept(listener):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=serve, args=(listener.accept()[0],), daemon=True).start()

    with socket.create_server((host, PROXY_PORT)) as listener:
        threading.Thread(target=accept, args=(listener,), daemon=True).start()
        yield f"http://{host}:{PROXY_PORT}"
        listener.shutdown(socket.SHUT_RDWR)
