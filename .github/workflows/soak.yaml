# Runs each night what ci.yaml leaves out, because it takes long or can fail by chance.
name: soak

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  soak:
    strategy:
      fail-fast: false
      matrix:
        target: [soak-upgrade, soak-random, soak-planted, lint]
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # ci.yaml explains the options.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # The earlier releases are built from their commits.
          fetch-depth: 0
      - uses: ./.github/actions/prepare
      - run: bash .ci/run ${{ matrix.target }}
