# One round: get a certificate with a new key, unless the present certificate is still good. After
# an eviction, also revoke all earlier certificates that have not expired.
set -eu
cd /dev/shm # The keys stay in memory. Each account has a folder here.
server=${ACME_SERVER#https://}
account=accounts/$(echo "${server%%/*}" | tr : _)/$EMAIL
key=$account/keys/$EMAIL.key
mkdir -p "old/$account/keys" "new/$account/keys" old/certificates
if [ -n "$ACME_CA" ]; then
    export LEGO_CA_CERTIFICATES=$PWD/ca.pem
    echo "$ACME_CA" >"$LEGO_CA_CERTIFICATES"
fi

# acme FOLDER COMMAND... runs lego with the account in the folder.
acme() {
    lego --server "$ACME_SERVER" --email "$EMAIL" --accept-tos --domains "$DOMAIN" --http --http.port :8080 --path "$@"
}

# revoke FOLDER REASON revokes the certificates in the file "earlier", and leaves the failed ones
# there.
revoke() {
    while read -r _ end leaf; do
        echo "$leaf" | base64 -d >"$1/certificates/$DOMAIN.crt"
        if ! acme "$1" revoke --keep --reason "$2" >answer 2>&1 && ! grep -q alreadyRevoked answer; then
            cat answer >&2
            echo "earlier $end $leaf"
        fi
    done <earlier >failed
    mv failed earlier
}

# A revocation needs the certificate. The secret "tls" therefore ends with a line for each earlier
# one: "earlier EXPIRY BASE64". These lines have no keys, and readers of PEM ignore them.
: >earlier
if grep -qs 'BEGIN CERTIFICATE' /run/secrets/tls; then
    sed -n '/BEGIN CERTIFICATE/,$p; /END CERTIFICATE/q' /run/secrets/tls >old/certificates/present.crt
    present=$(lego --path old list)
    name=$(echo "$present" | sed -n 's/^ *Certificate Name: //p')
    expiry=$(echo "$present" | sed -n 's/^ *Expiry Date: \(.*\) +0000 UTC$/\1/p')
    end=$(date -u -d "$expiry" +%s) now=$(date +%s)

    # Only a scheduled round may keep the present certificate. A round after a request, an eviction
    # or a restore always gets a new one.
    if [ "$WARDEN_ROUND" = schedule ] && [ "$name" = "$DOMAIN" ] && [ "$end" -gt $((now + RENEW_DAYS * 86400)) ]; then
        echo "the certificate is good until $expiry UTC"
        exit 0
    fi
    {
        grep '^earlier ' /run/secrets/tls | tail -n 99 # A secret's size is limited.
        echo "earlier $end $(base64 <old/certificates/present.crt | tr -d '\n')"
    } | while read -r _ end leaf; do
        if [ "$end" -gt "$now" ]; then echo "earlier $end $leaf"; fi
    done >earlier
fi

# An evicted node may know the account's key, so lego then registers a new account.
if [ -f /run/secrets/account ] && [ "$WARDEN_ROUND" = eviction ]; then
    cp /run/secrets/account "old/$key"
    echo '{}' >"old/$account/account.json" # This makes lego look the account up by its key.
elif [ -f /run/secrets/account ]; then
    cp /run/secrets/account "new/$key"
fi

# A CA remembers for weeks that an account has passed a challenge. The flag makes it forget, so that
# a stolen account key gets no certificate.
acme new run --always-deactivate-authorizations true

# A failed revocation must not fail the round, or a thief who closes the account could keep the
# stolen key in use.
if [ "$WARDEN_ROUND" = eviction ]; then
    revoke old 1 # keyCompromise
    # Any account that has passed the challenge may revoke too (RFC 8555, section 7.6).
    if [ -s earlier ] && acme spare run; then revoke spare 0; fi
    if [ -s earlier ]; then
        echo "NOT REVOKED: ask the CA to revoke these certificates"
        while read -r _ _ leaf; do echo "$leaf" | base64 -d; done <earlier
    else
        echo "the earlier certificates are revoked"
    fi
fi

cat "new/certificates/$DOMAIN.crt" "new/certificates/$DOMAIN.key" earlier >/run/next/tls
cp "new/$key" /run/next/account # An equal value makes no new version.
