# One round: get a certificate with a new key, unless the present certificate is still good.
set -eu
export LEGO_PATH=/dev/shm/lego # The keys stay in memory.
server=${ACME_SERVER#https://}
keys=$LEGO_PATH/accounts/$(echo "${server%%/*}" | tr : _)/$EMAIL/keys
mkdir -p "$keys" $LEGO_PATH/certificates

# Only a scheduled round may keep the present certificate. A round after a request, an eviction or a
# restore always gets a new one.
if [ "$WARDEN_ROUND" = schedule ] && [ -f /run/secrets/tls ]; then
    cp /run/secrets/tls $LEGO_PATH/certificates/present.crt
    present=$(lego list)
    name=$(echo "$present" | sed -n 's/^ *Certificate Name: //p')
    expiry=$(echo "$present" | sed -n 's/^ *Expiry Date: \(.*\) +0000 UTC$/\1/p')
    if [ "$name" = "$DOMAIN" ] && [ "$(date -u -d "$expiry" +%s)" -gt $(($(date +%s) + RENEW_DAYS * 86400)) ]; then
        echo "the certificate is good until $expiry UTC"
        exit 0
    fi
fi

# An evicted node may know the account's key, so lego then registers a new account. The old
# certificate stays valid until you revoke it at the CA.
if [ "$WARDEN_ROUND" != eviction ] && [ -f /run/secrets/account ]; then
    cp /run/secrets/account "$keys/$EMAIL.key"
fi
if [ -n "$ACME_CA" ]; then
    export LEGO_CA_CERTIFICATES=$LEGO_PATH/ca.pem
    echo "$ACME_CA" >$LEGO_CA_CERTIFICATES
fi
lego --server "$ACME_SERVER" --email "$EMAIL" --accept-tos --domains "$DOMAIN" --http --http.port :8080 run

cat "$LEGO_PATH/certificates/$DOMAIN.crt" "$LEGO_PATH/certificates/$DOMAIN.key" >/run/next/tls
cp "$keys/$EMAIL.key" /run/next/account # An equal value makes no new version.
