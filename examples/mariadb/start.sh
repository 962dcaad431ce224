# The image sets the admin's password only in an empty volume. This script sets it at each start,
# before the server takes clients, and needs no earlier password. The secret "admin" is therefore
# the only password of the admin, also after its rotation and after a restore of the volume.
set -euo pipefail
if [ -d /var/lib/mysql/mysql ]; then
  # The file is in memory. Its first statement keeps the password out of the logs.
  cat >/dev/shm/admin.sql <<SQL
SET sql_log_off = 1, slow_query_log = 0;
SET @hash = PASSWORD(FROM_BASE64('$(printf %s "$(</run/secrets/admin)" | base64 --wrap 0)'));
SET @login = CONCAT(' IDENTIFIED VIA mysql_native_password USING ', QUOTE(@hash));
EXECUTE IMMEDIATE CONCAT('ALTER USER IF EXISTS root', @login, ', root@localhost', @login, ' ACCOUNT UNLOCK');
SQL
  set -- "$@" --init-file=/dev/shm/admin.sql
fi
exec docker-entrypoint.sh "$@"
