#!/usr/bin/env bash
# Usage: build.sh COMMIT warden|warden.deb
#
# Makes the test build of a released commit in bin/released/COMMIT, or packs that build. Both use
# the release's own Makefile and scripts. A release never changes, so each file is made once.
set -euo pipefail
cd "$(dirname "$0")/../.."
commit=$1 file=$2
to=$PWD/bin/released/$commit

# Two packages of tests may ask at the same time.
mkdir -p bin/released
exec 9>"bin/released/.$commit.lock"
flock 9
[ ! -e "$to/$file" ] || exit 0

source=$(mktemp -d)
trap 'rm -rf "$source"' EXIT
git archive "$commit" | tar -x -C "$source"

if [ "$file" = warden ]; then
  rm -rf "$to" "$to.new"
  make -C "$source" TEST_BIN="$to.new" TEST_VERSION="$commit" bin/test/warden
  mv "$to.new" "$to"
else
  package=$(PACKAGE_COMPRESSION=1 "$source/dist/debian/package.sh" "$to" "$source")
  mv "$package" "$to/$file"
fi
