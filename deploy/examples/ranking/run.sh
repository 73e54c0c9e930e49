#!/usr/bin/env bash
# Installs the Python packages of the example and runs it. --help lists the options, and deploy/manual/guides/models.md explains it.
set -euo pipefail

here=$(dirname "$(realpath "$0")")
python=$(bash "$here/../python-environment.sh" ranking)
# The models are small, so more threads would only wait for each other.
OMP_NUM_THREADS=1 exec "$python" -B -u "$here/story.py" "$@"
