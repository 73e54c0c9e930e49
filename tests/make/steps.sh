# shellcheck shell=bash
# Functions for .ci/run and tests/make/run.sh. They run the steps of a check, some in the background, and report each one's time.

logs=$(mktemp -d)
trap 'rm -r "$logs"' EXIT
started=()

# step NAME COMMAND...: runs the command. If it fails, so does the next call of `finish`.
step() {
    local name=$1 TIMEFORMAT="== $1: %0R s; CPU: %0U s user, %0S s system"
    shift
    printf '\n== %s (after %d min %d s)\n' "$name" $((SECONDS / 60)) $((SECONDS % 60))
    # The subshell keeps other steps out of the CPU time.
    (time "$@") </dev/null || echo "$name" >>"$logs/failed"
}

# start NICE NAME COMMAND...: begins a step in the background, with this priority. `finish` prints its output.
start() {
    local log=$logs/${#started[@]}
    (
        # Jobs in the background would otherwise ignore Ctrl-C.
        trap - INT
        if (($1 > $(nice))); then renice "$1" -p "$BASHPID" >/dev/null; fi
        step "${@:2}"
    ) >"$log" 2>&1 &
    started+=("$!")
}

# Waits for the steps in the background, and prints their output.
wait_started() {
    local at
    for at in "${!started[@]}"; do
        wait "${started[at]}" || echo "A step in the background" >>"$logs/failed"
        cat "$logs/$at"
    done
    started=()
}

# Waits for the steps in the background. Exits if any step has failed.
finish() {
    wait_started
    if [[ -e $logs/failed ]]; then
        sed 's/^/FAILED: /' "$logs/failed" >&2
        exit 1
    fi
}
