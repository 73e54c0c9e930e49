#!/usr/bin/env bash
# `make demo`: starts three nodes on this machine, sends them logs, kills one and shows that nothing is lost. Checks every
# step, and exits with 1 if one fails. The nodes keep running until Ctrl-C; with DEMO_ONCE=1, the demo stops them at the end.
# It writes only to .demo/.
set -euo pipefail
cd "$(dirname "$0")/../.."

logmesh=${LOGMESH:?the binary; make demo sets it}
directory=$PWD/.demo
names=(a b c)
declare -A pid

if [[ -t 1 && -z ${NO_COLOR:-} ]]; then bold=$'\e[1m' dim=$'\e[2m' off=$'\e[0m'; else bold='' dim='' off=''; fi
say() { printf '\n%s%s%s\n' "$bold" "$*" "$off"; }
show() { printf '%s$ %s%s\n' "$dim" "$*" "$off"; }
fail() {
    printf '\nFAILED: %s\n' "$*" >&2
    for name in "${names[@]}"; do
        [[ -s $directory/$name.log ]] && printf -- '-- the end of %s\n' "$directory/$name.log" >&2 && tail -n 12 "$directory/$name.log" >&2
    done
    exit 1
}

# until_true SECONDS WHAT COMMAND…: repeats the command until it succeeds. After SECONDS, prints WHAT and fails.
until_true() {
    local deadline=$((SECONDS + $1)) what=$2
    shift 2
    until "$@" >/dev/null 2>&1; do
        ((SECONDS < deadline)) || fail "timeout: $what"
        sleep 0.2
    done
}

port_taken() {
    grep -qiE "^ *[0-9]+: [0-9A-F]+:$(printf '%04X' "$1") " /proc/net/tcp /proc/net/tcp6 /proc/net/udp /proc/net/udp6 2>/dev/null
}

# Finds three consecutive free ports for HTTP and three for the mesh, and sets `http` and `mesh` to the first of each.
# Tries the default ports first.
pick_ports() {
    local shift at
    for ((shift = 0; shift < 2000; shift += 10)); do
        for at in 0 1 2; do
            if port_taken $((3100 + shift + at)) || port_taken $((7946 + shift + at)); then continue 2; fi
        done
        http=$((3100 + shift)) mesh=$((7946 + shift))
        return
    done
    fail "found no free ports above 3100 and 7946"
}

index_of() {
    local at
    for at in 0 1 2; do
        if [[ ${names[at]} == "$1" ]]; then echo "$at"; fi
    done
}
url() { echo "http://127.0.0.1:$((http + $(index_of "$1")))"; }

start_node() {
    local name=$1 at
    at=$(index_of "$name")
    local flags=(--name "$name" --data "$directory/$name" --http "127.0.0.1:$((http + at))" --mesh "127.0.0.1:$((mesh + at))"
        --seed "127.0.0.1:$mesh" --seed "127.0.0.1:$((mesh + 1))" --seed "127.0.0.1:$((mesh + 2))"
        --secret-file "$directory/secret")
    show "logmesh run ${flags[*]//$PWD\//}"
    # Ignore LOGMESH_* variables of the user.
    env -i PATH="$PATH" LOGMESH_STORE_DISK_RESERVE=64MiB "$logmesh" run "${flags[@]}" >>"$directory/$name.log" 2>&1 </dev/null &
    pid[$name]=$!
    echo "${pid[$name]}" >"$directory/$name.pid"
}

is_ready() { curl -fsS --noproxy '*' --max-time 2 "$(url "$1")/ready"; }
# Returns whether the node sees three live members and no missing copies.
is_whole() {
    local status
    status=$("$logmesh" status --json --check --node "$(url "$1")") && [[ $(grep -o '"state":"live"' <<<"$status" | wc -l) == 3 ]]
}

wait_ready() {
    local name=$1 deadline=$((SECONDS + 60))
    until is_ready "$name" >/dev/null 2>&1; do
        kill -0 "${pid[$name]}" 2>/dev/null || fail "node $name has ended"
        ((SECONDS < deadline)) || fail "node $name was not ready within a minute"
        sleep 0.2
    done
}

cleanup() {
    local name running=()
    for name in "${names[@]}"; do
        if [[ -n ${pid[$name]:-} ]] && kill -0 "${pid[$name]}" 2>/dev/null; then
            kill -TERM "${pid[$name]}" 2>/dev/null || true
            running+=("${pid[$name]}")
        fi
    done
    if ((${#running[@]})); then
        printf '\nStopping the nodes.\n'
        wait "${running[@]}" 2>/dev/null || true
    fi
    rm -f "$directory"/*.pid
}

# push NODE LABEL FILE: sends a file, and adds the number of accepted records to `total`.
total=0
push() {
    local node=$1 source=$2 file=$3 output
    show "logmesh push ${file/#$PWD\//} --label job=demo --label source=$source --to $(url "$node")"
    # Exit code 1 means that some lines were rejected, usually because they are too old. That is fine here.
    output=$("$logmesh" push "$file" --label job=demo --label "source=$source" --to "$(url "$node")" 2>"$directory/push.log") ||
        (($? == 1)) || fail "push: $(<"$directory/push.log")"
    echo "$output"
    local accepted=${output%% *}
    [[ ${accepted//,/} =~ ^[0-9]+$ ]] || fail "push did not say how many records were accepted"
    total=$((total + ${accepted//,/}))
}

# push_shop NODE: sends the generated logs of a web shop, and adds their number to `total`.
push_shop() {
    local file=$directory/sent-shop.json records
    awk -v now="$(date +%s)" -f deploy/demo/shop.awk >"$file"
    show "curl -H 'Content-Type: application/json' --data-binary @.demo/sent-shop.json $(url "$1")/loki/api/v1/push"
    curl -fsS --noproxy '*' --max-time 60 -H 'Content-Type: application/json' --data-binary "@$file" \
        "$(url "$1")/loki/api/v1/push" || fail "node $1 did not accept the logs of the shop"
    records=$(grep -c '"values"' "$file")
    echo "$records records accepted"
    total=$((total + records))
}

# ask NODE: asks a node over HTTP for the number of records in the whole mesh. Sets `count` and `complete`.
ask() {
    local answer
    answer=$(curl -fsS --noproxy '*' --max-time 60 -D "$directory/headers" -G "$(url "$1")/loki/api/v1/query" \
        --data-urlencode 'query=sum(count_over_time({job="demo"}[30d]))') || fail "node $1 did not answer the query"
    count=$(sed -n 's/.*"value":\[[^,]*,"\([0-9]*\)"\].*/\1/p' <<<"$answer")
    complete=$(tr -d '\r' <"$directory/headers" | sed -n 's/^logmesh-complete: //Ip')
    [[ -n $complete ]] || fail "node $1 sent no header Logmesh-Complete"
}

check_count() {
    ask "$1"
    echo "node $1 finds $count of $total records; Logmesh-Complete: $complete"
    [[ $count == "$total" ]] || fail "node $1 finds ${count:-none} of $total records"
}

# held NODE: prints the number of batches that this node has on its own disk.
held() {
    curl -fsS --noproxy '*' --max-time 10 "$(url "$1")/logmesh/v1/segments" |
        grep -o '"held_batches":[0-9]*' | awk -F: '{ sum += $2 } END { print sum + 0 }'
}

query() {
    show "logmesh query '$2' ${*:3} --node $(url "$1")"
    "$logmesh" query "$2" --node "$(url "$1")" "${@:3}" || fail "the query"
}

all_hold_the_same() {
    local first
    first=$(held a) && ((first > 0)) && [[ $(held b) == "$first" && $(held c) == "$first" ]]
}

# The demo starts here.

for file in "$directory"/*.pid; do
    if [[ -e $file ]] && [[ $(readlink "/proc/$(<"$file")/exe" 2>/dev/null) == *logmesh* ]]; then
        echo "Another demo is running (process $(<"$file")). Stop it with Ctrl-C first." >&2
        exit 1
    fi
done
rm -rf "$directory"
mkdir -p "$directory"
pick_ports
trap cleanup EXIT
trap 'exit 130' INT TERM

say "1. Start three nodes with the same secret. They find each other and form a mesh."
show "logmesh keygen --out .demo/secret"
"$logmesh" keygen --out "$directory/secret"
for name in "${names[@]}"; do start_node "$name"; done
for name in "${names[@]}"; do wait_ready "$name"; done
for name in "${names[@]}"; do until_true 60 "node $name sees all three nodes" is_whole "$name"; done
"$logmesh" status --node "$(url a)"

say "2. Send logs to node a: those of this machine, and one hour of a generated web shop with five services."
for file in /var/log/dpkg.log /var/log/apt/history.log /var/log/apt/term.log /var/log/*.log; do
    [[ -f $file && -r $file && -s $file ]] || continue
    source=$(basename "$file" .log)
    [[ $file == /var/log/apt/* ]] && source="apt-$source"
    [[ -e $directory/sent-$source.log ]] && continue
    # Only the newest lines, because logs can be large.
    tail -n 50000 "$file" >"$directory/sent-$source.log"
    push a "${source//[^a-zA-Z0-9_.-]/_}" "$directory/sent-$source.log"
done
if command -v journalctl >/dev/null && journalctl -q -n 1 --no-pager 2>/dev/null | grep -q .; then
    journalctl -q -n 20000 --no-pager -o short >"$directory/sent-journal.log" 2>/dev/null
    push a journal "$directory/sent-journal.log"
fi
push_shop a
# The times are fixed, so that the address still shows the incident hours later.
page="$(url c)/?query=%7Bsource=%22shop%22%7D&start=$(date -u -d '1 hour ago' +%FT%TZ)&end=$(date -u +%FT%TZ)"
((total >= 15000)) || fail "only $total records were accepted"

say "3. Query node c, which received nothing from us. It finds all records."
show "curl -G $(url c)/loki/api/v1/query --data-urlencode 'query=sum(count_over_time({job=\"demo\"}[30d]))'"
check_count c
query c '{service_name="web"} | logfmt | status="404"' --limit 3 --output raw
[[ $("$logmesh" query '{service_name="web"} |= "checkout"' --limit 5 --output raw --node "$(url c)" 2>/dev/null | grep -c checkout) == 5 ]] ||
    fail "node c does not find five lines with checkout"

say "4. Kill node a, which received all the logs. Nodes b and c have copies and still find every record."
until_true 60 "all three nodes have a copy of every record" all_hold_the_same
when_killed=$(held a)
show "kill -9 ${pid[a]}"
kill -9 "${pid[a]}"
wait "${pid[a]}" 2>/dev/null || true
rm -f "$directory/a.pid"
sees_a_away() { "$logmesh" status --json --node "$(url c)" | grep -q '"state":"away"'; }
until_true 60 "node c notices that node a is down" sees_a_away
check_count c
echo "Every answer says whether it is complete. Now, a warning names node a:"
query c '{service_name="web"} |= "checkout"' --limit 3 --output raw

say "5. Send more logs to node b while node a is down."
seq -f 'sent newsletter %.0f of 5000' 5000 >"$directory/sent-more.log"
push b mail "$directory/sent-more.log"
check_count c

say "6. Start node a again. It receives what it missed."
before=$(held b)
start_node a
wait_ready a
for name in "${names[@]}"; do until_true 120 "node $name sees no missing copies" is_whole "$name"; done
until_true 120 "all three nodes have the same records" all_hold_the_same
echo "Node a had $when_killed batches of records when it was killed. Now node a has $(held a), b $(held b) and c $(held c)."
(($(held a) >= before && before > when_killed)) || fail "node a did not receive what it missed"
for name in "${names[@]}"; do
    check_count "$name"
    [[ $complete == true ]] || fail "the answer of node $name is incomplete, although all nodes are up"
done
"$logmesh" status --node "$(url a)"

compared=$("$logmesh" compare '{source="shop"}' --since 30m --node "$(url c)" 2>&1) || true
[[ $compared == *"no free connection"* ]] || fail "logmesh compare does not find the incident: $compared"

if [[ ${DEMO_ONCE:-} == 1 ]]; then
    say "All steps succeeded."
    exit 0
fi

say "The nodes keep running until you press Ctrl-C. In another terminal, try:"
cat <<TRY
  export PATH=\$PATH:$(dirname "$logmesh")
  export LOGMESH_URL=$(url c)
  logmesh status
  logmesh query '{job="demo"} |= "error"' --limit 20
  logmesh query 'sum by (source) (count_over_time({job="demo"}[1h]))' --step 10m
  logmesh compare '{service_name="payments"}' --by service_version --of 2.13.0,2.14.0 --since 1d
  dmesg --follow | logmesh push --label job=kernel
  curl -G $(url b)/loki/api/v1/labels
  kill -9 ${pid[b]}     # kill another node, then query again
To use Grafana, add a Loki data source with the URL of any node. The nodes write their logs to .demo/{a,b,c}.log.
TRY
say "Customers of the shop could not pay for 8 minutes. Find out why: drag over the red bars, and click \"What is different here?\""
echo "  $page"
wait
