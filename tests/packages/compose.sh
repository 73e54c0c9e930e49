#!/usr/bin/env bash
# Builds the image and runs deploy/compose.yaml with Docker Compose on Podman. Needs the ports 3100 to 3102.
source "$(dirname "$0")/common.sh"
need_tool docker-compose docker-compose

export LOGMESH_IMAGE=localhost/logmesh:test-$$ DOCKER_HOST=unix://$work/socket CONTAINERS_CONF=$work/containers.conf
# These settings also work on machines with control groups of version 1, and with low limits.
printf '[containers]\ndefault_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]\n[engine]\nruntime = "runc"\n' >"$CONTAINERS_CONF"
compose() { docker-compose --progress quiet --file deploy/compose.yaml --project-name "logmesh-$$" "$@"; }

podman system service --time 0 "$DOCKER_HOST" &
service=$!
clean_up() {
    [[ -n ${passed:-} ]] || compose logs --tail 10
    compose down --volumes
    kill "$service"
    podman rmi "$LOGMESH_IMAGE" >/dev/null
}

step "Build the image"
pack image ENGINE=podman IMAGE="$LOGMESH_IMAGE" >/dev/null
podman images "$LOGMESH_IMAGE"

step "Three nodes form a mesh, without root"
compose up --detach
eventually "$binary" status --check --node 3100
prints '^65532' podman top "$(compose ps --quiet a)" huser
echo from-compose | "$binary" push --node 3101

step "New containers keep the logs"
compose down
compose up --detach
eventually prints from-compose "$binary" query --strict --node 3102 '{job="push"}'
eventually "$binary" status --check --node 3100
compose exec -T a logmesh status
passed=yes
