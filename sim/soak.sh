#!/usr/bin/env bash
# Runs random simulations in chunks, and skips the chunks that have passed before. Each build of the simulator gets other seeds.
# Usage: soak.sh SIMULATOR DIRECTORY CHUNKS SEEDS_PER_CHUNK
set -euo pipefail

simulator=$1 directory=$2 chunks=$3 size=$4
# Seeds from 10000000000000 on have all kinds of faults. The tests and .ci/run use those below 20000000000000.
checksum=$(cksum <"$simulator")
first=$((20000000000000 + ${checksum%% *} * 1000000))
mkdir -p "$directory"

failed=0
for ((from = first; from < first + chunks * size; from += size)); do
    result=$directory/$from-$size
    if [[ -e $result.passed ]]; then
        continue
    elif "$simulator" fuzz --seeds "$size" --from "$from" 2>&1 | tee "$result.log"; then
        mv "$result.log" "$result.passed"
    else
        failed=$((failed + 1))
    fi
done
echo "$((chunks - failed)) of $chunks chunks of $size seeds from $first have passed; the results are in $directory"
((failed == 0))
