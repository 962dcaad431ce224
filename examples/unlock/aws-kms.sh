#!/bin/bash
# An unlock program for the KMS of AWS. It has never been run. Put in your region and your key.
set -o pipefail
key=(--region eu-west-1 --key-id alias/warden-m1 --output text)
case $1 in
wrap) aws kms encrypt "${key[@]}" --plaintext fileb:///dev/stdin --query CiphertextBlob | base64 -d ;;
unwrap) aws kms decrypt "${key[@]}" --ciphertext-blob fileb:///dev/stdin --query Plaintext | base64 -d ;;
esac
