#!/usr/bin/env bash
# Installs missing packages for building Logmesh and running the demo, on Debian, Ubuntu and similar systems. Does not
# install Rust, Python, Node.js, Java, Maven or Go. With the argument `tests`, also installs what `make test-all` needs; with `web`, `lint` or `bench`, what `make web`, `make lint-scripts` or `make bench` needs.
# `deb`, `image` and `package-tests` add the tools that build and test the packages; `example-tests`, those that run the examples.
# `kubernetes-lint` and `kubernetes-tests` add those of `make lint-kubernetes` and `make soak-kubernetes`.
# Never removes a package. Programs that conflict with others, such as syslog daemons, belong in tests/harness/installed.rs, which only unpacks them.
set -euo pipefail

missing=()
need() { # need COMMAND PACKAGE
    command -v "$1" >/dev/null || missing+=("$2")
}

# The tests start these servers themselves, so their packages must not start or enable a service.
servers=()
need_server() { # need_server NAME, for a command, package and service of the same name
    command -v "$1" >/dev/null || { missing+=("$1") && servers+=("$1"); }
}

# Debian's versions of these languages are too old, so users install them.
outdated=()
require() { # require NAME VERSION COMMAND..., where the first number that the command prints is its version
    local found
    found=$("${@:3}" 2>/dev/null | grep -oP '(^|[ ov])\K[0-9]+(\.[0-9]+)*' | sed -n 1p) || found=
    [[ $found ]] && printf '%s\n' "$2" "$found" | sort --check=quiet --version-sort || outdated+=("$1 $2 or later (found: ${found:-none})")
}

case ${1:-} in tests | web | lint | format-tests) require Node.js 26 node --version ;; esac
case ${1:-} in tests | lint | bench | kubernetes-* | package-tests | format-tests)
    require "Python" "$(<"$(dirname "$0")/../.python-version")" python3 -c 'import ensurepip, sys; print(sys.version)' ;;
esac
case ${1:-} in spark | format-tests) require Java 25 java --version ;; esac
if [[ ${1:-} == format-tests ]]; then
    require Maven 3.10 mvn --batch-mode --version
    PATH=$PATH:/usr/local/go/bin require Go 1.27 go version
fi
if ((${#outdated[@]})); then
    printf 'Install %s, then run make again.\n' "${outdated[@]}" >&2
    exit 1
fi

need c++ build-essential
need clang clang
need ccache ccache
need curl curl
if [[ ${1:-} == tests ]]; then
    echo "These tests need Chromium, Prometheus and further system packages; missing ones are listed below."
    echo "They download into the target directory: rsyslog, syslog-ng, nginx and OpenSSH with apt, DuckDB, and the packages of npm and PyPI"
    echo "that tests/harness/pins/ and deploy/examples/ranking/requirements.txt list."
    need ip iproute2
    need nft nftables
    need mount mount
    need openssl openssl
    need journalctl systemd
    need logrotate logrotate
    need conmon conmon
    need faketime faketime
    # The tests of the page take a third less time with this build, which Ubuntu lacks.
    if grep -qsx ID=debian /etc/os-release; then need chromium-headless-shell chromium-headless-shell; else need chromium chromium; fi
    need_server prometheus
    need_server prometheus-alertmanager
fi
if [[ ${1:-} == lint ]]; then
    need git git
    need shellcheck shellcheck
fi
if [[ ${1:-} == deb ]]; then
    need dpkg-shlibdeps dpkg-dev
    need xz xz-utils
fi
if [[ ${1:-} == image ]]; then
    need dpkg-shlibdeps dpkg-dev
    docker info &>/dev/null || need podman podman
fi
if [[ ${1:-} == package-tests ]]; then
    need debootstrap debootstrap
    need systemd-nspawn systemd-container
    need ip iproute2
    need iptables iptables
    need pgrep procps
    need podman podman
    need runc runc
    need shellcheck shellcheck
fi
if [[ ${1:-} == example-tests ]]; then
    need busybox busybox-static
    need containerd containerd
    need ip iproute2
    need iptables iptables
    need pgrep procps
    need runc runc
fi
if [[ ${1:-} == kubernetes-tests ]]; then
    need busybox busybox-static
    need_server containerd
    need /usr/lib/cni/ptp containernetworking-plugins
    need ip iproute2
    need iptables iptables
    need openssl openssl
    need pgrep procps
    need podman podman
    need runc runc
fi
# `make soak-formats` runs these programs. Debian also starts the servers as services, so prefer a container.
if [[ ${1:-} == format-tests ]]; then
    need /usr/sbin/nginx nginx
    need /usr/sbin/apache2 apache2-bin
    need /usr/sbin/haproxy haproxy
    need /usr/sbin/mariadbd mariadb-server-core
    need /usr/sbin/sshd openssh-server
    need redis-server redis-server
    compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null || missing+=(postgresql)
    need ruby ruby
    need php php-cli
    [[ -d /usr/share/php/Monolog ]] || missing+=(php-monolog)
fi
# The build generates RocksDB's bindings with libclang (not libclang-cpp).
compgen -G '/usr/lib/llvm-*/lib/libclang.so*' >/dev/null ||
    compgen -G '/usr/lib/*/libclang-[0-9]*.so*' >/dev/null ||
    missing+=(libclang-dev)

if ((${#missing[@]})); then
    if ! command -v apt-get >/dev/null; then
        echo "Missing packages: ${missing[*]}" >&2
        echo "These are Debian's names. Install the equivalents of your system, then run make again." >&2
        exit 1
    fi
    root=()
    if ((EUID != 0)); then
        if ! command -v sudo >/dev/null; then
            echo "Missing packages. Run as root: apt-get install --no-remove ${missing[*]}" >&2
            exit 1
        fi
        root=(sudo)
    fi
    echo "Installing missing packages: ${missing[*]}"
    export DEBIAN_FRONTEND=noninteractive
    "${root[@]}" apt-get update -qq </dev/null
    # Packages start no service while this program exits with 101. A policy of the host stays as it is.
    policy=/usr/sbin/policy-rc.d
    if ((${#servers[@]})) && [[ ! -e $policy ]]; then
        trap '"${root[@]}" rm -f "$policy"' EXIT
        printf '#!/bin/sh\nexit 101\n' | "${root[@]}" install -m 755 /dev/stdin "$policy"
    fi
    "${root[@]}" apt-get install --no-remove -y -qq --no-install-recommends "${missing[@]}" </dev/null
    if ((${#servers[@]})) && command -v systemctl >/dev/null; then
        "${root[@]}" systemctl --quiet disable "${servers[@]}"
        if [[ -d /run/systemd/system ]]; then
            "${root[@]}" systemctl stop "${servers[@]}"
        fi
    fi
fi

if ! command -v cargo >/dev/null; then
    echo "Rust is not installed. Follow https://rustup.rs, then run make again." >&2
    exit 1
fi

if [[ ${1:-} == deb ]] && ! cargo deb --version &>/dev/null; then
    echo "Installing cargo-deb"
    env -u CARGO_TARGET_DIR cargo install --locked --debug cargo-deb@3.8.0
fi
