#!/usr/bin/env bash
# Lints the workflows and the scripts of the package.
source "$(dirname "$0")/common.sh"
need_tool actionlint actionlint

step "The workflow and the scripts pass their linters"
actionlint
shellcheck deploy/package/{build.sh,postinst,postrm}
