#!/usr/bin/env bash
# Usage: corpus.sh KEEP
#
# Replaces each target's inputs in fuzz/testdata with KEEP of those that fuzzing has found on this
# machine. They are spread evenly from the smallest to the largest below 8 KiB. Every test run tries
# them as seeds.
set -euo pipefail
shopt -s nullglob
cd "$(dirname "$0")/.."
keep=$1

for found in "$(${GO:-go} env GOCACHE)"/fuzz/warden/fuzz/*/; do
  mapfile -t by_size < <(find "$found" -type f -size -8k -printf '%s %p\n' | sort -n | cut -d' ' -f2-)
  to=fuzz/testdata/fuzz/$(basename "$found")
  rm -rf "$to"
  mkdir -p "$to"
  count=${#by_size[@]}
  kept=$((count < keep ? count : keep))
  for ((i = 0; i < kept; i++)); do
    index=$((kept == 1 ? 0 : i * (count - 1) / (kept - 1)))
    cp "${by_size[index]}" "$to"
  done
done
du -sh fuzz/testdata
