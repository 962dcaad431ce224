# A web program with a database, a migration and a nightly dump. The manual's page "A first
# application" deploys this file. It needs the folder ../postgresql.
name: shop
x-warden:
  zone: prod

services:
  web:
    image: ${IMAGE:?name the image of the web program}
    secrets: [url]
    networks: [front, back]
    depends_on:
      migrate: {condition: service_completed_successfully}
    deploy:
      replicas: 2
      update_config: {order: start-first, failure_action: rollback}
      rollback_config: {order: start-first}

  # A deploy runs this job before it changes web, and stops if the job fails.
  migrate:
    image: ${IMAGE}
    entrypoint: [bash, /migrate.sh]
    restart: "no"
    depends_on: [db]
    # Without on_change, each new password would run the migration again, even one that has failed.
    secrets: [{source: url, x-warden: {on_change: none}}]
    networks: [back]

  db:
    extends: {file: ../postgresql/stack.yml, service: db}
    deploy:
      placement: {constraints: [node.labels.db==yes]}

  # This job has the admin's password, so it stays on the database's node.
  rotate:
    extends: {file: ../postgresql/stack.yml, service: rotate}
    deploy:
      placement: {constraints: [node.labels.db==yes]}

  dump:
    image: ${POSTGRES_IMAGE:-postgres:15}
    entrypoint: [bash, /dump.sh]
    configs: [dump.sh]
    secrets: [url]
    volumes: [dumps:/dumps]
    networks: [back]
    deploy:
      placement: {constraints: [node.labels.dumps==yes]}
    x-warden: {schedule: "0 3 * * *", job_timeout: 1h}

networks:
  front:
  back:

volumes:
  data:
  dumps:

configs:
  start.sh: {file: ../postgresql/start.sh}
  rotate.sh: {file: ../postgresql/rotate.sh}
  dump.sh: {file: ./dump.sh}

secrets:
  admin:
    x-warden: {generate: true}
  url: # postgresql://USER:PASSWORD@db/app
  seed: # the next password
