#!/usr/bin/env bash
# Runs deploy/examples/docker-log-drivers.yaml with Docker Compose on a Docker engine of its own.
source "$(dirname "$0")/examples.sh"
example=deploy/examples/docker-log-drivers.yaml
need_tool docker-compose docker-compose
PATH=$PATH:$cache/docker/usr/sbin:$cache/docker/usr/bin
# Installing the package would start an engine that changes the host's firewall.
if ! command -v dockerd >/dev/null; then
    (cd "$work" && apt-get download -qq docker.io && dpkg --extract docker.io_*.deb "$cache/docker")
fi
export DOCKER_HOST=unix:///run/docker.sock

step "Start $(dockerd --version), and a node with the example's flags"
isolate
read -ra flags < <(sed -n 's/^# *logmesh run //p' "$example")
start_node "${flags[@]}"
inside dockerd --data-root "$work/docker" --storage-driver vfs --iptables=false &>"$work/dockerd.log" &
eventually inside docker info

step "Each driver delivers all lines of its container"
# This image replaces hello-world, so the test needs no registry.
{ echo /bin/busybox && ldd /bin/busybox 2>/dev/null | grep -o '/[^ ]*' || true; } | tar -chP --files-from - |
    inside docker import --change "CMD [\"/bin/busybox\", \"seq\", \"$lines\"]" - hello-world >/dev/null
inside timeout 90 docker-compose --file "$example" up &>"$work/compose.log"
check '{job="fluent", tag="docker", container="examples-fluentd-1"} | source="stdout"'
check "{job=\"gelf\", host=\"$HOSTNAME\", container=\"examples-gelf-1\"} | image_name=\"hello-world\""
check "{job=\"syslog\", host=\"$HOSTNAME\", app=\"examples-syslog-1\"} | level=\"info\""
passed=yes
