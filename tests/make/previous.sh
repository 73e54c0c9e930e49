#!/usr/bin/env bash
# Usage: previous.sh COMMIT
# Builds an old release for the tests, and prints the path of its binary. Later calls only print the path.
#
# The release keeps its sources and the versions of its dependencies. It gets today's profile, today's RocksDB library
# and today's target directory, so that little but its own crates is compiled, and these without optimisation.
set -euo pipefail

release=${1:?name the commit of a release, such as e9e14750}

cd "$(dirname "$0")/../.."
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
binary=$target/previous/$release/logmesh
if [[ ! -x $binary ]]; then
    if ! git cat-file -e "$release^{commit}" 2>/dev/null; then
        echo "This clone does not contain the release $release. Run: git fetch --unshallow" >&2
        exit 1
    fi
    source=$target/previous/$release/source
    rm -rf "$source"
    mkdir -p "$source"
    git archive "$release" | tar -x -C "$source"
    # The changed version and binary name keep cargo from mixing the releases.
    sed -i "/^\[workspace.package\]/,/^\$/ s/^version = \"\(.*\)\"/version = \"\1-previous-$release\"/" "$source/Cargo.toml"
    sed -i '/^\[\[bin\]\]/,/^$/ s/^name = .*/name = "logmesh-previous"/' "$source/node/Cargo.toml"
    sed -i '/^\[profile\./,$d' "$source/Cargo.toml"
    sed -n '/^\[profile\./,$p' Cargo.toml | grep -v '^logmesh' >>"$source/Cargo.toml"
    # Cargo runs in this checkout, whose .cargo/config.toml leaves RocksDB to this build script.
    if [[ -d $source/node/store && ! -e $source/node/store/build.rs ]]; then
        cp node/storage/store/build.rs "$source/node/store"
        printf '[%s]\nversion = "*"\ndefault-features = false\n' build-dependencies.cc \
            dependencies.{librocksdb,lz4,zstd}-sys >>"$source/node/store/Cargo.toml"
    fi
    # With a test, the dependencies have the same features as in today's tests.
    CARGO_INCREMENTAL=0 cargo build --manifest-path "$source/Cargo.toml" --target-dir "$target" \
        --workspace --bin logmesh-previous --test tidy >&2
    cp "$target/debug/logmesh-previous" "$binary.new"
    mv "$binary.new" "$binary"
    rm -rf "$source"
fi
echo "$binary"
