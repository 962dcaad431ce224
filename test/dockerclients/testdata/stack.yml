version: "3.8"
services:
  web:
    image: ${IMAGE}:${VERSION:-1}
    environment: {GREETING: hello}
    networks: [front, default]
    secrets: [password]
    configs: [{source: settings, target: /etc/app.conf}]
    deploy:
      replicas: 2
      labels: {tier: web}
      update_config: {parallelism: 2, monitor: 1s}
      resources: {limits: {memory: 64M}}
  db:
    image: ${IMAGE}:1
    volumes: ["data:/data"]
    healthcheck: {test: ["CMD", "true"], interval: 1s}
    deploy:
      placement: {constraints: [node.role == worker]}
networks:
  front: {}
volumes:
  data: {}
secrets:
  password: {file: password.txt}
configs:
  settings: {file: settings.txt}
