#!/usr/bin/env bash
# `make test`: runs all tests. Those that no clock can fail get a low priority, and use the time in which the others wait.
# Usage: run.sh MESSAGES LOGMESH, where MESSAGES is the JSON of `cargo test --no-run`.
#
# Cargo would run one test binary after the other, and wait for its lock while another build has it.
set -euo pipefail
cd "$(dirname "$0")/../.."
source tests/make/steps.sh

messages=$1 logmesh=$2

# Prints the group, the package's directory and the path of each test binary.
list_binaries() {
    python3 - "$messages" <<'PYTHON'
import json, os, sys

for message in map(json.loads, open(sys.argv[1])):
    if message.get("executable") and message["profile"]["test"]:
        package = os.path.relpath(os.path.dirname(message["manifest_path"]))
        is_timeless = package.split("/")[0] in ("protocol", "sim")
        group = "e2e" if message["target"]["name"] == "e2e" else "timeless" if is_timeless else "unit"
        print(group, package, message["executable"])
PYTHON
}

# Runs all test binaries of a group, each in the directory of its package.
run_group() {
    local group package binary status=0
    grep -q "^$1 " <<<"$binaries" || { echo "There are no tests in the group $1." >&2 && return 1; }
    while read -r group package binary; do
        [[ $group == "$1" ]] || continue
        echo "Running $binary"
        (cd "$package" && "$binary" </dev/null) || status=1
    done <<<"$binaries"
    return "$status"
}

# Sets the threads as .cargo/config.toml does. Most tests wait for their turn, which libtest takes for running long.
run_end_to_end() {
    RUST_TEST_THREADS=${RUST_TEST_THREADS:-1000} run_group e2e > >(grep --line-buffered -v 'has been running for over')
}

binaries=$(list_binaries | sort)
# The planted bugs get a separate build, so that no node binary contains them. It selects the whole workspace to reuse the
# dependencies, but compiles only the protocol and the simulator. It can use only one core, so it goes before the others.
start 17 "Planted bugs" cargo test --workspace --features logmesh-sim/planted --test planted
start 19 "Protocol and simulator" run_group timeless
# Even without examples, rustdoc would read each crate.
if grep -rqE --include '*.rs' '^ *//[/!] ```' protocol node sim; then
    start 19 "Examples in documentation" cargo test --workspace --doc
fi
start 19 "Scripts of the benchmark" python3 -B -m unittest discover --start-directory node/benches/peers
step "Unit tests" run_group unit
step "Models" make test-models BINARY="$logmesh"
step "The operator" python3 -B tests/operator/run.py "$logmesh" --seed 1 --seed 2 --shorten 0
step "The operator with forwarders" python3 -B tests/operator/run.py "$logmesh" --shorten 0 \
    --replay "start auth=tokens; push; forward hosts=20; finish"
step "End-to-end tests" run_end_to_end
finish
