#!/usr/bin/env bash
# Installs the requirements of an example in a virtual environment, unless it has them, and prints the path of its Python.
# Argument: the name of the example's directory.
set -euo pipefail

here=$(dirname "$(realpath "$0")")
requirements=$here/${1:?name an example, such as ranking}/requirements.txt
# The packages also contain the examples, in a directory that users cannot write.
if [[ -f $here/../../Cargo.toml ]]; then
    environment=$(realpath -m "${CARGO_TARGET_DIR:-$here/../../target}/tmp/$1-python")
else
    environment=${XDG_CACHE_HOME:-$HOME/.cache}/logmesh/$1-python
fi

if ! cmp -s "$requirements" "$environment/installed"; then
    if ! python3 -c 'import ensurepip, sys; sys.exit(sys.version_info < (3, 14))' 2>/dev/null; then
        echo "This example needs Python 3.14 or later with venv." >&2
        exit 1
    fi
    echo "Installing Python packages in $environment" >&2
    python3 -m venv --clear "$environment" >&2
    "$environment/bin/pip" install --quiet --no-compile --disable-pip-version-check --requirement "$requirements" >&2
    cp "$requirements" "$environment/installed"
fi
echo "$environment/bin/python"
