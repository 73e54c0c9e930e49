name: prepare
description: Prepares the container for .ci/run, and restores the dependencies that an earlier run has compiled.

runs:
  using: composite
  steps:
    - shell: bash
      run: |
        git config --global --add safe.directory "$PWD"
        rustup component add clippy rustfmt
        echo "COMPILER=$(rustc --version | cut -d ' ' -f 2)" >>"$GITHUB_ENV"
    # Installs Python and Node.js, because Debian's are too old. `make lint-kubernetes` also installs Helm with it.
    - uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
    - shell: bash
      run: |
        micromamba create --yes --quiet --prefix /opt/languages --channel conda-forge "python=$(<.python-version)" nodejs=26
        echo /opt/languages/bin >>"$GITHUB_PATH"
    # The first run that succeeds with a key saves the cache. Old versions of dependencies go with each new compiler.
    - uses: actions/cache@v5
      with:
        path: |
          /usr/local/cargo/registry
          /var/tmp/logmesh-target
        key: debug-${{ env.COMPILER }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', 'node/storage/store/build.rs') }}
        restore-keys: debug-${{ env.COMPILER }}-
