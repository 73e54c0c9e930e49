#!/usr/bin/env bash
# One host of tests/e2e/mesh/setup.rs: a root shell with its own name and its own system directories. Run it only in new mount,
# UTS and PID namespaces. Copies of this file stand in for the programs that need a real host.
set -euo pipefail

# boot DIRECTORY NAME BINARY: sets up the host, and runs the file DIRECTORY/step for each line of the standard input.
boot() {
    local host=$1 directory program status
    # Outside a new namespace, the mounts below would hide the directories of the machine.
    (($$ == 1))
    mkdir -p "$host"/{bin,root,etc/cron.d,run/systemd/system,var/lib,var/log,mnt/backup}
    cp "$(dirname "$0")"/../../../../deploy/package/logmesh.{toml,service} "$host/root"
    touch "$host/root/logmesh_1.deb" "$host/bin/logmesh"
    mount --bind "$3" "$host/bin/logmesh"
    for program in apt sudo systemctl cron; do install "$0" "$host/bin/$program"; done
    cp /etc/{passwd,group} "$host/etc"
    echo "127.0.0.1 localhost $2" >"$host/etc/hosts"
    echo "$2" >/proc/sys/kernel/hostname
    for directory in etc run var/lib var/log mnt; do mount --no-mtab --bind "$host/$directory" "/$directory"; done

    export HOME=$host/root PATH=$host/bin:$PATH
    cd "$HOME"
    set +eu
    trap 'status=1' ERR
    while read -r; do
        status=0
        # shellcheck source=/dev/null
        source "$host/step" </dev/null &>"$host/output"
        echo "$status" >"$host/status"
    done
}

# Does what the package does, except that it creates no user.
install_package() {
    [[ $1 == install && -f $2 ]]
    install -D --mode 640 "$HOME/logmesh.toml" /etc/logmesh/logmesh.toml
    install -d --mode 700 /var/lib/logmesh
    systemctl restart logmesh
}

# Like systemd, this does not wait until the new node is ready.
control_service() {
    local command
    [[ ${2%.service} == logmesh ]]
    if [[ $1 == cat ]]; then exec cat "$HOME/logmesh.service"; fi
    [[ $1 == restart ]]
    if [[ -f /run/logmesh.pid ]]; then kill "$(</run/logmesh.pid)"; fi
    read -ra command < <(sed -n 's|^ExecStart=/usr/bin/||p' "$HOME/logmesh.service")
    # The old node has the lock until it exits. Without LOGMESH_NICE, other tests could slow the new one tenfold.
    exec 3>/run/logmesh.lock
    flock 3
    env -i PATH="$PATH" LOGMESH_NICE=0 "${command[@]}" </dev/null &>>"$HOME/../node.log" &
    echo $! >/run/logmesh.pid
}

# Runs each job of a file once, with only the variables of that file.
run_jobs() {
    local variables job
    mapfile -t variables < <(grep '^[A-Z_]*=' "$1")
    grep -v '^[A-Z_]*=' "$1" | while read -r _ _ _ _ _ _ job; do
        env -i PATH="$PATH" "${variables[@]}" sh -c "$job" </dev/null
    done
}

case ${0##*/} in
    apt) install_package "$@" ;;
    sudo) exec "$@" ;;
    systemctl) control_service "$@" ;;
    cron) run_jobs "$@" ;;
    *) boot "$@" ;;
esac
