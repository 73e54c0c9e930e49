#!/usr/bin/env bash
# Runs a tier of the tests; tiers.txt assigns them. Those that no clock can fail get a low priority, and use the time in
# which the others wait. The first tier may use only the programs of a minimal system.
# Usage: run.sh first|second|all crates|nodes|both MESSAGES LOGMESH, where MESSAGES is the JSON of `make build-tests`.
# For the tests of whole nodes, that of `make build-e2e` is enough.
#
# Cargo would run one test binary after the other, and wait for its lock while another build has it.
set -euo pipefail
cd -P "$(dirname "$0")/../.."
source tests/make/steps.sh

tier=$1 part=$2 messages=$3 logmesh=$4
export LOGMESH_TEST_BUILT=1 LOGMESH_TEST_TIER=$tier

# Prints the group, the name, the package's directory and the path of each test binary.
list_binaries() {
    local package name binary group
    sed -nE 's/.*"manifest_path":"([^"]*)\/Cargo.toml".*"name":"([^"]*)".*"profile":\{[^}]*"test":true.*"executable":"([^"]*)".*/\1\t\2\t\3/p' \
        "$messages" | while IFS=$'\t' read -r package name binary; do
        package=${package#"$PWD/"}
        case $package/$name in
            tests/e2e) group=e2e ;;
            protocol/* | sim/*) group=timeless ;;
            *) group=unit ;;
        esac
        echo "$group $name $package $binary"
    done
}

# Prints the lines of tiers.txt as TIER BINARY FILTER. Without a filter, a line means all tests of the binary.
list_rules() {
    awk '/^(first|second) / { head = $1 " " $2; if ($3 == "all") print head } /^ +[^ #]/ { print head, $1 }' tests/make/tiers.txt
}

# Fails if a line of tiers.txt selects nothing, because a renamed test would silently change its tier.
check_rules() {
    local name filter binary
    while read -r _ name filter; do
        [[ $part != nodes || $name == e2e ]] || continue
        binary=$(sed -n "s/^[^ ]* $name [^ ]* //p" <<<"$binaries")
        [[ -x $binary && $("$binary" --list "$filter") == *": test"* ]] ||
            { echo "tests/make/tiers.txt: $name $filter must select tests of exactly one binary." >&2 && return 1; }
    done <<<"$rules"
}

# run_binary NAME PATH: runs its tests of this tier. One tier skips exactly what the other selects, so each test runs once.
run_binary() {
    local listed name filter arguments=()
    while read -r listed name filter; do
        [[ $name == "$1" && $tier != all ]] || continue
        if [[ $listed == "$tier" ]]; then arguments+=("$filter"); else arguments+=(--skip "$filter"); fi
    done <<<"$rules"
    [[ $tier != second || ${#arguments[@]} != 0 ]] || return 0
    echo "Running $2"
    # Most end-to-end tests wait for their turn, which libtest takes for running long.
    "$2" "${arguments[@]}" </dev/null 2>&1 | tee -a "$logs/output" | sed -u '/has been running for over/d'
}

# Runs all test binaries of a group, each in the directory of its package.
run_group() {
    local group name package binary status=0
    grep -q "^$1 " <<<"$binaries" || { echo "There are no tests in the group $1." >&2 && return 1; }
    while read -r group name package binary; do
        [[ $group == "$1" ]] || continue
        (cd "$package" && run_binary "$name" "$binary") || status=1
    done <<<"$binaries"
    return "$status"
}

run_operator() {
    if ((EUID != 0)); then
        echo "SKIPPED: the operator, $*: it needs root" | tee -a "$logs/output"
        [[ ! -v CI ]]
    else
        python3 -B tests/operator/run.py "$logmesh" --shorten 0 "$@"
    fi
}

# Libtest counts a test that skips itself as passed.
report_skipped() {
    printf '\nSkipped tests: %d\n' "$(grep -ac 'SKIPPED: ' "$logs/output")"
    sed -n 's/.*SKIPPED: /  /p' "$logs/output"
}

test_crates() {
    if [[ $tier == first ]]; then
        # This priority is above those of .ci/run, so that its long steps do not delay the end of this tier.
        start 5 "Protocol and simulator" run_group timeless
    else
        start 19 "Protocol and simulator" run_group timeless
        # Even without examples, rustdoc would read each crate.
        if grep -rqE --include '*.rs' '^ *//[/!] ```' protocol node sim; then
            start 19 "Examples in documentation" cargo test --workspace --doc
        fi
        start 19 "Scripts of the benchmark" python3 -B -m unittest discover --start-directory node/benches/peers
    fi
    step "Unit tests" run_group unit
}

test_nodes() {
    if [[ $tier != first ]]; then
        step "Models" make test-models BINARY="$logmesh"
        step "The operator" run_operator --seed 1 --seed 2
        step "The operator with forwarders" run_operator --replay "start auth=tokens; push; forward hosts=20; finish"
    fi
    # Sets the threads as .cargo/config.toml does.
    RUST_TEST_THREADS=${RUST_TEST_THREADS:-1000} step "End-to-end tests" run_group e2e
}

binaries=$(list_binaries | sort) rules=$(list_rules)
check_rules
[[ $part == nodes ]] || test_crates
[[ $part == crates ]] || test_nodes
wait_started
report_skipped
finish
