# The image sets the admin's password only in an empty volume. This script sets it at each start,
# before the server listens, and needs no earlier password. The secret "admin" is therefore the only
# password of the admin, also after its rotation and after a restore of the volume.
set -euo pipefail

# As in the image, the command may consist of options alone.
if [[ ${1:--} == -* ]]; then set -- postgres "$@"; fi

# Single-user mode needs a user with a name. Fail before the volume has data, not at a restart.
if ! id -un >/dev/null 2>&1; then
  echo "start.sh: the image has no user with the ID $UID; remove the service's user, or set it to postgres" >&2
  exit 1
fi

if [ "${1##*/}" != postgres ]; then
  echo "start.sh: the admin's password is not set, because the command is not postgres" >&2
elif [ -e "$PGDATA/standby.signal" ] || [ -e "$PGDATA/recovery.signal" ]; then
  # Single-user mode refuses a standby, and would end a recovery that is meant to pause.
  echo "start.sh: the admin's password is not set during a recovery; restart the service after the promotion" >&2
elif [ -s "$PGDATA/PG_VERSION" ]; then
  admin=${POSTGRES_USER:-postgres}
  if [ -n "${POSTGRES_USER_FILE:-}" ]; then admin=$(<"$POSTGRES_USER_FILE"); fi
  password=$(sed "s/'/''/g" /run/secrets/admin)
  # This start needs the service's options too. Without them, it would delete WAL that is not yet
  # archived, or fail on a replication slot. The settings below override these options.
  settings=(
    -c exit_on_error=on -c default_transaction_read_only=off
    # No standby can connect to confirm the commit.
    -c synchronous_commit=local
    # Neither the log nor the statistics may get the password.
    -c log_statement=none -c log_min_error_statement=panic -c log_min_duration_statement=-1
    -c log_min_duration_sample=-1 -c log_transaction_sample_rate=0 -c pg_stat_statements.track=none
  )
  echo "ALTER ROLE \"$admin\" LOGIN PASSWORD '$password' VALID UNTIL 'infinity'" |
    docker-entrypoint.sh "$1" --single "${@:2}" "${settings[@]}" postgres >/dev/null
fi
exec docker-entrypoint.sh "$@"
