# The rules of a Warden cluster, with every key that such a file can have. Start your own file with
# `wardenctl swarm export >cluster.yml`, and copy what you need from here.
#
#   wardenctl swarm apply --dry-run cluster.yml
#   wardenctl swarm apply cluster.yml
#
# A missing key means the default, and a list is the whole list.

# An export names its cluster, so that nobody applies it to another one by mistake.
# cluster: 3k1x9f0c7q2m5v8b4n6z1d0hs

settings:                          # see `wardenctl swarm update --help`
  cert-expiry: 30d                 # the lifetime of node certificates
  audit-retention: 730d
  auto-unlock: forbid              # allow: managers may unlock themselves, for example with a TPM
  unlock-shares: optional          # required: the unlock key must be split into shares
  identity-ttl: 1d                 # the lifetime of the tasks' certificates
  identity-issuer: https://tasks.example.org
  default-quota:                   # for each zone without a limit of its own
    tasks: 500
  dispatcher-heartbeat: 3s
  placement-strategy: spread
  # data-path-port: 51830          # open this UDP port and the next between all nodes first

  # A plan compares these settings if the file has them. An apply never changes them.
  # autolock: true
  # backup-recipient: [5f0c2a9e71b3d846]  # IDs from `wardenctl backup recipient ls`
  # default-addr-pool: [10.192.0.0/12]
  # default-addr-pool-mask-length: 24
  # trust-domain: prod.example.org
  # company-dns: [shop.example.org]       # what `wardenctl identity company csr` asked for the installed CA
  # company-client-auth: false

zones:                             # see `wardenctl zone create --help`
  default:
    hardened: true                 # stands for the first three rules of prod

  prod:
    host-network: forbid
    lost-volume: wait              # a task whose volume is lost waits for an operator
    secret-env: forbid
    exec: forbid                   # nobody runs commands in tasks, or backs up or moves volumes
    confinement: strict
    image:                         # without this key, any image may run
      - registry.example.org/shop/*
      - docker.io/library/postgres
    egress: listed                 # outside the cluster, tasks reach only these addresses
    egress-add:
      - 10.1.2.3:5432
      - 0.0.0.0/0:443
    ipv6: allow                    # published ports also answer on the nodes' IPv6 addresses
    log-forward: tcp+tls://10.0.0.4:6514
    offline-limit: 12h             # a node that hears no manager for this long stops its tasks
    identity-dns: ["*.shop.example.org"]  # a value that starts with * needs quotes
    audience: [sts.amazonaws.com]
    name-prefix: [shop]            # other zones cannot take these names and ports
    port-range: [8000-8099]
    quota:
      services: 50
      tasks: 200
    # With allow, a deployer's task that escapes on a manager gets every key of the cluster.
    deploy-on-managers: forbid
    protect:                       # services that deployers cannot change, and what only they may do
      shop-logs:
        bind-mount: [/var/log]

  lab:
    # guarded: true                # only compared; `wardenctl zone guard` starts such a zone
    cap-add: [NET_ADMIN]
    cap-drop: [CHOWN]
    host-port: [53/udp]            # ports of their own node that tasks may call
    bind-mount: [/srv/lab]
    share-server: [nas.example.org]
    log-destination: [journald]
    docker-api: read-only
    setuid: forbid
    host-sys: forbid
    mount-propagation: forbid

issuers:                           # see `wardenctl oidc add --help`
  corp:
    issuer: https://id.example.org
    client-id: warden              # without this key, the issuer serves CI jobs instead of people
    scope: [email, groups]
    redirect: http://127.0.0.1:8250/callback
    ttl: 8h
    email-proof: required
    # `wardenctl oidc add` sets these two. An export has their fingerprints, which a plan compares.
    # keys: sha256:0f1e2d3c4b5a69788796a5b4c3d2e1f0
    # public-secret: sha256:f0e1d2c3b4a5968778695a4b3c2d1e0f

operators:                         # see `wardenctl operator update --help`
  alice:                           # gets a key with `wardenctl operator invite alice`
    grant: [admin]
  shop-team:
    grant:
      - deployer:lab               # ROLE:ZONE, without a space
      - observer:prod
    oidc:
      - corp:groups=shop           # everybody in this group can log in as shop-team
  ci:
    grant: ["deployer:prod"]
    subject:                       # of a certificate from your own CA, for Docker's port
      - CN=ci,O=Shop
