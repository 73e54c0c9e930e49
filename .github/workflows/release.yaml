# A tag such as v0.4.0 builds the Debian package, the archive and the image for x86-64 and arm64. It pushes the image and
# drafts a release, if the checks of ci.yaml pass. A manual run only checks and builds.
name: release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  checks:
    uses: ./.github/workflows/ci.yaml

  build:
    strategy:
      matrix:
        include:
          - { architecture: amd64, runner: ubuntu-24.04, page_bits: 12 }
          # Some arm64 kernels have pages of 64 KiB. jemalloc aborts if it was built for smaller ones.
          - { architecture: arm64, runner: ubuntu-24.04-arm, page_bits: 16 }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    env:
      ARCHITECTURE: ${{ matrix.architecture }}
      JEMALLOC_SYS_WITH_LG_PAGE: ${{ matrix.page_bits }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that the tag is the version
        if: github.ref_type == 'tag'
        run: grep --fixed-strings --line-regexp "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      # A tag can use only its own cache and that of main, which a manual run fills.
      - uses: actions/cache@v5
        with:
          path: |
            target/release
            target/rocksdb
          key: release-${{ matrix.architecture }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', 'node/storage/store/build.rs') }}
          restore-keys: release-${{ matrix.architecture }}-
      # The binary needs the C library of its build system or a newer one, so it is built on Debian 12.
      - name: Build the package and the archive
        run: docker run --rm --env JEMALLOC_SYS_WITH_LG_PAGE --volume "$PWD:/src" --workdir /src rust:1.100-bookworm make deb dist OUT=dist
      - name: Install the package and find a line of the journal
        timeout-minutes: 5
        run: |
          sudo apt-get install --no-remove --yes ./dist/*.deb
          logger release-check
          until logmesh query '{job="systemd-journal"} |= "release-check"' | grep release-check; do sleep 1; done
      - name: Build and run the image
        run: |
          sudo chown -R "$USER" dist target
          make image BINARY=/usr/bin/logmesh IMAGE="logmesh:$ARCHITECTURE"
          docker run --rm "logmesh:$ARCHITECTURE" --version | grep "(${GITHUB_SHA::7}"
          docker save "logmesh:$ARCHITECTURE" | gzip >"dist/logmesh-image-$ARCHITECTURE.tar.gz"
      - uses: actions/upload-artifact@v6
        with:
          name: ${{ matrix.architecture }}
          path: dist/*
          if-no-files-found: error

  publish:
    if: github.event_name == 'push'
    needs: [checks, build]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - uses: actions/download-artifact@v7
        with:
          merge-multiple: true
      - name: Push the image
        run: |
          image=ghcr.io/${GH_REPO,,}:${GITHUB_REF_NAME#v}
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          for architecture in amd64 arm64; do
            docker load --input "logmesh-image-$architecture.tar.gz"
            docker tag "logmesh:$architecture" "$image-$architecture"
            docker push "$image-$architecture"
          done
          docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
      - name: Draft the release
        run: |
          sha256sum logmesh* >SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "Read CHANGELOG.md before you upgrade." logmesh* SHA256SUMS
