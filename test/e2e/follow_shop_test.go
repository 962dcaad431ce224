package e2e

import (
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"warden/test/bed"
	"warden/test/testcluster"
)

// A shop is a cluster that runs each program of the table in docs/run/identities.md, with the
// table's setting. The service shop_app calls them all the time; testdata/follow/caller.py says
// what a request is.
type shop struct {
	t    testing.TB
	m, w *bed.Host
	dir  string // has the files of the page and of testdata/follow
}

// shopReplicas has the number of tasks of each server.
var shopReplicas = map[string]int{"shop_cache": 2, "etcd": 3, "shop_web": 2, "shop_api": 2, "shop_db": 1, "shop_java": 2}

var shopServers = slices.Sorted(maps.Keys(shopReplicas))

// shortMonitor saves the test four seconds of each task's restart.
const shortMonitor = "--update-monitor=1s"

const jdbcDriver = "/usr/share/java/postgresql.jar"

// tableSetting returns the flags that the manual's table gives for a program.
func tableSetting(t testing.TB, program string) string {
	t.Helper()
	page, err := os.ReadFile("../../docs/run/identities.md")
	row := regexp.MustCompile("(?m)^\\| " + program + " \\| `([^`]+)` \\|").FindSubmatch(page)
	if row == nil {
		t.Fatalf("docs/run/identities.md (%v) has no setting for %s", err, program)
	}
	return string(row[1])
}

// openShop returns when each server answers. The clocks of the daemons are behind by lag. The
// client pauses between two requests to one server. Its requests take most of the processor time.
func openShop(t testing.TB, lag, pause time.Duration) *shop {
	testcluster.Root(t)
	testcluster.Need(t, "redis-server", "etcd", "etcdctl", "nginx", "haproxy", "pg_ctlcluster", "javac")
	if _, err := os.Stat(jdbcDriver); err != nil {
		t.Skipf("needs %s: `make test-all` installs it and runs the test", jdbcDriver)
	}
	b := bed.New(t)
	s := &shop{t: t, m: b.Host("m1"), w: b.Host("w1"), dir: t.TempDir()}
	s.writeFiles()
	for _, h := range []*bed.Host{s.m, s.w} {
		h.Skew(-lag)
		h.Start()
	}
	initProdServer(t, s.m)
	s.w.Join(s.m.Token("--zone", "prod", "worker"), s.m)
	b.AwaitReady(s.m, 2)
	s.deploy(pause)
	s.awaitWorking(shopServers...)
	testcluster.AwaitSuccess(t, s.m, "service", "exec", "etcd", "etcdctl", "put", "greeting", "hello")
	s.awaitAnswers(time.Now())
	return s
}

func (s *shop) writeFiles() {
	if err := os.CopyFS(s.dir, os.DirFS("testdata/follow")); err != nil {
		s.t.Fatal(err)
	}
	for _, file := range []string{"db.sh", "nginx.conf", "haproxy.cfg", "Call.java", "java.yml"} {
		if err := os.WriteFile(filepath.Join(s.dir, file), []byte(identitiesBlock(s.t, "`"+file+"`")), 0o600); err != nil {
			s.t.Fatal(err)
		}
	}
	javac := exec.Command("javac", "-J-XX:TieredStopAtLevel=1", "Server.java", "Login.java")
	javac.Dir = s.dir
	if out, err := javac.CombinedOutput(); err != nil {
		s.t.Fatalf("javac: %v\n%s", err, out)
	}
}

func (s *shop) deploy(pause time.Duration) {
	for _, args := range pageCommands(s.t, "### Programs that form a cluster") {
		if args[0] == "service" {
			if want := tableSetting(s.t, "etcd"); !strings.Contains(strings.Join(args, " "), want) {
				s.t.Fatalf("the recipe for etcd is %q, want the table's %s", args, want)
			}
			args = slices.Insert(args, 2, "--detach", shortMonitor)
		}
		s.m.Ctl(args...)
	}
	s.sh(fmt.Sprintf("PAUSE=%g wardenctl stack deploy --detach --zone prod -c java.yml -c caller.yml shop", pause.Seconds()))
	// java.yml has the table's setting if this update changes nothing.
	const spec = "wardenctl service inspect --format '{{json .Spec}}' shop_api"
	before := s.sh(spec)
	s.sh("wardenctl service update --detach " + tableSetting(s.t, "HAProxy") + " shop_api")
	if after := s.sh(spec); after != before {
		s.t.Fatalf("java.yml gives HAProxy\n%swant the table's setting:\n%s", before, after)
	}

	s.sh("for file in db.sh nginx.conf Server.class; do wardenctl config create --zone prod $file $file || exit; done")
	s.create("shop_cache", "Redis", `host redis-server --unixsocket /tmp/redis.sock --port 0 --tls-port 6379 --protected-mode no --save '' \
		--tls-cert-file /run/identity/svid.pem --tls-key-file /run/identity/key.pem --tls-ca-cert-file /run/identity/bundle.pem`)
	// The page's files need the users of Debian.
	image := "docker-archive:" + exampleArchive(s.t, "tls")
	s.create("shop_web", "nginx", "--config nginx.conf "+image+" nginx -c /nginx.conf")
	s.create("shop_db", "PostgreSQL", "--config db.sh --user postgres "+image+" sh -e /db.sh")
	s.create("shop_java", "Java", shortMonitor+` --config Server.class --publish 8444:8444 --stop-grace-period 1m \
		host java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC \
		-Djavax.net.ssl.keyStore=/run/identity/keystore.p12 -Djavax.net.ssl.keyStorePassword=changeit \
		-Djavax.net.ssl.trustStore=/run/identity/truststore.p12 -cp / Server`)
}

