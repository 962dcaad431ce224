# This example client logs in again and again. It reads the secret anew for each login.
trap exit INT TERM
while :; do
  export MYSQL_PWD=$(</run/secrets/password)
  if mariadb --host db --user app --execute 'SELECT 1' app >/dev/null; then result=succeeded; else result=failed; fi
  echo "login $result with the password whose hash begins with $(printf %s "$MYSQL_PWD" | sha256sum | head -c 8)"
  sleep "$PAUSE" &
  wait
done
