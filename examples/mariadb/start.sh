# The image sets the admin's password only in an empty volume. This script sets it at each start,
# before the server takes clients, and needs no earlier password. The secret "admin" is therefore
# the only password of the admin, also after its rotation and after a restore of the volume.
set -euo pipefail

# As in the image, the command may consist of options alone.
if [[ ${1:--} == -* ]]; then set -- mariadbd "$@"; fi

if [ "${1##*/}" != mariadbd ] && [ "${1##*/}" != mysqld ]; then
  echo "start.sh: the admin's password is not set, because the command is not mariadbd" >&2
  exec docker-entrypoint.sh "$@"
fi

# setting prints a value that the server takes from the service's options or from its own files.
# If an option is wrong, the server says so at its start.
help=$("$@" --verbose --help 2>/dev/null) || true
setting() { sed -n "/(No default value)/d; s/^$1  *//p" <<<"$help"; }

data=$(setting datadir)
if [ -d "$data/mysql" ]; then
  # The file is in memory. Its first statement keeps the password out of the logs, and the change
  # away from replicas.
  cat >/dev/shm/admin.sql <<SQL
SET sql_log_off = 1, slow_query_log = 0, sql_log_bin = 0;
SET @hash = PASSWORD(FROM_BASE64('$(printf %s "$(</run/secrets/admin)" | base64 --wrap 0)'));
SET @login = CONCAT(' IDENTIFIED VIA mysql_native_password USING ', QUOTE(@hash));
SET @remote = CONCAT('root@', QUOTE('${MARIADB_ROOT_HOST:-${MYSQL_ROOT_HOST:-%}}'));
EXECUTE IMMEDIATE CONCAT('ALTER USER IF EXISTS root', @login, ', root@localhost', @login, ', ', @remote, @login, ' ACCOUNT UNLOCK');
SET sql_log_off = DEFAULT, slow_query_log = DEFAULT, sql_log_bin = 1;
SQL
  # The server reads only one such file, so the service's own follows in this one.
  own=$(setting init-file)
  if [ -n "$own" ]; then (cd "$data" && cat "$own") >>/dev/shm/admin.sql; fi
  set -- "$@" --init-file=/dev/shm/admin.sql
fi
exec docker-entrypoint.sh "$@"
