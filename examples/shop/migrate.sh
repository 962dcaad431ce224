# This script stands in for your framework's migration command. It applies schema.sql in one
# transaction, so a failure changes nothing.
set -euo pipefail
export PGUSER PGPASSWORD PGHOST PGDATABASE PGCONNECT_TIMEOUT=10
IFS=':/@' read -r _ _ _ PGUSER PGPASSWORD PGHOST PGDATABASE <<<"$(</run/secrets/url)"

# The same deploy may have restarted the database.
for _ in {1..30}; do
  if pg_isready --quiet; then break; fi
  sleep 1
done

# The shop's queries wait behind a migration that waits for a lock, such as that of a running dump.
export PGOPTIONS='-c lock_timeout=5s -c client_min_messages=warning'
psql --no-psqlrc --quiet --set ON_ERROR_STOP=1 --single-transaction --file /schema.sql
echo "the tables are ready for release $RELEASE"
