#!/usr/bin/env bash
# Makes an image of the programs in the folder BIN for this machine's Docker Engine and names it
# NAME: image.sh BIN NAME.
set -euo pipefail
D=$(mktemp -d); trap 'rm -rf "$D"' EXIT
chmod 755 "$D"
# With `docker run --user`, any user must be able to create the socket in /run/warden.
install -d "$D/usr/bin" "$D/run" && install -d -m 1777 "$D/tmp" "$D/run/warden" && install -d -m 700 "$D/var/lib/warden"
install -m 755 "$1/warden" "$1/wardenctl" "$D/usr/bin/"
docker build --quiet --tag "$2" --file "$(dirname "$0")/Dockerfile" "$D"
