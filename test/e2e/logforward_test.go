package e2e

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"warden/test/bed"
	"warden/test/testcluster"
)

// certificatesScript makes a CA, a certificate for the address $1, and one for the nodes.
const certificatesScript = `new="openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2"
$new -subj /CN=ca -keyout ca.key -out ca.pem
leaf="$new -CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE"
$leaf -subj /CN=logs -addext subjectAltName=IP:$1 -keyout server.key -out server.pem
$leaf -subj /CN=node -keyout key.pem -out cert.pem`

// rsyslogConfig keeps rsyslog's defaults, and writes what rsyslog has parsed to the file "got".
const rsyslogConfig = `global(workDirectory="DIR" defaultNetstreamDriverCAFile="DIR/ca.pem"
	defaultNetstreamDriverCertFile="DIR/server.pem" defaultNetstreamDriverKeyFile="DIR/server.key")
module(load="imtcp")
module(load="mmpstrucdata")
input(type="imtcp" port="514" name="tcp" ruleset="all")
input(type="imtcp" port="6514" name="tls" ruleset="all"
	streamDriver.name="gtls" streamDriver.mode="1" streamDriver.authMode="x509/certvalid")
template(name="parsed" type="string" string="%inputname% %hostname% %app-name% %pri-text% %$!rfc5424-sd% %msg%\n")
ruleset(name="all") {
	action(type="mmpstrucdata")
	action(type="omfile" file="DIR/got" template="parsed")
}
`

// journaldScript starts a journald that only its host can reach, and that leaves the machine alone.
const journaldScript = `for dir in /run/systemd /run/log /var/log /etc/systemd; do mkdir -p $dir; mount -t tmpfs none $dir; done
echo 0123456789abcdef0123456789abcdef >/run/systemd/id; mount --bind /run/systemd/id /etc/machine-id
printf '[Journal]\nStorage=volatile\nReadKMsg=no\nAudit=\nForwardToWall=no\n' >/etc/systemd/journald.conf
/lib/systemd/systemd-journald >/dev/null 2>&1 &`

