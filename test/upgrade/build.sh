#!/usr/bin/env bash
# Usage: build.sh COMMIT warden|warden.deb|dump
#
# Makes the test build of a released commit in bin/released/COMMIT, or packs that build. Both use
# the release's own Makefile and scripts. A release never changes, so each file is made once.
#
# "dump" makes the programs with which test/replay records a release, in bin/recorded/COMMIT. They
# are the release build, because the test build cuts its log short, and test/replay/testdata/dump.
set -euo pipefail
cd "$(dirname "$0")/../.."
commit=$1 file=$2
to=$PWD/bin/released/$commit
[ "$file" != dump ] || to=$PWD/bin/recorded/$commit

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
elif [ "$file" = dump ]; then
  cp -r test/replay/testdata/dump "$source/cmd/dump"
  make -C "$source" VERSION="$commit" build
  mkdir -p "$to"
  mv "$source"/bin/{warden,wardenctl,dump} "$to"
else
  package=$(PACKAGE_COMPRESSION=1 "$source/dist/package.sh" deb "$to" "$source")
  mv "$package" "$to/$file"
fi
