# nginx with a public certificate that renews itself by ACME. Point your domain at the nodes, copy
# this folder, and run the following. A deploy accepts the CA's terms of service.
#
#   DOMAIN=www.example.org EMAIL=you@example.org wardenctl stack deploy --zone prod -c stack.yml site
#   wardenctl secret ls                      # shows when the certificate expires
#   wardenctl secret rotate --job site_tls   # gets a new certificate at once
#
# Write Western European letters such as "ü" in lower case. If the domain has other letters, give it
# in its form with "xn--".
#
# After a leak, add --compromised to `secret rotate`. The job then revokes the earlier certificates.
#
# The first deploy starts http, waits for the first certificate, and then starts https.
services:
  # This service needs no certificate. It passes the CA's challenges to the job.
  http:
    image: ${NGINX_IMAGE:-nginx:1.30}
    entrypoint: [nginx, -c, /http.conf]
    stop_signal: SIGQUIT
    configs: [http.conf]
    ports: ["${HTTP_PORT:-80}:8080"]
    networks: [challenges]

  # Each node that runs this job learns the keys of the certificate and of the account.
  acme:
    image: ${LEGO_IMAGE:-goacme/lego:v5.6.0}
    entrypoint: [sh, /acme.sh]
    configs: [acme.sh]
    environment:
      DOMAIN: ${DOMAIN:?name the domain of the certificate}
      EMAIL: ${EMAIL:?name the address of the ACME account}
      ACME_SERVER: ${ACME_SERVER:-https://acme-v02.api.letsencrypt.org/directory}
      ACME_CA: ${ACME_CA:-} # the root certificate of a private ACME server, as PEM text
      RENEW_DAYS: ${RENEW_DAYS:-30} # The job renews a certificate that has fewer days left.
    networks: [challenges]
    deploy:
      # Public CAs limit failed attempts. The delay doubles with each failed round.
      restart_policy: {delay: 5m}
    x-warden:
      makes: [tls, account]
      every: ${CHECK_EVERY:-12h}

  # Put your site into https.conf. nginx reloads a new certificate, and keeps its tasks.
  https:
    image: ${NGINX_IMAGE:-nginx:1.30}
    entrypoint: [nginx, -c, /https.conf]
    stop_signal: SIGQUIT
    configs: [https.conf]
    secrets:
      - {source: tls, mode: 0400, x-warden: {signal: HUP}}
    ports: ["${HTTPS_PORT:-443}:8443"]

networks:
  challenges:

configs:
  acme.sh: {file: ./acme.sh}
  http.conf: {file: ./http.conf}
  https.conf: {file: ./https.conf}

secrets:
  tls: # the certificate, its chain and its key in one file, so that they always match
  account: # the key of the ACME account
