# This example client logs in again and again. It reads the secret anew for each login.
trap exit INT TERM
export PGUSER PGPASSWORD PGHOST PGDATABASE
while :; do
  IFS=':/@' read -r _ _ _ PGUSER PGPASSWORD PGHOST PGDATABASE </run/secrets/url
  if psql --no-psqlrc --no-password --command 'SELECT 1' >/dev/null; then result=succeeded; else result=failed; fi
  echo "login $result with the password whose hash begins with $(printf %s "$PGPASSWORD" | sha256sum | head -c 8)"
  sleep "$PAUSE" &
  wait
done
