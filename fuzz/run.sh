#!/usr/bin/env bash
# Usage: run.sh PATTERN TIME
#
# Fuzzes each target whose name matches PATTERN for TIME, one after the other. A target starts from
# its seeds, its inputs in fuzz/testdata, and the inputs that earlier runs left in Go's build cache.
set -euo pipefail
cd "$(dirname "$0")/.."
go=${GO:-go}

for package in ./fuzz ./cmd/wardenctl/internal/clusterfile ./internal/keys/tpm; do
  listed=$($go test $package -list '^Fuzz')
  for target in $(grep '^Fuzz' <<<"$listed" | grep -e "$1"); do
    echo "== $target"
    $go test $package -run '^$' -fuzz "^$target\$" -fuzztime "$2" -fuzzminimizetime 20x
  done
done
