# One round: get a certificate with a new key, unless the present certificate is still good. After
# an eviction, also revoke all earlier certificates that have not expired.
set -eu
cd /dev/shm # The keys stay in memory. Each account has a folder here.
server=${ACME_SERVER#https://}
account=accounts/$(echo "${server%%/*}" | tr : _)/$EMAIL
mkdir -p old/certificates
PATH=$PATH:/ # lego's image has the program at /lego.
export LEGO_LOG_FORMAT=text
if [ -n "$ACME_CA" ]; then
    export LEGO_CA_CERTIFICATES=$PWD/ca.pem
    echo "$ACME_CA" >"$LEGO_CA_CERTIFICATES"
fi

# report TEXT prints a problem. Warden shows it in `wardenctl status`.
report() { echo "$1" | tee -a "${WARDEN_PROBLEM:-/dev/null}"; }

# For a capital such as "Ü", lego would order a certificate for another name. The shell cannot tell
# the case of every letter, so the domain may have only ASCII and these letters.
letters='ß|à|á|â|ã|ä|å|æ|ç|è|é|ê|ë|ì|í|î|ï|ð|ñ|ò|ó|ô|õ|ö|ø|ù|ú|û|ü|ý|þ|ÿ'
DOMAIN=$(echo "$DOMAIN" | tr A-Z a-z)
others=$(echo "$DOMAIN" | sed -E "s/$letters//g" | tr -d ' -~')
if [ -n "$others" ]; then
    report "the domain has \"$others\": write Western European letters in lower case, or give DOMAIN in its form with \"xn--\""
    exit 1
fi

# The functions lego_* take the folder of an account, and a flag. The certificate is named "site".
acme() { lego "$@" --server "$ACME_SERVER" --email "$EMAIL" --cert.name site; }
lego_order() { acme run --accept-tos --domains "$DOMAIN" --http --http.address :8080 --path "$@"; }
lego_revoke() { acme certificates revoke --keep --path "$@"; }
lego_list() { touch "$1/certificates/site.json" && lego certificates list --path "$1"; }
key=$account/$EMAIL.key

# lego 4, which Debian has, takes other arguments.
if lego --help | grep -q -e --http.port; then
    acme() { lego --server "$ACME_SERVER" --email "$EMAIL" --filename site "$@"; }
    lego_order() { acme --accept-tos --domains "$DOMAIN" --http --http.port :8080 --path "$1" run ${2-}; }
    lego_revoke() { acme --domains site --path "$1" revoke --keep "$2"; }
    lego_list() { lego --path "$1" list; }
    key=$account/keys/$EMAIL.key
fi

# reason prints why lego's last command has failed: the CA's error, or else lego's last words.
reason() {
    { grep -o 'urn:ietf:params:acme:error:.*' answer || grep . answer; } | tail -n 1 | sed 's/urn:ietf:params:acme:error://' | cut -c -200
}

# revoke FOLDER REASON revokes the certificates in the file "earlier", and leaves the failed ones
# there. $refusal says why the last of them has failed.
revoke() {
    while read -r _ end leaf; do
        echo "$leaf" | base64 -d >"$1/certificates/site.crt"
        if ! lego_revoke "$1" --reason="$2" >answer 2>&1 && ! grep -q alreadyRevoked answer; then
            cat answer >&2
            refusal=$(reason)
            echo "earlier $end $leaf"
        fi
    done <earlier >failed
    mv failed earlier
}

# The secret "tls" has this line, because a certificate may spell the domain in another way.
ordered="ordered $DOMAIN $ACME_SERVER"

# A revocation needs the certificate. The secret "tls" therefore ends with a line for each earlier
# one: "earlier EXPIRY BASE64". These lines have no keys, and readers of PEM ignore them.
: >earlier
now=$(date +%s)

# The line "incomplete TIME" says that this list may lack a certificate that is valid until then.
# That is so after a restore, after somebody has stored a value by hand, and if the list is full.
incomplete=0
if [ -f /run/secrets/tls ]; then
    incomplete=$(sed -n 's/^incomplete //p' /run/secrets/tls | tail -n 1)
    if [ "$WARDEN_ROUND" = restore ] || ! grep -q '^ordered ' /run/secrets/tls || [ "$(grep -c '^earlier ' /run/secrets/tls)" -gt 99 ]; then
        incomplete=$((now + 90 * 86400))
    fi
fi
if [ "${incomplete:-0}" -le "$now" ]; then incomplete=; fi

if grep -qs 'BEGIN CERTIFICATE' /run/secrets/tls; then
    sed -n '/BEGIN CERTIFICATE/,$p; /END CERTIFICATE/q' /run/secrets/tls >old/certificates/site.crt
    expiry=$(lego_list old | sed -n 's/.* Expir[a-z]* Date: \(.*\) +0000 UTC$/\1/p')
    : "${expiry:?lego has not listed the present certificate}"
    end=$(date -u -d "$expiry" +%s)

    # Only a scheduled round may keep the present certificate. A round after a request, an eviction
    # or a restore always gets a new one.
    if [ "$WARDEN_ROUND" = schedule ] && grep -qxF "$ordered" /run/secrets/tls && [ "$end" -gt $((now + RENEW_DAYS * 86400)) ]; then
        echo "the certificate is good until $expiry UTC"
        exit 0
    fi
    {
        grep '^earlier ' /run/secrets/tls | tail -n 99 # A secret's size is limited.
        echo "earlier $end $(base64 <old/certificates/site.crt | tr -d '\n')"
    } | while read -r _ end leaf; do
        if [ "$end" -gt "$now" ]; then echo "earlier $end $leaf"; fi
    done >earlier
fi

# An evicted node may know the account's key, so lego then registers a new account.
if [ -f /run/secrets/account ]; then
    if [ "$WARDEN_ROUND" = eviction ]; then folder=old; else folder=new; fi
    mkdir -p "$folder/${key%/*}"
    cp /run/secrets/account "$folder/$key"
    # This makes lego look the account up by its key.
    printf '{"email": "%s"}' "$EMAIL" >"$folder/$account/account.json"
fi

# For up to 2 seconds, nginx still passes challenges to the task of the previous round.
sleep 2

# A CA remembers for weeks that an account has passed a challenge. The flag makes it forget, so that
# a stolen account key gets no certificate.
order() { lego_order new --always-deactivate-authorizations=true 2>&1 | tee answer; }
order
if grep -q accountDoesNotExist answer; then # The key is from another CA.
    rm -r new
    order
fi
# A node needs up to 15 seconds to leave a lost manager, and cannot pass a challenge on to this task
# until then. A stolen key must not stay in use for the job's whole retry delay.
if [ "$WARDEN_ROUND" = eviction ] && [ ! -s new/certificates/site.key ] && ! grep -q rateLimited answer; then
    echo "the order has failed; trying once more in 20 seconds"
    sleep 20
    order
fi
if [ ! -s new/certificates/site.key ]; then
    # The site still needs the present certificate, which is the last line of "earlier". The round
    # fails, and Warden repeats it with the same cause.
    if [ "$WARDEN_ROUND" = eviction ]; then
        report "NOT REVOKED: the present certificate stays in use, because the order of a new one has failed: $(reason)"
        sed -i '$d' earlier
        revoke old 1
    else
        report "the order has failed: $(reason)"
    fi
    exit 1
fi

# A failed revocation must not fail the round, or a thief who closes the account could keep the
# stolen key in use.
if [ "$WARDEN_ROUND" = eviction ]; then
    revoke old 1 # keyCompromise
    # Any account that has passed the challenge may revoke too (RFC 8555, section 7.6).
    if [ -s earlier ]; then
        if lego_order spare >answer 2>&1; then
            revoke spare 0
        else
            cat answer >&2
            refusal="$refusal; the order for a second attempt has failed too: $(reason)"
        fi
    fi
    if [ -s earlier ]; then
        report "NOT REVOKED: $(grep -c . earlier) of the earlier certificates, which the job's log shows: $refusal."
        while read -r _ _ leaf; do echo "$leaf" | base64 -d; done <earlier
    elif [ -z "$incomplete" ]; then
        echo "the earlier certificates are revoked"
    fi
    if [ -n "$incomplete" ]; then
        report "MAYBE NOT REVOKED: the job does not know all earlier certificates, so look for others in the Certificate Transparency logs."
    fi
fi

if [ -n "$incomplete" ]; then echo "incomplete $incomplete" >>earlier; fi
echo "$ordered" | cat new/certificates/site.crt new/certificates/site.key - earlier >/run/next/tls
cp "new/$key" /run/next/account # An equal value makes no new version.
