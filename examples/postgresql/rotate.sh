# The users app_a and app_b take turns. This script sets the seed as the password of the idle user,
# and then writes that user's login for the clients. Warden begins a round only when no task still
# has the previous login. Warden repeats a failed round with the same seed, so every step here can
# run twice.
set -euo pipefail
export PGHOST=db PGUSER=${POSTGRES_USER:-postgres} PGDATABASE=postgres PGCONNECT_TIMEOUT=10 PGPASSWORD=$(</run/secrets/admin)
if [ -n "${POSTGRES_USER_FILE:-}" ]; then PGUSER=$(<"$POSTGRES_USER_FILE"); fi
password=$(</run/secrets/seed)

case $PGUSER in
app | app_a | app_b)
  echo "the clients would get the rights of the admin $PGUSER; give the admin another name in POSTGRES_USER" >&2
  exit 1
  ;;
esac

# The first round has no present value.
user=app_a
if grep -qs '^postgresql://app_a:' /run/secrets/url; then user=app_b; fi

# A client that read its file just before the last change gets a moment to finish its login.
sleep 1

# After a change of the admin's password, the old server may still run for a moment.
for _ in {1..10}; do
  until pg_isready --quiet; do sleep 1; done
  if psql --no-psqlrc --command '' 2>/dev/null; then break; fi
  sleep 1
done

{
  # Both users act as the role app, which therefore owns all tables.
  cat <<SQL
SELECT 'CREATE ROLE app' WHERE to_regrole('app') IS NULL \gexec
SELECT 'CREATE DATABASE app OWNER app' WHERE NOT EXISTS (SELECT FROM pg_database WHERE datname = 'app') \gexec
SELECT 'CREATE ROLE $user IN ROLE app' WHERE to_regrole('$user') IS NULL \gexec
ALTER ROLE $user SET role = app;
SQL
  # A volume that is older than the stack has a password for app_b that the cluster does not know.
  if [ ! -e /run/secrets/url ]; then
    echo "SELECT 'ALTER ROLE app_b NOLOGIN' WHERE to_regrole('app_b') IS NOT NULL \gexec"
  fi
  # A session outlives its password, and could set another password. An eviction or a restore has
  # two rounds, and each round ends the sessions of one user.
  if [ "$WARDEN_ROUND" = eviction ] || [ "$WARDEN_ROUND" = restore ]; then
    echo "ALTER ROLE $user NOLOGIN;"
    echo "SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity WHERE usename = '$user';"
    # That function only warns if a session does not end in time.
    echo "DO \$\$ BEGIN IF EXISTS (SELECT FROM pg_stat_activity WHERE usename = '$user') THEN"
    echo "  RAISE 'a session of $user has not ended'; END IF; END \$\$;"
  fi
  # \password reads the next two lines, and sends only a hash, so no log can have the password.
  printf '%s\n' "\\password $user" "$password" "$password" "ALTER ROLE $user LOGIN;"
} | psql --no-psqlrc --quiet --set ON_ERROR_STOP=1 >/dev/null

printf %s "postgresql://$user:$password@db/app" >/run/next/url
echo "user $user has the new password"
