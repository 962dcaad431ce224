# This script lets the user app log in with the present password or with the seed, and then makes
# the seed the present password. Warden begins a round only when no task still has the previous
# password. Warden repeats a failed round with the same seed, so every step here can run twice.
set -euo pipefail
export MYSQL_PWD=$(</run/secrets/admin)
next=$(</run/secrets/seed)

# The first round has no present value.
present=$next
if [ -e /run/secrets/password ]; then present=$(</run/secrets/password); fi

# A client that read its file just before the last change gets a moment to finish its login.
sleep 1

# After a change of the admin's password, the old server may still run for a moment.
for _ in {1..10}; do
  until mariadb-admin --host db --user root --connect-timeout 10 --silent ping >/dev/null; do sleep 1; done
  if mariadb --host db --user root --connect-timeout 10 --execute 'DO 1' 2>/dev/null; then break; fi
  sleep 1
done

# hashed prints an expression for the hash of a password, which may have any characters.
hashed() { echo "PASSWORD(FROM_BASE64('$(printf %s "$1" | base64 --wrap 0)'))"; }

{
  # Only the second statement has the passwords, and the first statement keeps them out of the logs.
  echo "SET sql_log_off = 1, slow_query_log = 0;"
  echo "SET @present = $(hashed "$present"), @next = $(hashed "$next");"
  cat <<'SQL'
CREATE DATABASE IF NOT EXISTS app;
CREATE USER IF NOT EXISTS app ACCOUNT LOCK;
GRANT ALL ON app.* TO app;
SET @change = CONCAT('ALTER USER app IDENTIFIED VIA mysql_native_password USING ', QUOTE(@next),
  ' OR mysql_native_password USING ', QUOTE(@present), ' ACCOUNT UNLOCK');
EXECUTE IMMEDIATE @change;
SQL
  # A session outlives its password, and the server does not say which password a session used. An
  # eviction or a restore therefore ends all sessions that began before the change. Short sessions
  # get 3 s to finish. A session may have set another password meanwhile, so the script repeats the
  # change. A thief who keeps changing the password can outlast this. Lock the account by hand if
  # the server's log shows such changes.
  if [ "$WARDEN_ROUND" = eviction ] || [ "$WARDEN_ROUND" = restore ]; then
    cat <<'SQL'
SET @last = (SELECT MAX(id) FROM information_schema.processlist);
DO SLEEP(3);
DELIMITER //
FOR old IN (SELECT id FROM information_schema.processlist WHERE user = 'app' AND id <= @last) DO
  BEGIN
    DECLARE CONTINUE HANDLER FOR 1094 BEGIN END; -- The session has just ended by itself.
    KILL CONNECTION old.id;
  END;
END FOR //
EXECUTE IMMEDIATE @change //
SQL
  fi
} | mariadb --host db --user root --connect-timeout 10

printf %s "$next" >/run/next/password
echo "user app has the new password"
