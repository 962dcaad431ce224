package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"warden/test/bed"
	"warden/test/testcluster"
)

// console runs command lines on a host, at the top of the source tree.
type console struct {
	t      *testing.T
	host   *bed.Host
	prefix string // begins each line
}

func (s console) try(line string) (string, error) {
	top, err := filepath.Abs("../..")
	if err != nil {
		return "", err
	}
	return s.host.Shell(top, s.prefix+line)
}

func (s console) run(line string) string {
	s.t.Helper()
	out, err := s.try(line)
	if err != nil {
		s.t.Fatalf("%s = %v\n%s", line, err, out)
	}
	return out
}

// await repeats the line until its output matches the pattern, and returns the match.
func (s console) await(line, pattern string) (match []string) {
	s.t.Helper()
	testcluster.Await(s.t, 2*time.Minute, func() error {
		out, err := s.try(line)
		if match = regexp.MustCompile(pattern).FindStringSubmatch(out); match == nil {
			return fmt.Errorf("%s = %v, want %s in\n%s", line, err, pattern, out)
		}
		return nil
	})
	return match
}

// deployExample deploys the README's stack file, whose port must answer at the address.
func (s console) deployExample(address string) {
	s.t.Helper()
	if out := s.run("wardenctl stack deploy -c stack.yml shop 2>&1"); strings.Contains(out, "warning") {
		s.t.Errorf("the example gets a warning:\n%s", out)
	}
	s.await("curl --noproxy '*' -sI -m 5 "+address+":8000", "200 OK")
	s.await("wardenctl service logs shop_visitor", "(?s)api_key.*200 OK")
}

// awaitNoTrace waits until the host has no process of Warden, and no device besides its own two.
func (s console) awaitNoTrace() {
	s.t.Helper()
	s.await(`grep -alE '^([^ ]*/)?warden.(run|dev|internal)|http[.]server' /proc/[0-9]*/cmdline 2>/dev/null; ip -o link | wc -l`, `^2\n$`)
}

func TestExampleStack(t *testing.T) {
	t.Parallel()
	h := bed.New(t).Host("m1")
	h.Start()
	h.Ctl("swarm", "init", "--availability", "active")
	console{t: t, host: h}.deployExample("localhost")
}

// TestDev runs `warden dev` as a newcomer does, and ends it in several ways.
func TestDev(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	s := console{t: t, host: b.Host("laptop")}
	scratch := filepath.Join(b.Dir, "t")
	if err := os.Mkdir(scratch, 0o755); err != nil {
		t.Fatal(err)
	}
	output := scratch + ".out"
	start := func(flags string) (pid, said string) {
		s.run(fmt.Sprintf(`: >%s; { TMPDIR=%s warden dev %s & echo "dev is $!"; wait $!; echo "exit $?"; } >>%[1]s 2>&1 &`, output, scratch, flags))
		said = s.await("cat "+output, "(?s).*Ctrl-C ends it")[0]
		s.prefix = regexp.MustCompile("export .*\n").FindString(said)
		return regexp.MustCompile(`dev is (\d+)`).FindStringSubmatch(said)[1], said
	}
	end := func(signal, pid string) {
		t.Helper()
		dir := filepath.Dir(filepath.Dir(strings.SplitAfter(s.prefix, "unix://")[1]))
		groups := bed.Cgroups(dir)
		s.run("kill -" + signal + " " + pid)
		s.awaitNoTrace()
		// `warden dev` must remove its cgroups and its directory, unless the user named the
		// directory.
		for _, path := range append(groups, dir) {
			if _, err := os.Stat(path); (err == nil) != (path == scratch) {
				t.Errorf("after SIG%s, Stat(%s) = %v", signal, path, err)
			}
		}
	}
	const web = "wardenctl service create --name web --replicas 2 --publish 80:8080 host python3 -m http.server 8080 --directory /usr/share/doc"

	pid, said := start("")
	s.run(web)
	s.await(regexp.MustCompile("curl .*").FindString(said)+" --noproxy '*' -sI -m 5", "200 OK")
	s.deployExample(regexp.MustCompile(`worker-2 .* address (.*)`).FindStringSubmatch(said)[1])
	s.run("kill -KILL " + regexp.MustCompile(`worker-1 +pid (\d+)`).FindStringSubmatch(said)[1])
	// The second worker dies only when `warden dev` resumes it.
	s.run(fmt.Sprintf("kill -STOP %s; until grep -q 'State:.T' /proc/%[1]s/status; do sleep 0.01; done; kill -ABRT %[1]s",
		regexp.MustCompile(`worker-2 +pid (\d+)`).FindStringSubmatch(said)[1]))
	end("KILL", pid)

	pid, _ = start("--loopback --managers 1 --workers 1 --dir " + scratch)
	s.run("wardenctl service create --name idle host sleep 1000")
	s.await("wardenctl service ps idle", "worker-1 +Running +Running")
	end("INT", pid)
	s.await("cat "+output, "exit 0\n$")
}
