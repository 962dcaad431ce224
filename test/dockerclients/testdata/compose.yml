# A project as people write it for one engine: no drivers, two networks, and two volumes in one
# container.
version: "2.4"
services:
  db:
    image: ${IMAGE}:compose
    hostname: the-db
    environment: [SETTING]
    networks: [back]
    volumes: [data:/data, journal:/journal]
    healthcheck:
      test: [CMD, wget, -qO-, "http://127.0.0.1:8000"]
      interval: 1s
  web:
    image: ${IMAGE}:2
    depends_on:
      db: {condition: service_healthy}
    networks: [default, back]
    ports: ["8088:8000"]
    restart: unless-stopped
networks:
  back:
    driver: bridge
volumes:
  data:
  journal:
    labels: {kept: "yes"}
