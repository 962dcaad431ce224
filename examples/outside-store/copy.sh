# One round: copy the value. An equal value makes no new version, and a failure changes nothing.
# For a store with a client of its own, call that client in place of curl.
set -eu
if [ -n "$STORE_CA" ]; then
    export CURL_CA_BUNDLE=/dev/shm/ca.pem
    echo "$STORE_CA" >$CURL_CA_BUNDLE
fi
cd /run/identity/current
status=$(curl --silent --show-error --proto =https --max-time 30 --cert svid.pem --key key.pem \
    --output /run/next/value --write-out '%{http_code}' "$STORE_URL")

# curl's --fail accepts a redirect, whose page would then become the value.
if [ "$status" != 200 ]; then
    echo "the store has answered with the status $status" >&2
    exit 1
fi
