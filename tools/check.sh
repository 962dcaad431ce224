#!/usr/bin/env bash
# Checks the format, runs vet and staticcheck, and compares generated files with
# their definitions. `make check` builds what this script needs, and runs it in the root of the
# tree.
set -euo pipefail
go=${GO:-go}
tools=$PWD/bin/tools

fail() {
  echo "check: $1"
  exit 1
}

unformatted=$(git ls-files -z '*.go' | xargs -0 gofmt -l)
[ -z "$unformatted" ] || fail "run make format for: $unformatted"
"$tools/comments"

for module in . tools tools/release; do
  $go -C "$module" vet ./...
done
# To vet test/bench/peers, Go must compile SwarmKit, so that module is vetted with its tests. A
# change that breaks its build still shows here.
(cd test/bench/peers && "$tools/typecheck" . linux/amd64 && $go vet ./probe)
# The files of the test build are passed by name, because `vet -tags` would recompile the tree.
tagged=$(git grep -l '^//go:build.* wardentest' '*.go' | xargs dirname | sort -u)
for dir in $tagged; do
  files=$($go -C "$dir" list -tags wardentest -f '{{join .GoFiles " "}}')
  $go -C "$dir" vet $files
done

$go -C tools build -o "$tools/" honnef.co/go/tools/cmd/staticcheck
"$tools/staticcheck" ./...
(
  cd kms
  export CGO_ENABLED=1
  $go vet ./...
  "$tools/staticcheck" ./...
)

fresh=bin/_fresh
rm -rf $fresh
mkdir -p $fresh/api
cp api/*.proto $fresh/api
$go -C tools run ./genproto ../$fresh/api
$go run ./control/internal/gencalls $fresh
for file in $(find $fresh \( -name '*.go' -o -name '*.md' \) -printf '%P\n'); do
  cmp -s "$fresh/$file" "$file" || fail "$file is not what its definition generates: run make generate"
done
cmp -s bin/commands.md docs/reference/commands.md || fail 'docs/reference/commands.md differs from the help: run make generate'
