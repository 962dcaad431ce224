# HTTPS for the stack "shop", with a certificate that renews itself. This file needs ../acme.
name: site
x-warden:
  zone: prod

services:
  http:
    extends: {file: ../acme/stack.yml, service: http}
  acme:
    extends: {file: ../acme/stack.yml, service: acme}
  https:
    extends: {file: ../acme/stack.yml, service: https}
    networks: [shop_front]
    deploy: {replicas: 2}

networks:
  challenges:
  shop_front: {external: true}

configs:
  acme.sh: {file: ../acme/acme.sh}
  http.conf: {file: ../acme/http.conf}
  https.conf: {file: ./https.conf}

secrets:
  tls:
  account:
