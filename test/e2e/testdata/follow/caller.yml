# This file is deployed on top of the manual's java.yml. It makes shop_app call all the time.
version: "3.8"
services:
  api:
    deploy: {replicas: 2}
  app:
    command: /usr/bin/python3 /caller.py load ${PAUSE}
    networks: [default, kv]
    configs: [caller.py, Login.class]
configs:
  caller.py: {file: caller.py}
  Login.class: {file: Login.class}
networks:
  kv: {external: true}
