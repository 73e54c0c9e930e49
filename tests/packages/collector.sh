#!/usr/bin/env bash
# Runs deploy/examples/opentelemetry-collector.yaml. The first run builds the Collector, which takes minutes.
source "$(dirname "$0")/examples.sh"
manifest=$PWD/tests/packages/collector.yaml
build=$cache/collector-$(sha256sum "$manifest" | cut -c -8)
if [[ ! -x $build/otelcol ]]; then
    step "Build the Collector"
    need_tool go go
    mkdir -p "$build"
    go -C "$build" run go.opentelemetry.io/collector/cmd/builder@v0.165.0 --config "$manifest"
fi

step "The Collector retries until the node starts"
isolate
# The Collector starts at the end of an existing file, and ignores an empty one.
inside sh -c 'echo old >/var/log/shop.log'
inside "$build/otelcol" --config deploy/examples/opentelemetry-collector.yaml &>"$work/collector.log" &
eventually grep 'Started watching file' "$work/collector.log"
inside sh -c "seq $lines >>/var/log/shop.log"
eventually grep 'Will retry' "$work/collector.log"
start_node
check '{service_name="varlogs"} | log_file_name="shop.log"'

step "The example uses no deprecated names"
if grep -i deprecated "$work/collector.log"; then exit 1; fi
passed=yes
