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

# A running dump holds locks. While the migration waits for one, it blocks the shop's queries, so it
# gives up after 5 s.
export PGOPTIONS='-c lock_timeout=5s -c client_min_messages=warning'
psql --no-psqlrc --quiet --set ON_ERROR_STOP=1 --single-transaction --file /schema.sql
echo "the tables are ready for release $RELEASE"