// TestLogsOutliveTheirNode sends the output of both executors to Debian's rsyslog and journald.
func TestLogsOutliveTheirNode(t *testing.T) {
	t.Parallel()
	bed.NeedEngine(t)
	testcluster.Need(t, "rsyslogd", "journalctl", "busybox", "docker")
	b, dir := bed.New(t), t.TempDir()
	tlsDir := bed.WithArgs("--log-tls-dir", dir+"/tls")
	m := b.Hosts([]string{"m1"}, tlsDir, bed.WithArgs("--docker-socket", dir+"/docker"))[0]
	w := b.Hosts([]string{"w1"}, tlsDir, bed.WithEngine("--log-driver", "journald"))[0]
	const image = "127.0.0.1:5999/busybox:1"
	busybox, _ := exec.LookPath("busybox")
	w.Import(image, busybox)
	b.Form([]*bed.Host{m}, []*bed.Host{w})
	m.Ctl("node", "update", "--availability", "active", "m1")
	sh := func(h *bed.Host, script string, args ...string) string {
		t.Helper()
		out, err := h.Run(append([]string{"env", "--chdir", dir, "sh", "-ec", script, "sh"}, args...)...)
		if err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
		return out
	}
	await := func(pattern string, read func() string) {
		t.Helper()
		testcluster.Await(t, 2*time.Minute, func() error {
			if out := read(); !regexp.MustCompile(pattern).MatchString(out) {
				return fmt.Errorf("got\n%s\nwant %s", out[max(0, len(out)-3000):], pattern)
			}
			return nil
		})
	}
	status := func() string { out, stderr, _ := m.Try("status"); return strings.Join(strings.Fields(out+stderr), " ") }
	got := func() string { text, _ := os.ReadFile(dir + "/got"); return string(text) }
	const startRsyslog = `rsyslogd -n -f rsyslog.conf -i $PWD/pid >>rsyslog.log 2>&1 &`
	sh(m, certificatesScript, m.IP)
	sh(m, `printf %s "$1" >rsyslog.conf; `+startRsyslog, strings.ReplaceAll(rsyslogConfig, "DIR", dir))
	sh(w, journaldScript)
	await(`default log driver "journald" gets nothing`, status)

	// The zone forwards tasks that run already, but only when both ends trust each other.
	const greet = `trap 'echo bye; exit' TERM; echo hello; while :; do busybox sleep 1; done`
	create := func(name, node string, args ...string) {
		m.Ctl(append([]string{"service", "create", "--detach=false", "--name", name, "--constraint", "node.hostname==" + node}, args...)...)
	}
	create("process", "m1", "host", "busybox", "sh", "-c", greet)
	create("container", "w1", "--env", "PATH=/", image, "/busybox", "sh", "-c", greet)
	// The lines of the forger below go to both destinations, and so arrive in both framings.
	plain, secure := "tcp://"+m.IP+":514", "tcp+tls+lf://"+m.IP+":6514"
	m.Ctl("zone", "update", "--log-forward", secure, "--log-destination-add", plain, "--log-destination-add", "journald", "default")
	await(`unknown CA.* m1, w1`, status)
	sh(m, `mkdir -p tls/$1; cp ca.pem tls/$1`, m.IP+":6514")
	await(`(client certificate|certificate required).* m1, w1`, status)
	sh(m, `cp key.pem cert.pem tls/$1`, m.IP+":6514")
	await(`(?m)^tls m1 process daemon.info { "warden@32473": { "service": "process", "task": "\w+", "node": "\w+", "zone": "default", `+
		`"stream": "stdout" } } hello$`, got)
	await(`(?m)^tls w1 container .* hello$`, got)

	// Whatever a task prints stays the message of its own records.
	const forge = `printf 'a\0b\377\r7 <0>1 -\n' >&2
		for i in $(busybox seq 900); do printf '39 <0>1 - forged forged - - - forged    '; done; echo; echo end`
	create("forger", "m1", "--mode", "replicated-job", "--log-driver", "syslog", "--log-opt", "syslog-address="+plain,
		"--log-opt", "syslog-facility=local3", "--log-opt", "tag=x/{{.Name}}", "host", "busybox", "sh", "-c", forge)
	await(`(?m)^tcp m1 x/forger\.\d\.\w+ local3.err .*"stderr" } } a#000b#377#0157 <0>1 -$`, got)
	await(`(?m)^tcp m1 x/forger.* end$`, got)
	sh(m, `docker -H unix://$PWD/docker run --rm --name once -e constraint:node==w1 --log-driver journald --log-opt tag=mine "$@"`,
		image, "/busybox", "printf", `a\0b\nPRIORITY=0\n`)
	await(`\{[^\n]*"MESSAGE":\[97,0,98\].*\n.*"MESSAGE":"PRIORITY=0"`, func() string {
		out, _ := w.Run("journalctl", "-o", "json", "-t", "mine",
			"WARDEN_SERVICE=once", "WARDEN_ZONE=default", "WARDEN_STREAM=stdout", "PRIORITY=6")
		return out
	})

	// While the receiver is away, the daemons restart before and after the services are removed.
	await(`(?m)^tls m1 forger .* end$`, got)
	await(`(?m)^tls w1 once .* PRIORITY=0$`, got)
	sh(m, `kill $(cat pid); while [ -e pid ]; do sleep 0.1; done`)
	await(`logs do not reach tcp.tls.*connection refused.* m1, w1`, status)
	restart := func() {
		for _, h := range []*bed.Host{w, m} {
			h.Stop()
			h.Start()
		}
		b.AwaitReady(m, 2)
	}
	restart()
	testcluster.AwaitOutput(t, m, `hello\n`, "service", "logs", "container")
	m.Ctl("service", "rm", "process", "container")
	for _, h := range []*bed.Host{w, m} {
		testcluster.AwaitTrue(t, "the task has ended", func() bool { _, err := h.Run("pgrep", "-f", "echo b[y]e"); return err != nil })
	}
	restart()
	sh(m, startRsyslog)
	for _, service := range []string{"process", "container"} {
		await(service+` daemon.info .* bye\n`, got)
		if lines := regexp.MustCompile(`(?m)^tls \S+ `+service+` .*`).FindAllString(got(), -1); len(lines) != 2 {
			t.Errorf("rsyslog has %q, want hello and bye, each once", lines)
		}
	}
	genuine := regexp.MustCompile(`^(tcp|tls) [mw]1 \S+ \S+ { "warden@32473": { "service": "(process|container|forger|once)"`)
	for line := range strings.Lines(got()) {
		if !genuine.MatchString(line) {
			t.Errorf("rsyslog has the record %.200q, which belongs to no service", line)
		}
	}

	// A log that rotates faster than it is read has a gap.
	create("flood", "m1", "--mode", "replicated-job", "--log-opt", "max-size=10k", "host", "busybox", "seq", "20000")
	await(`flood daemon.warning .*"stream": "gap" } } lines from .* may be missing`, got)
	await(`may lack lines of service flood`, status)
	await(`(?m)flood daemon.info .* 20000$`, got)
}

