package e2e

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// A sqlRecipe is a folder of examples/, with the commands that TestDatabaseRecipes needs to watch
// and to hold up its database.
type sqlRecipe struct {
	folder, program, image, imageVariable string
	made                                  string // the secret that the job makes

	// admin is a shell command in the database's task that takes a statement as its last argument.
	// login is a script in a client's task that runs the statement $1 with the password $2.
	// adminLogin is like login, for the admin.
	admin, login, adminLogin string

	// The admin runs these statements. logAll turns on the log of all statements. readLog returns
	// that log, or is empty if the log is the task's output.
	logAll, readLog string
	// lock blocks the job, but no login, for as long as its session lasts. blocked returns a row
	// while the job waits for that lock. It must ignore other sessions, which can wait for other
	// locks.
	lock, blocked string
	// sleep keeps a session busy. sleepers returns the IDs of such sessions, including that of
	// lock. kill is a format that ends a session.
	sleep, sleepers, kill string
	// verifiers returns the stored hashes of all passwords of the clients.
	verifiers string
	// verifies reports whether such a hash belongs to the password.
	verifies func(verifier, password string) bool
	// tryOptions restarts the database with the usual options of its image.
	tryOptions func(*rotatingDatabase)
}

var sqlRecipes = []sqlRecipe{{
	folder: "postgresql", program: "pg_ctlcluster", image: "postgres", imageVariable: "POSTGRES_IMAGE", made: "url",
	admin:      "psql -U postgres -qtAc",
	adminLogin: `PGPASSWORD=$2 psql -h db -U postgres -c "$1"`,
	login:      `export PGPASSWORD=$2; psql -h db -U app_a -c "$1" app || psql -h db -U app_b -c "$1" app`,
	logAll:     "ALTER ROLE postgres SET log_statement = 'all'",
	lock:       "BEGIN; LOCK pg_authid IN SHARE MODE; SELECT pg_sleep(600)",
	blocked:    "SELECT pid FROM pg_locks WHERE NOT granted AND mode = 'RowExclusiveLock'",
	sleep:      "SELECT pg_sleep(600)",
	sleepers:   "SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep'",
	kill:       "SELECT pg_terminate_backend(%s)",
	verifiers:  "SELECT rolpassword FROM pg_authid WHERE rolname LIKE 'app%'",
	verifies:   verifiesSCRAM,
	tryOptions: tryPostgresOptions,
}, {
	folder: "mariadb", program: "mariadbd", image: "mariadb", imageVariable: "MARIADB_IMAGE", made: "password",
	admin:      "MYSQL_PWD=$(cat /run/secrets/admin) mariadb -u root -BNe",
	adminLogin: `MYSQL_PWD=$2 mariadb -h db -u root --skip-reconnect -e "$1"`,
	login:      `MYSQL_PWD=$2 mariadb -h db -u app --skip-reconnect -e "$1" app`,
	logAll:     "SET GLOBAL log_output = 'TABLE', general_log = 1",
	readLog:    "SELECT argument FROM mysql.general_log",
	lock:       "LOCK TABLES mysql.global_priv READ; SELECT SLEEP(600)",
	blocked:    "SELECT id FROM information_schema.processlist WHERE state LIKE 'Waiting for table%' AND info LIKE 'CREATE USER%'",
	sleep:      "SELECT SLEEP(600)",
	sleepers:   "SELECT id FROM information_schema.processlist WHERE info = 'SELECT SLEEP(600)'",
	kill:       "KILL %s",
	verifiers:  "SHOW CREATE USER app",
	verifies: func(verifier, password string) bool {
		once := sha1.Sum([]byte(password))
		return verifier == fmt.Sprintf("*%X", sha1.Sum(once[:]))
	},
	tryOptions: tryMariaDBOptions,
}}

// verifierPattern matches the hash of a password in either database.
var verifierPattern = regexp.MustCompile(`SCRAM-\S+|\*[0-9A-F]{40}`)

// verifiesSCRAM compares the server key of a verifier (RFC 5803) with that of the password.
func verifiesSCRAM(verifier, password string) bool {
	m := regexp.MustCompile(`^SCRAM-SHA-256\$(\d+):(.+)\$`).FindStringSubmatch(verifier)
	if m == nil {
		return false
	}
	iterations, _ := strconv.Atoi(m[1])
	salt, _ := base64.StdEncoding.DecodeString(m[2])
	key, err := pbkdf2.Key(sha256.New, password, salt, iterations, sha256.Size)
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte("Server Key"))
	return err == nil && strings.HasSuffix(verifier, ":"+base64.StdEncoding.EncodeToString(mac.Sum(nil)))
}
