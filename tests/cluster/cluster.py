"""A real cluster of Kubernetes: a control plane and hosts with containerd, each with a network of its own."""

import json
import os
import secrets
import shutil
from pathlib import Path

import kube
from images import PAUSE
from machine import Machine, give
from programs import SERVERS, run, until

CONTROL = "10.200.0.1"
SERVICES = "10.96.0.0/16"
ZONES = {"n1": "a", "n2": "b", "n3": "c", "n4": "a"}
VOLUMES = [f"/var/lib/volume-{at}" for at in range(3)]
# These are in memory, because a node refuses records if less than 16 % of its disk are free.
DATA = ["/var/lib/logmesh-helm", "/var/lib/logmesh-kubernetes", *VOLUMES]


class Cluster:
    def __init__(self, directory: Path, images: list[Path]) -> None:
        self.directory, self.images = directory, images
        self.config = directory / "admin.conf"
        self.machines: dict[str, Machine] = {}

    def start(self) -> None:
        """Starts the control plane and three hosts. This program then has only their network."""
        for name in ["bin", "logs", "ledger"]:
            (self.directory / name).mkdir(parents=True)
        # The users of the machines may be unable to reach the cache.
        for programs in SERVERS.values():
            for program in programs:
                shutil.copy(shutil.which(program) or program, self.directory / "bin")
        self.write_credentials()
        give(self.directory)
        os.environ |= {"KUBECONFIG": str(self.config), "KUBECACHEDIR": str(self.directory / "cache")}
        os.environ |= {"HELM_CACHE_HOME": str(self.directory / "cache"), "NO_PROXY": "*", "no_proxy": "*"}

        control = self.machines["control"] = Machine("control", self.directory)
        control.join_network()
        # The host n1 is never removed, so its kube-proxy serves the requests of the tests.
        control.shell(f"ip link add br0 up type bridge; ip address add {CONTROL}/24 dev br0")
        control.shell(f"ip route add {SERVICES} via {address('n1')}")
        control.start("etcd", "--data-dir=etcd")
        self.start_api_server()
        common = [f"--kubeconfig={self.config}", "--leader-elect=false", "--secure-port=0"]
        control.start("kube-controller-manager", *common, "--root-ca-file=ca.crt", "--flex-volume-plugin-dir=flex")
        control.start("kube-scheduler", *common)
        zone = f".:53 {{\nbind {CONTROL}\nkubernetes cluster.local {{\nkubeconfig {self.config} c\n}}\n}}\n"
        (self.directory / "Corefile").write_text(zone)
        control.start("coredns")
        for name in ["n1", "n2", "n3"]:
            self.add_host(name)
        self.add_volumes()

    def stop(self) -> None:
        while self.machines:
            self.machines.popitem()[1].power_off()

    @property
    def hosts(self) -> list[str]:
        return sorted(self.machines.keys() - {"control"})

    def write_credentials(self) -> None:
        here, token = self.directory, secrets.token_hex()
        new = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes"]
        run(*new, "-keyout", here / "ca.key", "-out", here / "ca.crt", "-subj", "/CN=ca")
        new += ["-addext", "basicConstraints=CA:FALSE", "-addext", f"subjectAltName=IP:{CONTROL},IP:10.96.0.1"]
        new += ["-CA", f"{here}/ca.crt", "-CAkey", f"{here}/ca.key"]
        run(*new, "-keyout", here / "api.key", "-out", here / "api.crt", "-subj", "/CN=api")
        (here / "tokens").write_text(f"{token},admin,admin,system:masters\n")
        server = {"server": f"https://{CONTROL}:6443", "certificate-authority": "ca.crt"}
        config = {
            "current-context": "c",
            "contexts": [{"name": "c", "context": {"cluster": "c", "user": "c"}}],
            "clusters": [{"name": "c", "cluster": server}],
            "users": [{"name": "c", "user": {"token": token}}],
        }
        self.config.touch(0o600)
        self.config.write_text(json.dumps({"apiVersion": "v1", "kind": "Config"} | config))

    def start_api_server(self) -> None:
        self.machines["control"].start(
            "kube-apiserver",
            *["--etcd-servers=http://127.0.0.1:2379", f"--advertise-address={CONTROL}"],
            *[f"--service-cluster-ip-range={SERVICES}", "--kubelet-preferred-address-types=InternalIP"],
            *["--tls-cert-file=api.crt", "--tls-private-key-file=api.key"],
            *["--token-auth-file=tokens", "--authorization-mode=RBAC", "--service-account-issuer=test"],
            *["--service-account-key-file=api.key", "--service-account-signing-key-file=api.key"],
        )
        kube.wait_for_api_server()

    def add_host(self, name: str, taint: str = "") -> None:
        """Starts a host with an empty disk."""
        disk, control = self.directory / name, self.machines["control"]
        for path in ["lib", "log"]:
            (disk / path).mkdir(parents=True)
        write_host_settings(disk, name)
        give(disk)
        host = self.machines[name] = Machine(name, self.directory, control)
        run("ip", "link", "add", name, "master", "br0", "up", "type", "veth", "peer", "name", "eth0", "netns", host.pid)
        control.shell(f"ip route replace {pods(name)} via {address(name)}; ip neighbour flush dev br0")
        host.shell(f"""
            mount --bind {disk}/lib /var/lib; mount --bind {disk}/log /var/log; mount --make-rshared /
            for path in {" ".join(DATA)}; do mount --mkdir -t tmpfs -o size=8g,mode=755 data $path; done
            ip link set eth0 up address 02:00:00:00:00:0{name[1]}
            ip address add {address(name)}/24 dev eth0; ip route add default via {CONTROL}""")
        host.start("containerd", f"--config={disk}/containerd.toml")
        for image in self.images:
            host.shell(f"ctr --namespace k8s.io images import {image}")
        # Only the real root may change the limits of conntrack.
        limits = ["max-per-core", "tcp-timeout-established", "tcp-timeout-close-wait"]
        config = f"--kubeconfig={self.config}"
        host.start(
            "kube-proxy", config, "--cluster-cidr=10.244.0.0/16", *(f"--conntrack-{limit}=0" for limit in limits)
        )
        flags = [f"--node-ip={address(name)}", f"--node-labels=topology.kubernetes.io/zone={ZONES[name]}"]
        flags += [f"--register-with-taints={taint}"] if taint else []
        host.start("kubelet", config, f"--config={disk}/kubelet.yaml", *flags)
        until(f"{name} is ready", lambda: kube.kubectl("wait", f"node/{name}", "--for=condition=Ready"))

    def remove_host(self, name: str) -> None:
        """Does what an autoscaler does."""
        kube.kubectl("drain", name, "--ignore-daemonsets", "--force", "--timeout=120s")
        run("ip", "link", "delete", name)
        self.machines.pop(name).power_off()
        self.save_pod_logs(name)
        shutil.rmtree(self.directory / name)
        kube.kubectl("delete", "node", name)

    def add_volumes(self) -> None:
        """Offers directories of the hosts as the default storage class. They are lost with their host."""
        annotations = {"storageclass.kubernetes.io/is-default-class": "true"}
        storage = {"provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": "WaitForFirstConsumer"}
        objects = [
            kube.new("storage.k8s.io/v1", "StorageClass", {"name": "local", "annotations": annotations}) | storage
        ]
        for host in self.hosts:
            here = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [host]}]}
            for at, path in enumerate(VOLUMES):
                spec = {
                    "storageClassName": "local",
                    "capacity": {"storage": "20Gi"},
                    "accessModes": ["ReadWriteOnce"],
                    "local": {"path": path},
                    "nodeAffinity": {"required": {"nodeSelectorTerms": [here]}},
                }
                objects.append(kube.new("v1", "PersistentVolume", {"name": f"{host}-{at}"}) | {"spec": spec})
        kube.apply(*objects)

    def save_pod_logs(self, host: str) -> None:
        """Copies the logs of Logmesh's pods to those of the cluster."""
        for log in (self.directory / host).glob("log/pods/*/logmesh/*.log"):
            shutil.copy(log, self.directory / f"logs/{host}-{log.parts[-3]}-{log.name}")


