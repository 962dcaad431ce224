# The image sets the admin's password only in an empty volume. This script sets it at each start,
# before the server listens, and needs no earlier password. The secret "admin" is therefore the only
# password of the admin, also after its rotation and after a restore of the volume.
set -euo pipefail
if [ -s "$PGDATA/PG_VERSION" ]; then
  password=$(sed "s/'/''/g" /run/secrets/admin)
  # The settings keep the statement out of the log.
  echo "ALTER ROLE postgres LOGIN PASSWORD '$password' VALID UNTIL 'infinity'" |
    docker-entrypoint.sh postgres --single -c exit_on_error=on -c log_statement=none \
      -c log_min_error_statement=panic -c log_min_duration_statement=-1 >/dev/null
fi
exec docker-entrypoint.sh "$@"
