# pg_dump reads one snapshot, so the database keeps serving. The volume keeps a dump for each day of
# the week. A dump that fails replaces no file.
set -euo pipefail
export PGUSER PGPASSWORD PGHOST PGDATABASE PGCONNECT_TIMEOUT=10
IFS=':/@' read -r _ _ _ PGUSER PGPASSWORD PGHOST PGDATABASE <<<"$(</run/secrets/url)"
cd /dumps
day=$(date +%A)
pg_dump --format custom --file unfinished
mv unfinished "$day.dump"
ln -sf "$day.dump" latest.dump
echo "the dump is complete"