def write_host_settings(disk: Path, name: str) -> None:
    """The namespaces have no control groups of their own, so nothing limits the memory or the CPU of a pod."""
    addresses = {"type": "host-local", "subnet": pods(name), "routes": [{"dst": "0.0.0.0/0"}]}
    network = {"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "ptp", "ipam": addresses}]}
    (disk / "pods.conflist").write_text(json.dumps(network))
    (disk / "containerd.toml").write_text(f"""
        version = 2
        [plugins."io.containerd.grpc.v1.cri"]
        sandbox_image = "{PAUSE}"
        disable_cgroup = true
        disable_apparmor = true
        restrict_oom_score_adj = true
        cni = {{ bin_dir = "/usr/lib/cni", conf_dir = "{disk}" }}""")
    kubelet = {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "featureGates": {"KubeletInUserNamespace": True},
        "cgroupsPerQOS": False,
        "enforceNodeAllocatable": [],
        "failSwapOn": False,
        "volumePluginDir": "/var/lib/flex",
        "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
        "authorization": {"mode": "AlwaysAllow"},
        "resolvConf": "",
        "clusterDNS": [CONTROL],
        "clusterDomain": "cluster.local",
        "evictionHard": {"nodefs.available": "1%"},
        "imageGCHighThresholdPercent": 100,
    }
    (disk / "kubelet.yaml").write_text(json.dumps(kubelet))


def address(host: str) -> str:
    return f"10.200.0.1{host[1]}"


def pods(host: str) -> str:
    return f"10.244.{host[1]}.0/24"
