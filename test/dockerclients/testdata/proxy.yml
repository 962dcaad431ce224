# The proxy has no constraint, so it runs on the worker.
version: "3.8"
services:
  traefik:
    image: ${REGISTRY}/traefik:1
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"]
    networks: [public]
    ports: ["80:8000"]
networks:
  public: {name: public}
