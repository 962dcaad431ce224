package vm

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"warden/test/testcluster"
)

// leased are the flags of a service that fails over by itself.
var leased = []string{"--exclusive", "--exclusive-lease=10s"}

// postgresImage makes an image that needs the node's /usr, because the guest would take minutes to
// unpack Debian's packages. $1 is the image's folder, and $2 its architecture.
const postgresImage = `entrypoint=$PWD/executor/conformance/testdata/entrypoints/postgres
mkdir -p "$1/root" && cd "$1/root"
mkdir -p etc opt usr var/lib/postgresql/data var/run && mkdir -m 1777 tmp var/run/postgresql
ln -s usr/bin usr/lib usr/lib64 .
install "$entrypoint" opt/docker-entrypoint.sh
echo postgres:x:999:999::/:/bin/sh >etc/passwd
tar -cf ../layer.tar . && cd ..
sum=$(sha256sum layer.tar | cut -c-64)
printf '{"os":"linux","architecture":"%s","config":{"Env":["PATH=/opt:/usr/bin"]},"rootfs":{"type":"layers","diff_ids":["sha256:%s"]}}' $2 $sum >config.json
echo '[{"Config":"config.json","Layers":["layer.tar"]}]' >manifest.json
tar -cf image.tar manifest.json config.json layer.tar`

// database runs the script of examples/postgresql beside a client that commits numbered rows. The
// client runs in the task, so that no cut stops it. It appends each acknowledged row to a file on
// the guest's own disk, which all hosts share. That file has the true order of the commits.
const database = `export PATH=$(echo /usr/lib/postgresql/*/bin):$PATH
while sleep 1; do psql -XqtA -U postgres -v ON_ERROR_STOP=1 >>/acknowledged/rows 2>/dev/null <<SQL
	CREATE TABLE IF NOT EXISTS numbers (n int PRIMARY KEY, writer text);
	INSERT INTO numbers SELECT coalesce(max(n), 0) + 1, '$WRITER' FROM numbers RETURNING * \watch 0.2
SQL
done &
exec bash /start.sh postgres`

// failsOver has PostgreSQL leave the worker twice by itself. First the worker loses the manager,
// and could go on writing. Then it loses its daemon and the file server too, and keeps writes that
// must not arrive when it comes back.
func (s *nas) failsOver() {
	s.m.Ctl("node", "update", "--availability", "pause", "m1")
	s.createDatabase()
	s.awaitWriters("w1")

	s.m.Ctl("node", "update", "--availability", "active", "m1")
	s.bed.Partition(s.hosts[:1], s.hosts[1:])
	s.awaitWriters("w1", "m1")
	s.bed.Heal()
	s.bed.AwaitReady(s.m, len(s.hosts))

	s.m.Ctl("node", "update", "--availability", "drain", "m1")
	s.startLaggards()
	s.awaitWriters("w1", "m1", "w1")

	s.m.Ctl("node", "update", "--availability", "active", "m1")
	s.w.Kill()
	s.bed.Isolate(s.w)
	s.awaitWriters("w1", "m1", "w1", "m1")
	s.nothingArrivesLate()
	s.w.Start()
	s.checkRows()
	s.removeAll()
}

// createDatabase starts the database on an empty share. The server squashes root, so the task runs
// as the database's user, and makes its own folder. As process 1, PostgreSQL cannot mistake the
// PID in a killed task's postmaster.pid for another process.
func (s *nas) createDatabase() {
	testcluster.Need(s.t, "pg_ctlcluster")
	image, acknowledged := filepath.Join(s.bed.Dir, "postgres"), filepath.Join(s.dir, "acknowledged")
	shell(s.t, postgresImage, image, runtime.GOARCH)
	s.run(s.server, "mkdir", "-m", "777", acknowledged)
	s.m.Ctl("zone", "update", "--bind-mount-add", "/usr", "--bind-mount-add", acknowledged, "default")
	start, err := os.ReadFile("examples/postgresql/start.sh")
	if err != nil {
		s.t.Fatal(err)
	}
	s.m.TryIn(string(start), "config", "create", "start.sh", "-")
	s.m.Ctl(slices.Concat([]string{"service", "create", "--detach", "--name=db"}, leased, []string{
		"--user=999:999", "--init=false", "--stop-signal=INT", "--restart-delay=1s", "--network=none", "--config=start.sh",
		s.nfs("/", "vers=4.2"), "--env=PGDATA=/data/postgres", "--mount=type=bind,source=/usr,target=/usr,readonly",
		"--mount=type=bind,target=/acknowledged,source=" + acknowledged, "--env=WRITER={{.Node.Hostname}}.{{.Task.ID}}",
		"--secret=source=smb,target=admin", "--env=POSTGRES_PASSWORD_FILE=/run/secrets/admin",
		"docker-archive:" + image + "/image.tar", "bash", "-c", database})...)
}

// acknowledged returns the rows that the database has acknowledged, as "NUMBER|NODE.TASK".
func (s *nas) acknowledged() []string {
	text, _ := os.ReadFile(filepath.Join(s.dir, "acknowledged/rows"))
	return strings.Fields(string(text))
}

// awaitWriters waits until tasks on these nodes have committed rows, one task after the other.
// Tasks whose rows interleave make the list of nodes too long.
func (s *nas) awaitWriters(want ...string) {
	s.t.Helper()
	const rowsMin = 5 // of the last task
	defer func() {
		if s.t.Failed() {
			tasks, _, _ := s.m.Try("service", "ps", "--no-trunc", "db")
			stdout, stderr, _ := s.m.Try("service", "logs", "--tail=20", "db")
			s.t.Log(tasks, stdout, stderr)
		}
	}()
	testcluster.Await(s.t, limit, func() error {
		var nodes []string
		last, rows := "", 0
		for _, row := range s.acknowledged() {
			if _, writer, _ := strings.Cut(row, "|"); writer != last {
				node, _, _ := strings.Cut(writer, ".")
				nodes, last, rows = append(nodes, node), writer, 0
			}
			rows++
		}
		if !slices.Equal(nodes, want) || rows < rowsMin {
			return fmt.Errorf("the nodes of the writers = %q with %d rows of the last, want %q with %d", nodes, rows, want, rowsMin)
		}
		return nil
	})
}

// checkRows wants every acknowledged row in a sound table.
func (s *nas) checkRows() {
	acknowledged := s.acknowledged()
	const query = `CREATE EXTENSION amcheck; CHECKPOINT; SELECT bt_index_parent_check('numbers_pkey', true);
		SELECT 'damaged', * FROM verify_heapam('numbers'); SELECT * FROM numbers`
	out := s.m.Ctl("service", "exec", "db", "sh", "-c", `/usr/lib/postgresql/*/bin/psql -XqtA -U postgres -c "$0"`, query)
	if strings.Contains(out, "damaged") {
		s.t.Errorf("amcheck has found damage:\n%s", out)
	}
	stored := strings.Fields(out)
	if lost := slices.DeleteFunc(acknowledged, func(row string) bool { return slices.Contains(stored, row) }); len(lost) > 0 {
		s.t.Errorf("the database has lost these acknowledged rows: %q", lost)
	}
	s.awaitWriters("w1", "m1", "w1", "m1")
}
