secrets:
  key: {file: value, template_driver: golang}
  made: {x-warden: {generate: true}}
configs: {site: {file: site}}
networks:
  inner: {internal: true, driver_opts: {com.docker.network.driver.mtu: "1300"}}
volumes:
  data: {}
  nas: {driver_opts: {type: nfs, o: "addr=192.0.2.7", device: ":/export"}}
services:
  program: {image: host, x-warden: {host_program: true}, command: [sleep, "1"], ports: ["90:80"]}
  app:
    image: IMAGE
    hostname: "app-{{.Task.Slot}}"
    environment: {NODE: "{{.Node.Hostname}}"}
    secrets: [key, {source: made, x-warden: {env: TOKEN}}]
    configs: [site]
    networks: {inner: {aliases: [api]}, default: {}}
    ports: ["443:8443", {published: 54, target: 53, protocol: udp, mode: host}]
    volumes: ["nas:/nas:ro", "/srv:/srv:ro"]
    tmpfs: ["/cache:uid=70,gid=70"]
    healthcheck: {test: [CMD, "true"], interval: 5s}
    depends_on: {migrate: {condition: service_completed_successfully}}
    deploy:
      replicas: 2
      labels: {team: a}
      update_config: {order: start-first, failure_action: rollback}
      resources: {limits: {memory: 64M}}
    x-warden: {identity: true, identity_dns: [app.example]}
  migrate: {image: IMAGE, restart: "no", command: [migrate]}
  db:
    image: IMAGE
    init: true
    volumes: ["data:/data"]
    security_opt: ["no-new-privileges:true"]
    secrets: [{source: made, x-warden: {on_change: command}}]
    x-warden: {exclusive: true, reload_command: [CMD, reload]}
  peers:
    image: IMAGE
    deploy: {replicas: 3, endpoint_mode: dnsrr}
    x-warden: {early_peers: true}
  logs:
    image: IMAGE
    logging: {driver: journald}
    cap_add: [NET_ADMIN]
    deploy: {mode: global}
