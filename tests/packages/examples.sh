# Shared by the tests of deploy/examples, which `make soak-examples` runs as root. Their argument is the node's binary.
source "$(dirname "$0")/common.sh"
lines=1000

# Creates namespaces with their own ports, /run and /var/log, so that an example runs unchanged.
isolate() {
    unshare --net --pid --mount-proc --kill-child sh -ec \
        "mount -t tmpfs run /run; mount -t tmpfs log /var/log; ip link set lo up; touch $work/ready; exec sleep infinity" \
        2>"$work/unshare.log" &
    local parent=$!
    eventually test -e "$work/ready"
    init=$(pgrep --parent "$parent")
}
inside() { nsenter --target "$init" --net --pid --mount --wdns="$PWD" "$@"; }

# The kernel ends all processes of a namespace together with its first one.
clean_up() {
    [[ -n ${init:-} ]] || return
    [[ -n ${passed:-} ]] || tail "$work"/*.log
    kill -KILL "$init"
    wait 2>/dev/null
}

start_node() {
    inside "$binary" run --data "$work/data" "$@" &>>"$work/node.log" &
    eventually inside curl --fail --silent http://127.0.0.1:3100/ready
}

# finds QUERY: succeeds if the query returns each number from 1 to $lines once, and no other line.
finds() {
    inside "$binary" query --strict --output raw --limit 5000 "$1" | sort -n >"$work/found" || return
    local found
    found=$(uniq "$work/found" | wc -l)
    echo "sent $lines, found $found, repeated $(($(wc -l <"$work/found") - found)): $1"
    seq "$lines" | cmp --quiet - "$work/found"
}

# Waits for all lines, then checks again to detect late repetitions.
check() {
    eventually finds "$1"
    sleep 2
    finds "$1"
}
