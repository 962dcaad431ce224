# MariaDB with a password that renews itself, without a failed login. Copy this folder, and run:
#
#   wardenctl stack deploy --zone prod -c stack.yml shop
#   wardenctl service logs --follow shop_app
#   wardenctl secret rotate --job shop_password # changes the password at once
#
# To change the admin's password, which restarts the database, run:
#
#   wardenctl secret rotate --generate shop_admin
#
# A user of MariaDB can have two passwords, so the user app has the newest password and the previous
# one.
services:
  db:
    image: ${MARIADB_IMAGE:-mariadb:10.11}
    entrypoint: [bash, /start.sh]
    command: [mariadbd]
    configs: [start.sh]
    environment:
      MARIADB_ROOT_PASSWORD_FILE: /run/secrets/admin
    secrets: [admin]
    volumes: [data:/var/lib/mysql]
    networks: [back]
    x-warden:
      exclusive: true # A second server on the same folder would corrupt it.

  # Each node that runs this job learns the admin's password. Add a constraint that keeps the job
  # on the database's node, or on other nodes that you trust as much.
  rotate:
    image: ${MARIADB_IMAGE:-mariadb:10.11}
    entrypoint: [bash, /rotate.sh]
    configs: [rotate.sh]
    secrets: [admin]
    networks: [back]
    deploy:
      mode: replicated-job
      restart_policy: {delay: 2s} # The delay doubles with each failed round.
    x-warden:
      makes: [password]
      seed: seed
      every: ${ROTATE_EVERY:-30d}

  # Put your program here. Warden replaces its tasks after each round. If the program reads the file
  # for each new connection, write {source: password, x-warden: {on_change: none}} to keep the
  # tasks.
  app:
    image: ${MARIADB_IMAGE:-mariadb:10.11}
    entrypoint: [bash, /client.sh]
    environment:
      PAUSE: ${LOGIN_PAUSE:-5}
    configs: [client.sh]
    secrets: [password]
    networks: [back]

networks:
  back:

volumes:
  data:

configs:
  start.sh: {file: ./start.sh}
  rotate.sh: {file: ./rotate.sh}
  client.sh: {file: ./client.sh}

secrets:
  # `stack rm` destroys this value, but keeps the volume. The next deploy generates another value,
  # and start.sh gives it to the database.
  admin:
    x-warden: {generate: true}
  password: # of the user app, for the database app
  seed: # the next password
