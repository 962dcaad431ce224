#!/usr/bin/env bash
# Usage: figures.sh TABLE OUT [REGEXP]
#
# Runs the benchmarks of TABLE and then the comparisons, one after the other, for `make figures`.
# REGEXP selects entries by name. OUT/NAME.txt gets the output of an entry, and ends with a line
# that gives its verdict and duration. OUT/summary has the last line of each such file, also from
# earlier runs. A failed entry does not stop the others, but the script then exits with status 1.
set -uo pipefail
table=$1 out=$2 only=${3:-.}
commit=$(git describe --always --dirty 2>/dev/null || echo unknown)
selected=0 failed=()
mkdir -p "$out" && exec 3<"$table" || exit
# go test catches Ctrl-C, so without this trap the next entry would start.
trap 'exit 130' INT

# benchmark FILE PACKAGE PATTERN BENCHTIME COUNT [VARIABLE=VALUE | -FLAG]...
# FILE is where the caller saves the output. go test reports a skip only with -v.
benchmark() {
  local word variables=() flags=()
  for word in "${@:6}"; do
    if [[ $word == -* ]]; then flags+=("$word"); else variables+=("$word"); fi
  done
  local command=(env "${variables[@]}" "${GO:-go}" test "./$2" -v -vet=off -timeout 2h -run '^$'
    -bench "^Benchmark${3//\//\$/^}\$" -benchtime "$4" -count "$5" "${flags[@]}")
  echo "${command[*]@Q}"
  "${command[@]}" || return
  if grep -qE '^ *--- (SKIP|FAIL)' "$1"; then
    echo 'figures: a benchmark was skipped or failed'
    return 1
  elif ! grep -qE '^Benchmark\S+\s+[0-9]+\s' "$1"; then
    echo 'figures: the output has no result line'
    return 1
  fi
}

# entry NAME COMMAND...
entry() {
  local name=$1 file=$out/$1.txt start=$SECONDS verdict=ok
  [[ $name =~ $only ]] || return 0
  selected=$((selected + 1))
  "${@:2}" >"$file" 2>&1 </dev/null 3<&- || { verdict=FAIL; failed+=("$name"); }
  printf '%-4s %-26s %5d s  %s %s\n' $verdict "$name" $((SECONDS - start)) "$(date +%F)" "$commit" |
    tee -a "$file"
  tail -qn 1 "$out"/*.txt >"$out/summary"
}

while read -r -u 3 -a row; do
  [[ ${row[0]:-#} == '#'* ]] || entry "${row[0]}" benchmark "$out/${row[0]}.txt" "${row[@]:1}"
done
# TABLE already has the benchmarks of the other rows of `make peers`.
entry peers make --no-print-directory peers \
  PEERS="-again 2 -only join,create1k,create10k,failover,secret,write1,write3,restart,memory,docker20,pull ${PEERS:-}"
entry cost make --no-print-directory peers PEERS="-again 2 -only cost -runs 3 -idle 2m -md= -svg= ${PEERS:-}"
for target in scale peers-network; do
  entry $target make --no-print-directory $target
done

if ((selected == 0)); then
  echo "figures: no entry matches '$only'; $table has the names" >&2
  exit 1
elif ((${#failed[@]} > 0)); then
  echo "figures: these entries failed, and $out has their output: ${failed[*]}" >&2
  exit 1
fi
