#!/usr/bin/env bash
# Builds the image and runs deploy/compose.yaml with Docker Compose on Podman. Needs the ports 3100 to 3104.
source "$(dirname "$0")/common.sh"
need_tool docker-compose docker-compose

export LOGMESH_IMAGE=localhost/logmesh:test-$$ DOCKER_HOST=unix://$work/socket CONTAINERS_CONF=$work/containers.conf
# These settings also work on machines with control groups of version 1, and with low limits.
printf '[containers]\ndefault_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]\n[engine]\nruntime = "runc"\n' >"$CONTAINERS_CONF"
compose() { docker-compose --progress quiet --file deploy/compose.yaml --project-name "logmesh-$$" "$@"; }

podman system service --time 0 "$DOCKER_HOST" &
service=$! members=()
clean_up() {
    [[ -n ${passed:-} ]] || compose logs --tail 10
    compose down --volumes
    podman rm --force --ignore --volumes "forwarder-$$" >/dev/null
    kill "$service" "${members[@]}"
    podman rmi "$LOGMESH_IMAGE" >/dev/null
}

step "Build the image"
pack image ENGINE=podman IMAGE="$LOGMESH_IMAGE" >/dev/null
podman images "$LOGMESH_IMAGE"

step "Three nodes form a mesh, without root"
compose up --detach
prints '^http://127.0.0.1:3100/#token=lm_' compose run --rm -T sign-in
prints 'needs a token' bash -c "! '$binary' status --node 3100 2>&1"
link=$(compose run --rm -T sign-in)
export LOGMESH_TOKEN=${link#*=}
eventually "$binary" status --check --node 3100
eventually "$binary" status --node 3101
prints '^65532' podman top "$(compose ps --quiet a)" huser
echo from-compose | "$binary" push --node 3101

step "New containers keep the logs"
compose down
compose up --detach
eventually prints from-compose "$binary" query --strict --node 3102 '{job="push"}'
eventually "$binary" status --check --node 3100
compose exec -T a logmesh status --token-file admin.token
unset LOGMESH_TOKEN

step "Two variables and a key file make a container a forwarder"
member=(--node 3103 --token-file "$work/member/admin.token")
LOGMESH_HTTP_AUTH=tokens "$binary" run --data "$work/member" --http 127.0.0.1:3103 --mesh 127.0.0.1:0 2>"$work/log" &
members+=($!)
eventually "$binary" status "${member[@]}"
"$binary" enrolment create "${member[@]}" >"$work/web.key"
chmod 644 "$work/web.key"
podman run --detach --name "forwarder-$$" --hostname web-1 --read-only --cap-drop all --network host \
    --volume "$work/web.key:/etc/logmesh/web.key:ro" --env LOGMESH_HTTP=127.0.0.1:3104 \
    --env LOGMESH_FORWARD_TO=http://127.0.0.1:3103 --env LOGMESH_FORWARD_KEY_FILE=/etc/logmesh/web.key "$LOGMESH_IMAGE"
eventually "$binary" status --check --node 3104
echo from-container | "$binary" push --node 3104
eventually prints from-container "$binary" query "${member[@]}" '{host="web-1"}'
passed=yes
