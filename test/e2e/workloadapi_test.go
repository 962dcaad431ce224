package e2e

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spiffe/go-spiffe/v2/bundle/x509bundle"
	"github.com/spiffe/go-spiffe/v2/spiffeid"
	"github.com/spiffe/go-spiffe/v2/svid/x509svid"
	"github.com/spiffe/go-spiffe/v2/workloadapi"

	"warden"
	"warden/test/testcluster"
)

var mtlsDomain = spiffeid.RequireTrustDomainFromString("example.org")

// mtlsClient is the task that runs `mtls call`.
type mtlsClient struct {
	t      *testing.T
	report string // the address of its results
	pid    int
}

// awaitConnections waits for further connections in which both sides have an SVID of the CA. It
// ends the test if any connection has ever failed.
func (c mtlsClient) awaitConnections(ca *x509.Certificate) {
	c.t.Helper()
	first := -1
	testcluster.Await(c.t, time.Minute, func() error {
		conn, err := net.Dial("tcp", c.report)
		if err != nil {
			return err
		}
		defer conn.Close()
		var r struct {
			Succeeded      int
			Failure        string
			Server, Client []byte
		}
		if err := json.NewDecoder(conn).Decode(&r); err != nil || r.Failure != "" {
			c.t.Fatalf("the client's first failure = %q, %v, want none", r.Failure, err)
		}
		if first < 0 {
			first = r.Succeeded
		}
		both, err := x509.ParseCertificates(append(r.Server, r.Client...))
		if len(both) != 2 || r.Succeeded < first+5 {
			return fmt.Errorf("%d further connections, with %d certificates: %v", r.Succeeded-first, len(both), err)
		}
		return errors.Join(both[0].CheckSignatureFrom(ca), both[1].CheckSignatureFrom(ca))
	})
}

// awaitAPI waits until the task's socket serves a bundle with n CAs, and returns the task's SVID.
func (c mtlsClient) awaitAPI(n int) (svid *x509svid.SVID) {
	c.t.Helper()
	testcluster.Await(c.t, time.Minute, func() error {
		ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
		defer cancel()
		got, err := workloadapi.FetchX509Context(ctx, workloadapi.WithAddr(fmt.Sprintf("unix:///proc/%d/root%s", c.pid, warden.IdentitySocket)))
		if err != nil {
			return err
		}
		if cas := got.Bundles.Bundles()[0].X509Authorities(); len(cas) != n {
			return fmt.Errorf("the task trusts %d CAs, want %d", len(cas), n)
		}
		svid = got.DefaultSVID()
		return nil
	})
	return svid
}

// awaitOtherWorkloadCA waits until the bundle holds one CA that is not old, and returns that CA.
func awaitOtherWorkloadCA(t *testing.T, m *testcluster.Host, old *x509.Certificate) (ca *x509.Certificate) {
	t.Helper()
	testcluster.Await(t, 2*time.Minute, func() error {
		bundle, err := x509bundle.Parse(mtlsDomain, []byte(testcluster.AwaitSuccess(t, m, "identity", "bundle")))
		if err != nil {
			return err
		}
		cas := bundle.X509Authorities()
		if len(cas) != 1 || cas[0].Equal(old) {
			return fmt.Errorf("the bundle has %d CAs, want only a new one", len(cas))
		}
		ca = cas[0]
		return nil
	})
	return ca
}

// workloadAPIProcesses returns the IDs of all processes of the Workload API on this machine.
func workloadAPIProcesses() []int { return taskPid("warden\x00internal-workload-api") }

// signalChild signals the child of the host's daemon that has the verb, and returns its ID.
func signalChild(t *testing.T, h *testcluster.Host, verb string, signal syscall.Signal) int {
	t.Helper()
	for _, pid := range taskPid("warden\x00" + verb) {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		if bytes.Contains(status, fmt.Appendf(nil, "\nPPid:\t%d\n", h.Pid())) && syscall.Kill(pid, signal) == nil {
			return pid
		}
	}
	t.Fatalf("%s has no child %s", h.Name, verb)
	return 0
}

// expectKeyInNoFile searches all files below dir for the key of an SVID, both raw and in PEM.
func expectKeyInNoFile(t *testing.T, dir string, svid *x509svid.SVID) {
	t.Helper()
	raw, errRaw := svid.PrivateKey.(*ecdsa.PrivateKey).Bytes()
	_, text, errText := svid.Marshal()
	if err := errors.Join(errRaw, errText); err != nil {
		t.Fatal(err)
	}
	line, searched := bytes.Split(text, []byte("\n"))[2], 0
	_ = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() { // Daemons remove files during the walk.
			data, _ := os.ReadFile(path)
			searched += len(data)
			if bytes.Contains(data, raw) || bytes.Contains(data, line) {
				t.Errorf("%s holds the key of a task", path)
			}
		}
		return nil
	})
	if searched == 0 {
		t.Errorf("%s has no files", dir)
	}
}

