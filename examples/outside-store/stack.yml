# A secret that follows a value in an outside store. The job logs in with its identity, so the
# cluster holds no password for the store. Copy this folder, and run:
#
#   STORE_URL=https://store.example.org/shop/api-key wardenctl stack deploy --zone prod -c stack.yml shop
#   wardenctl secret rotate --job shop_value   # copies the value at once
#
# The store must trust the CAs of `wardenctl identity bundle`, and must check the whole SPIFFE ID
# of the job: spiffe://DOMAIN/zone/ZONE/service/shop_copy. If the store refuses or is down, the
# secret keeps its value, and `wardenctl status` reports the job.
services:
  copy:
    image: ${CURL_IMAGE:-curlimages/curl:8.23.0}
    entrypoint: [sh, /copy.sh]
    configs: [copy.sh]
    environment:
      STORE_URL: ${STORE_URL:?name the https address of the value}
      STORE_CA: ${STORE_CA:-} # the root certificate of a private store, as PEM text
    x-warden:
      identity: true
      makes: [value]
      makes_timeout: 1m
      every: ${COPY_EVERY:-5m}

  # Put your program here. Warden replaces its tasks when the value changes.
  app:
    image: ${APP_IMAGE:-debian:13-slim}
    entrypoint: [sleep, infinity]
    init: true
    secrets: [value]

configs:
  copy.sh: {file: ./copy.sh}

secrets:
  value:
