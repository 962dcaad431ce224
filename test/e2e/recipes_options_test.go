package e2e

import (
	"slices"
	"strings"
)

// This file has the step of TestDatabaseRecipes in which an operator gives the database the usual
// options of its image.

// updateDatabase replaces the database's task.
func (d *rotatingDatabase) updateDatabase(flags ...string) {
	d.t.Helper()
	d.m.Ctl(slices.Concat([]string{"service", "update", "--detach=false", "--force", "--update-monitor", "1s"}, flags, []string{"shop_db"})...)
}

// wantSQL wants a statement of the admin to return these words.
func (d *rotatingDatabase) wantSQL(statement string, want ...string) {
	d.t.Helper()
	if got := d.sql(statement); !slices.Equal(got, want) {
		d.t.Errorf("%s = %q, want %q", statement, got, want)
	}
}

// awaitLog waits until a task of the service has printed the text.
func (d *rotatingDatabase) awaitLog(service, text string) {
	d.t.Helper()
	d.await(service+" prints "+text, func() bool {
		out, stderr, _ := d.m.Try("service", "logs", service)
		return strings.Contains(out+stderr, text)
	})
}

// wantOtherCommandRuns wants start.sh to run a command that is not the server, and to warn.
func (d *rotatingDatabase) wantOtherCommandRuns() {
	d.t.Helper()
	out, stderr, code := d.m.Try("service", "exec", "shop_db", "bash", "/start.sh", "echo", "done")
	if code != 0 || !strings.HasPrefix(out, "done") || !strings.Contains(stderr, "password is not set") {
		d.t.Errorf("start.sh echo done = exit %d, want its output and a warning:\n%s%s", code, out, stderr)
	}
}

func tryPostgresOptions(d *rotatingDatabase) {
	// Without an archive_command, no WAL is ever archived.
	const archiving = "-c archive_mode=on -c wal_level=logical"
	d.updateDatabase("--args", "postgres "+archiving)
	d.sql("CREATE EXTENSION pg_stat_statements; CREATE ROLE boss SUPERUSER")
	segment := d.sql("SELECT pg_walfile_name(pg_switch_wal())")[0]
	d.updateDatabase()
	d.wantSQL("SELECT name FROM pg_ls_waldir() WHERE name = '"+segment+"'", segment)

	// A slot keeps WAL too, so it comes second. The other options would block the change of the
	// password, or record the password.
	d.sql("SELECT pg_create_logical_replication_slot('feed', 'pgoutput')")
	d.sql("ALTER ROLE postgres PASSWORD NULL")
	shell(d.t, d.m, "/", "echo boss | wardenctl config create admin-name -")
	otherAdmin := []string{"--config-add", "admin-name", "--env-add", "POSTGRES_USER_FILE=/admin-name"}
	d.updateDatabase(append(otherAdmin, "--args", archiving+" -c synchronous_standby_names=absent"+
		" -c default_transaction_read_only=on -c shared_preload_libraries=pg_stat_statements"+
		" -c log_min_duration_sample=0 -c log_transaction_sample_rate=1")...)
	d.wantSQL("SELECT slot_name FROM pg_replication_slots", "feed")
	d.wantSQL("SELECT query FROM pg_stat_statements WHERE query LIKE 'ALTER ROLE%'")
	if out, stderr, _ := d.m.Try("service", "logs", "shop_db"); strings.Contains(out+stderr, d.adminPassword()) {
		d.t.Error("the database's log has the admin's password")
	}

	// The volume of a standby starts. After its promotion, the job logs in as the other admin.
	d.m.Ctl("service", "exec", "shop_db", "touch", "/var/lib/postgresql/data/standby.signal")
	d.updateDatabase("--args", archiving)
	d.wantSQL("SELECT pg_promote()", "t")
	d.m.Ctl(slices.Concat([]string{"service", "update", "--detach"}, otherAdmin, []string{"shop_rotate"})...)
	d.m.Ctl("secret", "rotate", "--job", "shop_url")

	// The clients act as the role app, so the admin must not have that name.
	d.m.Ctl("service", "update", "--detach", "--force", "--env-rm", "POSTGRES_USER_FILE", "--env-add", "POSTGRES_USER=app", "shop_rotate")
	d.awaitLog("shop_rotate", "the rights of the admin app")

	d.wantOtherCommandRuns()
	d.m.Ctl("service", "update", "--detach", "--user", "4321", "shop_db")
	d.awaitLog("shop_db", "no user with the ID 4321")
}

func tryMariaDBOptions(d *rotatingDatabase) {
	d.wantOtherCommandRuns()
	d.sql("CREATE USER root@'192.0.2.%' IDENTIFIED BY 'old'")
	d.m.Ctl("service", "exec", "shop_db", "sh", "-c", "echo 'CREATE DATABASE own;' >/var/lib/mysql/own.sql")
	d.updateDatabase("--mount-rm", "/var/lib/mysql", "--mount-add", "source=shop_data,target=/srv/db",
		"--env-add", "MARIADB_ROOT_HOST=192.0.2.%", "--args", "--datadir=/srv/db --init-file=own.sql --log-bin=changes")
	d.wantSQL("SHOW DATABASES LIKE 'own'", "own")
	d.wantSQL("SELECT COUNT(DISTINCT authentication_string) FROM mysql.user WHERE user = 'root' AND host IN ('localhost', '192.0.2.%')", "1")
	events := strings.Join(d.sql("SHOW BINLOG EVENTS"), " ")
	if !strings.Contains(events, "CREATE DATABASE own") || strings.Contains(events, "root@") {
		d.t.Errorf("the binary log has %s, want the service's own statement and no change of root", events)
	}
}