// TestLogsOfAGuardedZone checks that the charter decides where a guarded node sends logs, and that
// a node which changes its zone keeps only the gap for a receiver that is away.
func TestLogsOfAGuardedZone(t *testing.T) {
	w := newWorkday(t)
	m, address := w.manager, testcluster.Address(5514)
	listener, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	create := "service create --zone pci --name till --log-driver syslog --log-opt syslog-address=tcp+lf://" + address +
		" --mode replicated-job host echo paid"
	if _, stderr, code := w.Try(strings.Fields(create)...); code == 0 || !strings.Contains(stderr, "--log-destination-add") {
		t.Errorf("service create = exit %d, %s; want a refusal with the way out", code, stderr)
	}
	_, stderr, code := m.Try("zone", "update", "--log-destination-add", "tcp+lf://"+address, "pci",
		"--guard-dir", w.dir+"/charters", "--sign-key", w.dir+"/signer")
	if code != 0 || !strings.Contains(stderr, address) {
		t.Fatalf("zone update = exit %d, %s; want the destination shown to the signer", code, stderr)
	}
	w.signs(1, address, create)
	limit := time.Now().Add(2 * time.Minute)
	listener.(*net.TCPListener).SetDeadline(limit)
	conn, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(limit)
	if record, err := io.ReadAll(conn); err != nil || !strings.HasSuffix(string(record), ` zone="pci" stream="stdout"] paid`+"\n") {
		t.Errorf("the receiver has %q, %v, want the task's line", record, err)
	}

	mover := w.cluster.Host("w2")
	mover.Join(m.Token("worker"), m)
	m.Ctl("zone", "create", "other")
	m.Ctl("zone", "update", "--log-forward", "tcp://"+testcluster.Address(5514), "default")
	m.Ctl("service", "create", "--detach=false", "--name", "job", "--mode", "replicated-job",
		"--constraint", "node.hostname==w2", "host", "echo", "x")
	positions := filepath.Join(mover.State, "identity", "forwarded.json")
	testcluster.Until(t, "the node has stored its feed", func() bool { _, err := os.Stat(positions); return err == nil })
	m.Ctl("node", "update", "--zone", "other", "w2")
	testcluster.AwaitOutput(t, m, `w2 other`, "node", "ls", "--format", "{{.Hostname}} {{.Zone}}")
	if stored, err := os.ReadFile(positions); err != nil || strings.Contains(string(stored), `"job`) {
		t.Errorf("after the move, %s holds %s, %v, want a gap without the service's name", positions, stored, err)
	}
	if _, stderr, code := mover.Try("swarm", "leave"); code != 0 || !strings.Contains(stderr, "may lack the last lines") {
		t.Errorf("swarm leave = exit %d, %s; want a warning about the receiver that is away", code, stderr)
	}
}
