# A team's ordinary application, which follows no recipe. Its password is a file beside this one.
x-common: &common
  image: host
  x-warden: {host_program: true}
  secrets: [pw]
  stop_signal: SIGKILL

x-restart: &restart {delay: 1s}

services:
  # The store needs a second to start, and then knows only its present password.
  store:
    <<: *common
    command:
      - bash
      - -c
      - sleep 1; exec -a books_store redis-server --requirepass "$$(</run/secrets/pw)" --save "" --hz 1 --set-proc-title no
    deploy: {restart_policy: *restart, update_config: {monitor: 2s}}

  # A worker exits if it cannot log in at its start, or if the store refuses its password later.
  worker:
    <<: *common
    command:
      - bash
      - -c
      - |
        login() { exec 3<>/dev/tcp/store/6379 && echo "AUTH $$(</run/secrets/pw)" >&3 && read -t 10 -u 3 reply; }
        login && [[ $$reply == +OK* ]] || exit 1
        exec 4<> <(:) # A read of this pipe sleeps without a child, which would count as a task.
        while [[ $$reply == +OK* ]]; do read -t 2 -u 4; login 2>/dev/null || reply=+OK; done
        exit 1
      - books_worker
    deploy: {replicas: 2, restart_policy: *restart, update_config: {monitor: 2s}}

  # The mailer logs in only at its start. After a rollback, it runs on with the old password.
  mailer:
    <<: *common
    command:
      - bash
      - -c
      - |
        [ "$$(REDISCLI_AUTH="$$(</run/secrets/pw)" timeout 10 redis-cli -h store ping)" = PONG ] || exit 1
        exec -a books_mailer sleep infinity
    deploy:
      restart_policy: *restart
      update_config: {monitor: 2s, order: start-first, failure_action: rollback}
      rollback_config: {monitor: 2s, order: start-first}

secrets:
  pw: {file: ./pw.txt}
