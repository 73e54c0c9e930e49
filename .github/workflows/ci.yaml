# Runs .ci/run for each change. release.yaml calls this workflow, too.
name: ci

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 70
    # The tests install Debian's packages. They also create network namespaces and mount small disks, which needs
    # privileges. `--init` reaps the processes that they kill.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - name: Run all checks
        run: bash .ci/run
