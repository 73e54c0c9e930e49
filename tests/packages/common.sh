# Shared by the tests of the packages, which `make soak-packages` runs as root. Their argument is the binary to pack.
set -euo pipefail

binary=$(realpath -e "$1")
cd "$(dirname "$0")/../.."
# Downloads stay here for later runs.
cache=$(realpath -m "${CARGO_TARGET_DIR:-target}/tmp/packages")
mkdir -p "$cache"
work=$(mktemp -d /var/tmp/logmesh-packages.XXXXXX)

# A test replaces this function to stop its processes.
clean_up() { :; }
trap 'set +e; clean_up; rm -rf --one-file-system "$work"' EXIT
set -E
trap 'echo "FAILED in line $LINENO: $BASH_COMMAND" >&2' ERR

step() { printf '\n== %s\n' "$1"; }
pack() { make --silent "$@" BINARY="$binary" OUT="$work"; }
fails() { ! "$@" &>/dev/null; }

# prints PATTERN COMMAND...: succeeds if the command succeeds and prints a matching line.
prints() {
    local output
    output=$("${@:2}") && grep -q -- "$1" <<<"$output"
}

# Repeats a command until it succeeds, for at most 90 seconds.
eventually() {
    local deadline=$((SECONDS + 90))
    while ((SECONDS < deadline)); do
        "$@" &>/dev/null && return
        sleep 0.2
    done
    echo "Timed out: $*" >&2
    "$@"
}

# need_tool COMMAND PACKAGE: installs a missing program from conda-forge, because Debian 12 has no recent version.
need_tool() {
    PATH=$PATH:$cache/$2/bin
    command -v "$1" >/dev/null && return
    command -v micromamba >/dev/null || { echo "Install $1, or micromamba, which then installs it." >&2 && exit 1; }
    micromamba create --quiet --yes --prefix "$cache/$2" --channel conda-forge "$2"
}