func (s *shop) create(service, program, rest string) {
	s.t.Helper()
	s.sh(fmt.Sprintf("wardenctl service create --detach --zone prod --network shop_default --name %s --replicas %d %s %s",
		service, shopReplicas[service], tableSetting(s.t, program), rest))
}

func (s *shop) sh(line string) string {
	s.t.Helper()
	return shell(s.t, s.m, s.dir, line)
}

// await is testcluster.Await with the state of the cluster in its failure.
func (s *shop) await(ask func() error) {
	s.t.Helper()
	if err := testcluster.Poll(5*limit, time.Second, ask); err != nil {
		state, _ := s.m.Shell(s.dir, "wardenctl status; wardenctl identity status; wardenctl service ps "+strings.Join(shopServers, " "))
		s.t.Fatalf("%v\n%s", err, state)
	}
}

// callTasks calls each task of the services once, as caller.py's mode says. It returns the
// certificates of the tasks that accept the call, and an error unless the outcome of each call is
// want.
func (s *shop) callTasks(mode, want string, services []string) (served map[string][]*x509.Certificate, err error) {
	command := "wardenctl service exec -i shop_app /usr/bin/python3 /caller.py " + mode + " " + strings.Join(services, " ")
	if mode == "thief" {
		command += " <stolen.pem"
	}
	out, err := s.m.Shell(s.dir, command)
	if err != nil {
		return nil, err
	}
	served = map[string][]*x509.Certificate{}
	for _, service := range services {
		calls := regexp.MustCompile("(?m)^"+service+" "+want+" (.*)").FindAllStringSubmatch(out, -1)
		if n := max(1, shopReplicas[service]); len(calls) != n {
			brief := regexp.MustCompile("accepts .*").ReplaceAllString(out, "accepts")
			return nil, fmt.Errorf("%s printed\n%swant %q %d times", command, brief, service+" "+want, n)
		}
		if want != "accepts" {
			continue
		}
		for _, call := range calls {
			der, _ := hex.DecodeString(call[1])
			cert, err := x509.ParseCertificate(der)
			if err != nil {
				return nil, err
			}
			served[service] = append(served[service], cert)
		}
	}
	return served, nil
}

// awaitServed waits until each task of the services accepts the client's present certificate, and
// serves a wanted certificate that the client's present bundle verifies.
func (s *shop) awaitServed(services []string, isWanted func(service string, c *x509.Certificate) bool) {
	s.t.Helper()
	s.await(func() error {
		served, err := s.callTasks("tasks", "accepts", services)
		for service, certs := range served {
			for _, c := range certs {
				if !isWanted(service, c) {
					return fmt.Errorf("%s serves a certificate of the CA %x, valid from %s to %s", service, c.AuthorityKeyId, c.NotBefore, c.NotAfter)
				}
			}
		}
		return err
	})
}

// awaitWorking is awaitServed for any certificate.
func (s *shop) awaitWorking(services ...string) {
	s.t.Helper()
	s.awaitServed(services, func(string, *x509.Certificate) bool { return true })
}

// A shopRequest is a line in the log of shop_app.
type shopRequest struct {
	service string
	ended   time.Time
	outcome string // "ok", or the error
}

func (s *shop) requests() (all []shopRequest) {
	s.t.Helper()
	log := s.m.Ctl("service", "logs", "--raw", "shop_app")
	for _, m := range regexp.MustCompile(`(?m)^(\w+) (\d+) (.+)\n`).FindAllStringSubmatch(log, -1) {
		ns, _ := strconv.ParseInt(m[2], 10, 64)
		all = append(all, shopRequest{m[1], time.Unix(0, ns), m[3]})
	}
	return all
}

// awaitAnswers waits until each server has answered a request that began after since, and returns
// all requests so far.
func (s *shop) awaitAnswers(since time.Time) (all []shopRequest) {
	s.t.Helper()
	s.await(func() error {
		all = s.requests()
		answers := map[string]int{}
		for _, r := range all {
			if r.outcome == "ok" && r.ended.After(since) {
				answers[r.service]++
			}
		}
		for _, service := range shopServers {
			if answers[service] < 2 { // The first request may have begun earlier.
				return fmt.Errorf("%s does not answer; the last requests are %v", service, all[max(0, len(all)-12):])
			}
		}
		return nil
	})
	return all
}

// longestGaps returns for each server the longest time between two answers that ended after since.
func longestGaps(requests []shopRequest, since time.Time) map[string]time.Duration {
	gaps, last := map[string]time.Duration{}, map[string]time.Time{}
	for _, r := range requests {
		if r.outcome != "ok" {
			continue
		}
		if r.ended.After(since) {
			gaps[r.service] = max(gaps[r.service], r.ended.Sub(last[r.service]))
		}
		last[r.service] = r.ended
	}
	return gaps
}

// rotate replaces the workload CA, and waits until the old CA has left the client's bundle and each
// task of the services works with the new one.
func (s *shop) rotate(flags string, services []string) {
	s.t.Helper()
	const bundle = "wardenctl service exec shop_app cat /run/identity/bundle.pem"
	old := s.sh(bundle)
	s.sh("wardenctl identity rotate " + flags)
	s.await(func() error {
		if strings.Contains(s.sh(bundle), old) {
			return errors.New("the client still trusts the old CA")
		}
		return nil
	})
	s.awaitWorking(services...)
}

// awaitThief waits until each task of the services accepts or refuses the certificate in
// stolen.pem.
func (s *shop) awaitThief(want string, services ...string) {
	s.t.Helper()
	s.await(func() error {
		_, err := s.callTasks("thief", want, services)
		return err
	})
}

func (s *shop) steal() {
	s.t.Helper()
	s.sh("wardenctl service exec shop_app cat /run/identity/combined.pem >stolen.pem")
}
