# Prometheus runs on a worker and without root, and finds its targets through the read-only API.
version: "3.8"
services:
  prometheus:
    image: ${REGISTRY}/prometheus:1
    user: "65534"
    command: [--config.file=/prometheus.yml, --storage.tsdb.path=/tmp/data]
    configs: [{source: prometheus, target: /prometheus.yml}]
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"]
    ports: ["9090:9090"]
  app:
    image: ${IMAGE}:2
    deploy:
      replicas: 2
      labels: {prometheus.port: "8000"}
configs:
  prometheus: {file: prometheus.yml}
