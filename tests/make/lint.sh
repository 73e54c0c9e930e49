#!/usr/bin/env bash
# Checks that .ci/lint/run.sh rejects a faulty new file in each language, and accepts exempt files and untyped tests.
set -euo pipefail

lint=$(realpath "$(dirname "$0")/../../.ci/lint/run.sh")
if [[ -n ${CARGO_TARGET_DIR:-} ]]; then CARGO_TARGET_DIR=$(realpath -m "$CARGO_TARGET_DIR"); fi
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
git init --quiet

write() {
    mkdir -p "$(dirname "$1")"
    printf '%b\n' "$2" >"$1"
}

write tests/untyped.py 'def double(number):\n    return 2 * number'
write tests/untyped.mjs 'export const double = number => 2 * number;'
write tests/e2e/ingest/senders/send.py 'import os'
write tests/e2e/interface/page/browser.mjs 'export const half = number => number / 2;\nconst unused = 1;'
write deploy/typed.ts 'import { half } from "../tests/e2e/interface/page/browser.mjs";\nexport const one: number = half(2);'
bash "$lint"

write tests/unused.py 'import os'
write tests/unused.ts 'const unused = 1;'
write deploy/untyped.py 'def double(number):\n    return 2 * number'
write deploy/untyped.mjs 'export const double = number => 2 * number;'
write deploy/unchecked '#!/bin/sh\ncd nowhere\nls'
output=$(bash "$lint" 2>&1) && echo "The faulty files passed." >&2 && exit 1
for expected in tests/unused.{py,ts} deploy/untyped.{py,mjs} deploy/unchecked \
    "Failed: shellcheck ruff mypy eslint typescript"; do
    [[ $output == *"$expected"* ]] || { echo "\"$expected\" is missing in: $output" >&2 && exit 1; }
done
echo "The linters reject faulty files."
