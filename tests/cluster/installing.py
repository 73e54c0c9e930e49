"""Scenarios that install Logmesh, and check what its users get."""

import json
import re
import secrets
from hashlib import sha256

import kube
from cluster import ZONES
from programs import CHART, attempt, expect, run, until
from reader import reading
from release import Release, request
from restarts import kept_secrets
from world import World


def install(world: World) -> None:
    """One command gives a mesh with TLS and tokens."""
    release = world.release
    until("pods can be created", lambda: kube.get("serviceaccount", "default"))
    world.writers.start("steady", world.cluster.hosts)
    if release.shape == "manifests":
        release.apply_manifests(world.binary, world.cluster.directory)
    else:
        release.helm(forgetDeletedHosts=True, grafana={"enabled": True})
    world.settle()


def zones(world: World) -> None:
    """Each member has the zone of its host."""
    found = sorted(member["zone"] for member in json.loads(world.release.logmesh("status", "--json"))["members"])
    expect(found == [ZONES[host] for host in world.cluster.hosts], f"the members are in the zones {found}")


def access(world: World) -> None:
    """The notes lead to a token, each token has only its right, and forwarders have no secret and show no logs."""
    release, labels = world.release, "/loki/api/v1/labels"
    notes = run("helm", "get", "notes", release.name, f"--namespace={release.namespace}")
    status, token, _ = re.findall("^  (kubectl .*)", notes, re.MULTILINE)
    run("bash", "-c", status)
    expect(run("bash", "-c", token).strip() == release.tokens["grafana"], "the notes print another token")
    answers = {
        "/": {"": 200},
        labels: {"": 401, "grafana": 200, "admin": 200, "prometheus": 403, "push": 403},
        "/metrics": {"": 401, "grafana": 403, "admin": 200, "prometheus": 200},
    }
    for path, expected in answers.items():
        found = {token: release.request(path, token)[0] for token in expected}
        expect(found == expected, f"{path} answers with {found}")
    for name in ["localhost", "logmesh", "logmesh.logmesh", "logmesh.logmesh.svc"]:
        release.request("/ready", "", name)
    [source] = kube.secret(release.namespace, "logmesh.logmesh.logmesh.grafana").values()
    expect(release.tokens["grafana"] in source and "BEGIN CERTIFICATE" in source, "the data source is incomplete")
    for pod in release.pods("forwarder"):
        expect(not any("secret" in volume for volume in pod["spec"]["volumes"]), "a forwarder mounts a Secret")
        expect(request(pod["status"]["podIP"], labels, {})[0] == 401, "a forwarder shows its logs")


def resync(world: World) -> None:
    """Further renderings, applied as Argo CD does, keep all Secrets and pods. Their job applies and prunes files."""
    release = world.release

    def state() -> object:
        pods = release.pods("member") + release.pods("forwarder")
        return kept_secrets(release), [pod["status"]["containerStatuses"][0]["containerID"] for pod in pods]

    before = state()
    release.kubectl("create", "secret", "generic", "hooks", "--from-literal=HOOK=http://127.0.0.1:3100/hunter2")
    files = kube.new("v1", "ConfigMap", {"name": "files", "namespace": release.namespace})
    receivers = "receivers: [{name: hook, kind: webhook, tenants: unused, matchers: '{a=`b`}', url: {env: HOOK}}]"
    with reading(release):
        for view in ["first", "second"]:
            kube.apply(files | {"data": {"a.yaml": f"{receivers}\nviews: [{{name: {view}, parameters: words=a}}]"}})
            said = release.helm(apply={"configMap": "files", "secret": "hooks", "flags": ["--prune"]})
            expect("the mesh equals the files" in said and "hunter2" not in said, f"the jobs say: {said}")
            views = [found["name"] for found in json.loads(release.request("/logmesh/v1/views", "grafana")[1])]
            expect(views == [view], f"the mesh has the views {views}")
    expect(state() == before, "a sync has changed a Secret or restarted a pod")
    # Only a new pod reads the Secrets again.
    release.kubectl("delete", "pod", *(release.pods(role)[-1]["metadata"]["name"] for role in ["member", "forwarder"]))
    world.settle()


def second(world: World) -> None:
    """A second release has an odd name, one member, Secrets of its user, and a tenant for each namespace."""
    other = Release("forwarders", "2nd.release-with-a-name-as-long-as-helm-allows-it-is", "second")
    kube.kubectl("create", "namespace", other.namespace)
    other.kubectl("create", "secret", "generic", "mesh", f"--from-literal=secret={run(world.binary, 'keygen')}")
    tokens = [f"--from-literal={name}={secrets.token_urlsafe()}" for name in world.release.tokens]
    other.kubectl("create", "secret", "generic", "tokens", *tokens)
    name, directory = (
        f"logmesh-2nd-release-with-a-name-{sha256(other.name.encode()).hexdigest()[:8]}",
        world.cluster.directory,
    )
    run(
        world.binary,
        "keygen",
        "--tls",
        f"--name={name}.second.svc",
        f"--name=*.{name}-seeds.second.svc",
        "--out",
        directory,
    )
    authority = f"--from-file=ca.crt={directory}/tls.crt"
    other.kubectl(
        "create", "secret", "generic", "tls", authority, f"--from-file={directory}/tls.crt,{directory}/tls.key"
    )
    other.kubectl("create", "configmap", "authority", authority)
    other.helm(
        existingSecrets={"mesh": "mesh", "tokens": "tokens", "tls": "tls"},
        tls={"caConfigMap": "authority"},
        namespaceTenants=True,
        members={"replicas": 1},
        settings={"mesh": {"copies": 1}},
    )
    other.wait_healthy()
    until("a namespace has its tenant", lambda: other.entries('{namespace="logmesh"}', "--tenant=logmesh"))
    expect(not other.entries('{namespace="logmesh"}'), "another tenant has the lines of the namespace")
    run("helm", "uninstall", other.name, f"--namespace={other.namespace}")
    kube.kubectl("delete", "namespace", other.namespace)


def reinstall(world: World) -> None:
    """An upgrade that would break the mesh is refused. The logs and the Secrets outlive the release."""
    release = world.release
    changes = ["shape=members", "members.storage=1Gi"] if release.shape == "forwarders" else ["shape=forwarders"]
    for change in [*changes, "settings.mesh.retention=14d"]:
        flags = [f"--namespace={release.namespace}", "--reuse-values", f"--set={change}"]
        refusal = attempt("helm", "upgrade", release.name, CHART, *flags).stderr
        expect(f"cannot change {change.split('=')[0]}" in refusal, f"{change} is not refused: {refusal}")
    run("helm", "uninstall", release.name, f"--namespace={release.namespace}")
    until("the pods are gone", lambda: not release.pods("member") + release.pods("forwarder"))
    release.helm()
    # The new Service has another address.
    del release.service
    world.settle()
    expect(release.request("/loki/api/v1/labels", "grafana")[0] == 200, "the old token is refused")
