# An example: wardenctl stack deploy -c stack.yml shop
#
# The image "host" stands for the programs of the node, so the nodes need python3 and curl.
# Then try `curl localhost:8000` and `wardenctl service logs shop_visitor`. Under `warden dev`,
# use a node's address from its output instead of localhost. Everyone who reaches a node can call
# that port, even if the node's firewall denies incoming traffic.
services:
  web:
    image: host
    x-warden: {host_program: true}
    command: [python3, -m, http.server, "8080", --directory, /usr/share/doc]
    ports: ["8000:8080"]
    networks: [front]
    deploy:
      replicas: 2

  # Calls web by its name, on whichever node web runs.
  visitor:
    image: host
    x-warden: {host_program: true}
    command: [sh, -c, "ls /run/secrets; while sleep 2; do curl -sSI http://web:8080 | head -n 1; done"]
    networks: [front]
    secrets: [api_key]

networks:
  front:

secrets:
  api_key:
    x-warden: {generate: true} # the cluster makes the value, and only visitor gets it