// TestWorkloadAPI: two tasks with go-spiffe make one new connection after the other, and none fails
// while CAs, leaders and daemons are replaced around them.
func TestWorkloadAPI(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	program := testcluster.Program(t, "test/e2e/mtls")
	c := testcluster.New(t)
	managers := []*testcluster.Host{c.Host("m1"), c.Host("m2"), c.Host("m3")}
	m, w1, w2, w3 := managers[0], c.Host("w1"), c.Host("w2"), c.Host("w3")
	m.Ctl("swarm", "init")
	for _, h := range managers[1:] {
		h.Join(m.Token("manager"), m)
	}
	for _, h := range []*testcluster.Host{w1, w2, w3} {
		h.Join(m.Token("worker"), m)
	}
	new(six).awaitVoters(t, m, 3)
	m.Ctl("swarm", "update", "--trust-domain", mtlsDomain.Name())
	m.Ctl("zone", "update", "--bind-mount-add", program, "default")
	create := func(name string, h *testcluster.Host, command ...string) {
		m.Ctl(append([]string{"service", "create", "--detach", "--name", name, "--identity", "--constraint", "node.id==" + h.ID(),
			"--network", "host", "--mount", "type=bind,readonly,target=/srv/mtls,source=" + program, "host"}, command...)...)
		testcluster.AwaitRunning(t, m, name, 1)
	}
	address, services := testcluster.Address(8443), mtlsDomain.IDString()+"/zone/default/service/"
	create("server", w1, "/srv/mtls", "serve", address, services+"client")
	create("bystander", w3, "sleep", "1000")
	testcluster.Await(t, time.Minute, func() error {
		conn, err := net.Dial("tcp", address)
		if err == nil {
			conn.Close()
		}
		return err
	})
	client := mtlsClient{t: t, report: testcluster.Address(8444)}
	create("client", w2, "/srv/mtls", "call", address, services+"server", client.report)
	client.pid = awaitPids(t, client.report, 1)[0]
	ca := awaitOtherWorkloadCA(t, m, nil)
	client.awaitConnections(ca)
	expectKeyInNoFile(t, c.Dir, client.awaitAPI(1))

	t.Log("The CA is replaced while a node is down, and the leader dies after the first step.")
	nodes := m.Ctl("node", "ls")
	at := slices.IndexFunc(managers, func(h *testcluster.Host) bool {
		return regexp.MustCompile(` ` + h.Name + ` .*Leader`).MatchString(nodes)
	})
	if at < 0 {
		t.Fatalf("no manager leads:\n%s", nodes)
	}
	leader, m := managers[at], managers[(at+1)%3]
	admin := m.Invite("admin", "--role", "admin")
	w3.Kill()
	rotation := admin.Start("identity", "rotate", "--overlap", "0")
	client.awaitAPI(2)
	leader.Kill()
	ca = awaitOtherWorkloadCA(t, m, ca)
	if code := rotation.Wait(); code != 0 {
		t.Fatalf("identity rotate = %d, want 0:\n%s", code, rotation.Output())
	}
	client.awaitAPI(1)
	client.awaitConnections(ca)

	t.Log("The removal of a compromised node replaces the CA again.")
	if out, stderr, code := m.Try("node", "rm", "--force", "--compromised", "w3"); code != 0 || !strings.Contains(out+stderr, "workload CA") {
		t.Fatalf("node rm --compromised = %d, want 0 and a word on the workload CA:\n%s%s", code, out, stderr)
	}
	ca = awaitOtherWorkloadCA(t, m, ca)
	svid := client.awaitAPI(1)
	client.awaitConnections(ca)

	t.Log("Without managers, the API returns after the death of its process and of the daemon.")
	for _, h := range managers {
		h.Kill()
	}
	expectAPIAfter := func(pid int) {
		t.Helper()
		testcluster.Await(t, time.Minute, func() error {
			if slices.Contains(workloadAPIProcesses(), pid) {
				return errors.New("the old process of the API still exists")
			}
			return nil
		})
		if !client.awaitAPI(1).Certificates[0].Equal(svid.Certificates[0]) {
			t.Fatal("the API serves another SVID than before")
		}
		client.awaitConnections(ca)
	}
	expectAPIAfter(signalChild(t, w2, "internal-workload-api", syscall.SIGKILL))
	// must die with the daemon all the same
	stopped := signalChild(t, w2, "internal-workload-api", syscall.SIGSTOP)
	w2.Kill()
	w2.Start()
	expectAPIAfter(stopped)
	expectKeyInNoFile(t, c.Dir, svid)

	// A slow machine may let such short SVIDs expire, so the connections are not checked any more.
	t.Log("The managers return, and renew the SVID of the adopted task again and again.")
	for _, h := range managers {
		h.Start()
	}
	testcluster.AwaitSuccess(t, m, "swarm", "update", "--identity-ttl", "6s")
	keys := map[string]bool{string(svid.Certificates[0].RawSubjectPublicKeyInfo): true}
	testcluster.Await(t, time.Minute, func() error {
		if keys[string(client.awaitAPI(1).Certificates[0].RawSubjectPublicKeyInfo)] = true; len(keys) < 3 {
			return fmt.Errorf("the task has had %d keys, want 3", len(keys))
		}
		return nil
	})
}

func TestALockedManagerServesTheWorkloadAPI(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	m, mark := testcluster.New(t).Host("m1"), fmt.Sprintf("1000.%d", time.Now().UnixNano())
	key := regexp.MustCompile(`WDNKEY-\S+`).FindString(m.Ctl("swarm", "init", "--autolock", "--availability", "active"))
	m.Ctl("service", "create", "--name", "app", "--identity", "host", "sleep", mark)
	testcluster.AwaitRunning(t, m, "app", 1)
	task := mtlsClient{t: t, pid: awaitPids(t, mark, 1)[0]}
	m.Kill()
	m.Start()
	task.awaitAPI(1)
	m.CtlIn(key, "swarm", "unlock")
	testcluster.AwaitSuccess(t, m, "identity", "rotate")
	task.awaitAPI(2)
}
