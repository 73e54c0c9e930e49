#!/usr/bin/env bash
# Packs a binary for `make deb`, `make dist` and `make image`. The binary must run on this machine.
# Usage: build.sh deb|dist|image BINARY DIRECTORY
set -euo pipefail
umask 022

kind=$1 binary=$(realpath -e "$2") out=$(realpath -m "$3")
cd "$(dirname "$0")/../.."
version=$("$binary" --version | cut -d ' ' -f 2)
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT
mkdir -p "$out"

# Prefers Debian's libraries to those of a newer compiler, and fails if the binary needs more than they have.
use_debians_libraries() {
    local report
    LD_LIBRARY_PATH=/lib/$(dpkg-architecture --query DEB_HOST_MULTIARCH)
    export LD_LIBRARY_PATH
    install -D /dev/null "$stage/debian/control"
    if ! report=$(cd "$stage" && LC_ALL=C dpkg-shlibdeps -O "$binary" 2>&1) || [[ $report == *"found in none"* ]]; then
        printf '%s\n' "$report" "The binary needs libraries that Debian's packages lack. Build it with CXX=/usr/bin/c++." >&2
        exit 1
    fi
}

build_deb() {
    use_debians_libraries
    # cargo-deb looks for the paths that begin with target/release in the target directory.
    install_all "$stage/release"
    gzip -9n "$stage"/release/share/man/man1/*
    mv "$stage"/release/share/zsh/{site-functions,vendor-completions}
    CARGO_TARGET_DIR=$stage cargo deb --package logmesh --no-build --no-strip --compress-system --output "$out/"
}

build_dist() {
    local name
    name=logmesh-$version-$(uname -m)-linux
    install_all "$stage/$name"
    install -D -m 644 -t "$stage/$name/lib/systemd/system" deploy/package/logmesh.service
    sed -i 's|/usr/|/usr/local/|' "$stage/$name/lib/systemd/system/logmesh.service"
    tar --create --gzip --sort=name --owner=0 --group=0 --file "$out/$name.tar.gz" --directory "$stage" "$name"
    echo "$out/$name.tar.gz"
}

build_image() {
    local root=$stage/root image=${IMAGE:-localhost/logmesh:$version} engine=${ENGINE:-podman} library
    if [[ -z ${ENGINE:-} ]] && docker info &>/dev/null; then engine=docker; fi
    use_debians_libraries
    install_binary "$root/usr"
    for library in $(ldd "$binary" | grep -o '/[^ ]*'); do
        install -D "$library" "$root$library"
    done
    describe_packages "$root" libc6 libgcc-s1 libstdc++6 ca-certificates
    mkdir -p "$root/etc/ssl/certs" "$stage/state/logmesh"
    # The bundle in /etc/ssl could contain private authorities of the build machine.
    cat /usr/share/ca-certificates/mozilla/*.crt >"$root/etc/ssl/certs/ca-certificates.crt"
    cp /etc/os-release "$root/etc"
    echo 'logmesh:x:65532:65532::/var/lib/logmesh:/sbin/nologin' >"$root/etc/passwd"
    echo 'logmesh:x:65532:' >"$root/etc/group"
    "$engine" build --file deploy/package/Containerfile --tag "$image" "$stage"
    echo "$image"
}

# Installs the binary, manual pages, completions and documents below the prefix $1.
install_all() {
    local share=$1/share
    install_binary "$1"
    mkdir -p "$share"/{bash-completion/completions,zsh/site-functions,fish/vendor_completions.d}
    "$binary" completions bash >"$share/bash-completion/completions/logmesh"
    "$binary" completions zsh >"$share/zsh/site-functions/_logmesh"
    "$binary" completions fish >"$share/fish/vendor_completions.d/logmesh.fish"
    "$binary" manual "$share/man/man1"
    install -D -m 644 -t "$share/logmesh" deploy/package/logmesh.toml
    install -m 644 -t "$share/doc/logmesh" README.md CHANGELOG.md
    install -D -m 644 -t "$share/doc/logmesh/deploy" deploy/logmesh.toml
    find deploy/manual deploy/examples -xtype f -not -name '*.pyc' -exec install -D -m 644 {} "$share/doc/logmesh/{}" \;
    install -D -m 644 -t "$share/doc/logmesh/deploy/pictures" deploy/pictures/*
}

# Installs the binary and the licences that must accompany it below the prefix $1.
install_binary() {
    install -D --strip "$binary" "$1/bin/logmesh"
    install -D -m 644 -t "$1/share/doc/logmesh" LICENSE
    licences | gzip -9n >"$1/share/doc/logmesh/third-party.txt.gz"
}

# Prints the licences of all libraries in the binary.
licences() {
    local name release licence
    cat node/web/built/licences.txt
    cargo tree --locked --package logmesh --edges normal,no-proc-macro --prefix none --format '{p} {l}' |
        grep -v -e '^logmesh' -e '(\*)$' | sort -u | while read -r name release licence; do
        printf '\n\n%s %s (%s)\n\n' "$name" "$release" "$licence"
        find "${CARGO_HOME:-$HOME/.cargo}"/registry/src/*/"$name-${release#v}" -maxdepth 3 -type f \
            \( -iname 'licen[sc]e*' -o -iname 'copying*' -o -iname 'notice*' \) -exec cat {} +
    done
}

# Records the versions and licences of Debian packages below $1, where vulnerability scanners look for them.
describe_packages() {
    local package
    mkdir -p "$1/var/lib/dpkg/status.d"
    for package in "${@:2}"; do
        dpkg-query --status "$package:$(dpkg --print-architecture)" 2>/dev/null >"$1/var/lib/dpkg/status.d/$package" ||
            dpkg-query --status "$package" >"$1/var/lib/dpkg/status.d/$package"
        install -D -m 644 "/usr/share/doc/$package/copyright" "$1/usr/share/doc/$package/copyright"
    done
}

"build_$kind"
