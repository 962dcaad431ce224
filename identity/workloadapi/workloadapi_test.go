package workloadapi

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/spiffe/go-spiffe/v2/proto/spiffe/workload"
	"github.com/spiffe/go-spiffe/v2/svid/x509svid"
	spiffe "github.com/spiffe/go-spiffe/v2/workloadapi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"warden"
	"warden/executor"
	"warden/internal/running/protection"
	"warden/internal/sandbox"
	"warden/test/testcluster"
)

// The sources of go-spiffe receive a task's new SVID and bundle, even with the most and longest DNS
// names. Another task keeps its SVID.
func TestSourcesFollowUpdates(t *testing.T) {
	n := newNode(t)
	web, db := n.start("web"), n.start("db")
	source := must(spiffe.NewX509Source(n.ctx, spiffe.WithClientOptions(n.addr("web"))))
	defer source.Close()
	bundles := must(spiffe.NewBundleSource(n.ctx, spiffe.WithClientOptions(n.addr("web"))))
	defer bundles.Close()
	id, _, err := x509svid.Verify(must(source.GetX509SVID()).Certificates, bundles)
	if err != nil || id.String() != "spiffe://example.org/web" {
		t.Fatalf("Verify(the SVID of web) = %v, %v", id, err)
	}
	longest := strings.Repeat("a.", 126) + "a"
	next := newFiles("web", slices.Repeat([]string{longest}, warden.IdentityDNSMax+1)...)
	next.Bundle = append(next.Bundle, web.Bundle...)
	n.expect("web", n.update("web", next))
	testcluster.Until(n.t, "the sources have the update", func() bool {
		return bytes.Equal(must(source.GetX509SVID()).Certificates[0].Raw, joinBlocks(next.SVID)) &&
			len(must(bundles.GetX509BundleForTrustDomain(id.TrustDomain())).X509Authorities()) == 2
	})
	n.expect("db", db)
}

func TestBundlesAreSentWhenTheyChange(t *testing.T) {
	n := newNode(t)
	files := n.start("web")
	stream := must(workload.NewSpiffeWorkloadAPIClient(n.dial("web")).FetchX509Bundles(n.withHeader(), &workload.X509BundlesRequest{}))
	for i := range 3 {
		if got := must(stream.Recv()).Bundles["spiffe://example.org"]; !bytes.Equal(got, joinBlocks(files.Bundle)) {
			t.Fatalf("answer %d lacks the newest bundle", i)
		}
		renewed := newFiles("web")
		renewed.Bundle = files.Bundle
		n.expect("web", n.update("web", renewed))
		files = n.update("web", newFiles("web"))
	}
}

// A call is refused if it lacks the header `workload.spiffe.io: true`, is incomplete or too large,
// or names an unimplemented method.
func TestRefusals(t *testing.T) {
	n := newNode(t)
	n.expect("web", n.start("web")) // The child gets the identity a moment after the socket.
	conn := n.dial("web")
	for _, c := range []struct {
		method, header string
		bytes          int
		want           codes.Code
	}{
		{"FetchX509SVID", "", 0, codes.InvalidArgument},
		{"FetchX509SVID", "TRUE", 0, codes.InvalidArgument},
		{"FetchX509Bundles", "", 0, codes.InvalidArgument},
		{"FetchJWTSVID", "", 0, codes.InvalidArgument},
		{"FetchJWTSVID", "true", 0, codes.InvalidArgument},
		{"ValidateJWTSVID", "true", 0, codes.InvalidArgument},
		{"FetchWITSVID", "true", 0, codes.Unimplemented},
		{"FetchX509SVID", "true", messageMax, codes.ResourceExhausted},
		{"FetchX509SVID", strings.Repeat("x", headersMax), 0, codes.Internal},
	} {
		ctx := n.ctx
		if c.header != "" {
			ctx = metadata.AppendToOutgoingContext(ctx, "workload.spiffe.io", c.header)
		}
		err := conn.Invoke(ctx, "/SpiffeWorkloadAPI/"+c.method, &workload.JWTSVIDRequest{SpiffeId: strings.Repeat("x", c.bytes)}, &workload.X509SVIDResponse{})
		if status.Code(err) != c.want {
			t.Errorf("%s(header %.10q, %d bytes) = %v, want %v", c.method, c.header, c.bytes, err, c.want)
		}
	}
}

func TestMalformedFilesChangeNothing(t *testing.T) {
	n := newNode(t)
	files, good := n.start("web"), newFiles("web")
	n.expect("web", files)
	for name, bad := range map[string]executor.IdentityFiles{
		"no files":      {},
		"no SPIFFE ID":  {SVID: good.Bundle, Bundle: good.Bundle, Key: good.Key},
		"no bundle":     {SVID: good.SVID, Key: good.Key},
		"no key":        {SVID: good.SVID, Bundle: good.Bundle},
		"a huge bundle": {SVID: good.SVID, Bundle: bytes.Repeat(good.Bundle, 2000), Key: good.Key},
	} {
		if n.Update(n.ctx, "web", bad) == nil {
			t.Errorf("Update(%s) = nil, want an error", name)
		}
		n.expect("web", files)
	}
}

func TestAnSVIDHasOneSPIFFEID(t *testing.T) {
	files, key := newFiles("web"), must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	encode := func(der []byte) []byte { return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}) }
	withURIs := func(uris ...*url.URL) []byte {
		cert := &x509.Certificate{URIs: uris}
		return encode(must(x509.CreateCertificate(rand.Reader, cert, cert, key.Public(), key)))
	}
	id, web := &url.URL{Scheme: "spiffe", Host: "example.org", Path: "/web"}, &url.URL{Scheme: "https", Host: "example.org"}
	for name, c := range map[string]struct {
		svid []byte
		want bool
	}{
		"one ID":         {withURIs(id), true},
		"no certificate": {nil, false},
		"garbage":        {encode([]byte("x")), false},
		"no URI":         {withURIs(), false},
		"two IDs":        {withURIs(id, id), false},
		"another scheme": {withURIs(web), false},
	} {
		// The files are the SVID, the bundle, no key set, no tokens, and a key.
		_, err := parseCredentials(bytes.Join([][]byte{c.svid, files.Bundle, nil, nil, encode(nil)}, separator))
		if (err == nil) != c.want {
			t.Errorf("parseCredentials(%s) = %v, want success: %t", name, err, c.want)
		}
	}
}

// Starting a task again ends the streams of its former socket. Drop and Close end the streams and
// close the socket, and both may be repeated.
func TestReplaceDropAndClose(t *testing.T) {
	n := newNode(t)
	n.Drop("web")
	n.update("web", newFiles("web"))
	if childID() != 0 {
		t.Fatal("a child runs before the first task")
	}
	for _, end := range []func(){n.Close, func() { n.Drop("web") }} {
		n.start("web")
		first := must(watch(n.withHeader(), n.dial("web")))
		n.expect("web", n.start("web"))
		if _, err := first.Recv(); status.Code(err) != codes.Unavailable {
			t.Errorf("Recv() on a replaced socket = %v, want Unavailable", err)
		}
		second := must(watch(n.withHeader(), n.dial("web")))
		end()
		end()
		if _, err := second.Recv(); status.Code(err) != codes.Unavailable {
			t.Errorf("Recv() after the task's end = %v, want Unavailable", err)
		}
		testcluster.Until(n.t, "the socket is closed", func() bool {
			c, err := net.Dial("unix", n.path("web"))
			if err == nil {
				c.Close()
			}
			return errors.Is(err, syscall.ECONNREFUSED)
		})
		n.update("web", newFiles("web"))
	}
}

func TestTasksComeAndGo(t *testing.T) {
	n := newNode(t)
	n.start("stays")
	n.update("stays", newFiles("stays"))
	before := childFiles()
	var all sync.WaitGroup
	for i := range 8 {
		all.Go(func() {
			task := fmt.Sprint(i)
			for range 10 {
				n.start(task)
				n.start(task)
				if err := n.Update(n.ctx, task, newFiles(task)); err != nil {
					t.Errorf("Update(%s) = %v", task, err)
				}
				n.start(task)
				n.Drop(task)
			}
		})
	}
	all.Wait()
	testcluster.Until(n.t, "the child has closed the sockets", func() bool { return childFiles() == before })
}

func TestChildIsReplaced(t *testing.T) {
	for _, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP} {
		n := newNode(t)
		n.timing.Probe, n.timing.Answer = 10*time.Millisecond, 3*time.Second
		n.start("web")
		db := n.start("db")
		testcluster.Until(n.t, "the child answers", func() bool { return n.Update(n.ctx, "web", newFiles("web")) == nil })
		web := n.update("web", newFiles("web"))
		old := childID()
		if old == 0 || syscall.Kill(old, signal) != nil {
			t.Fatal("no child runs")
		}
		testcluster.Until(n.t, "the child is gone", func() bool { return childID() != old })
		n.expect("web", web)
		n.expect("db", db)
		n.Close()
	}
}

func TestOnlyUpdateWaitsForTheChild(t *testing.T) {
	n := newNode(t)
	n.timing.Answer = time.Hour
	n.expect("web", n.start("web"))
	child := must(os.FindProcess(childID()))
	defer child.Release()
	_ = child.Signal(syscall.SIGSTOP)
	testcluster.Until(n.t, "the child has stopped", func() bool {
		return !slices.ContainsFunc(must(filepath.Glob(ofChild("task/*/status"))), func(path string) bool {
			return !bytes.Contains(must(os.ReadFile(path)), []byte("(stopped)"))
		})
	})
	ctx, cancel := context.WithTimeout(n.ctx, 50*time.Millisecond)
	defer cancel()
	if n.Update(ctx, "web", newFiles("web")) == nil {
		t.Error("Update() = nil, although the child lacks the files")
	}
	n.start("db")
	n.Drop("db")
	time.AfterFunc(10*time.Millisecond, func() { _ = child.Kill() })
	n.expect("web", n.update("web", newFiles("web")))
}

func TestUpdateFailsIfNoChildStarts(t *testing.T) {
	n := newNode(t)
	working := program
	program = &sandbox.Program{Kind: sandbox.WorkloadAPI} // as if Main had not been called
	n.start("web")
	if err := n.Update(n.ctx, "web", newFiles("web")); warden.CodeOf(err) != warden.CodeUnavailable || n.ctx.Err() != nil {
		t.Errorf("Update() = %v, want unavailable", err)
	}
	n.Close()
	program = working
}

func TestIdleChildEnds(t *testing.T) {
	n := newNode(t)
	n.timing.Probe, n.timing.Idle = time.Millisecond, time.Millisecond
	for range 2 {
		n.expect("web", n.start("web"))
		n.Drop("web")
		testcluster.Until(n.t, "the child has ended", func() bool { return childID() == 0 })
	}
	if n.logged.Load() != 0 {
		t.Error("the end of an idle child was logged")
	}
}

// Every thread of the child runs as the dedicated user, without capabilities and under seccomp. The
// child has its own network, PID and IPC namespaces and an empty root, and is not dumpable.
func TestChildIsIsolated(t *testing.T) {
	n := newNode(t)
	n.expect("web", n.start("web"))
	if got := n.DroppedProtections(); len(got) > 0 {
		t.Errorf("DroppedProtections() = %v, want none", got)
	}
	ids := strings.Repeat("\t2147418112", 4)
	for _, path := range must(filepath.Glob(ofChild("task/*/status"))) {
		got := string(must(os.ReadFile(path)))
		for _, want := range []string{"Uid:" + ids, "Gid:" + ids, "Groups:\t \n", "CapPrm:\t0000000000000000", "NoNewPrivs:\t1", "Seccomp:\t2"} {
			if !strings.Contains(got, want) {
				t.Errorf("%s lacks %q", path, want)
			}
		}
	}
	for _, ns := range []string{"ns/net", "ns/pid", "ns/ipc"} {
		if must(os.Readlink(ofChild(ns))) == must(os.Readlink("/proc/self/"+ns)) {
			t.Errorf("the child shares %s with the daemon", ns)
		}
	}
	for _, dir := range []string{"root", "cwd", "root/.."} {
		if files, err := os.ReadDir(ofChild(dir)); err != nil || len(files) > 0 {
			t.Errorf("the child's %s holds %v, %v; want nothing", dir, files, err)
		}
	}
	if owner := must(os.Stat(ofChild("mem"))).Sys().(*syscall.Stat_t).Uid; owner != 0 {
		t.Errorf("the child's memory belongs to uid %d, so the child is dumpable", owner)
	}
}

// A container that was set up for release 0.4 maps the uid 1879048192, but no higher one.
func TestChildKeepsItsFormerUser(t *testing.T) {
	if !testcluster.InUserNamespace(t, 1879048192+1) {
		return
	}
	n := newNode(t)
	n.expect("web", n.start("web"))
	if got := n.DroppedProtections(); len(got) > 0 {
		t.Errorf("DroppedProtections() = %v, want none", got)
	}
	if got := string(must(os.ReadFile(ofChild("status")))); !strings.Contains(got, "Uid:\t1879048192\t") {
		t.Errorf("the child's status = %s, want the former uid", got)
	}
}

func TestChildAsNobodyIsReported(t *testing.T) {
	if !testcluster.InUserNamespace(t, 1<<16) {
		return
	}
	n := newNode(t)
	n.expect("web", n.start("web"))
	if got := n.DroppedProtections(); got[protection.WorkloadAPIUser] == "" {
		t.Errorf("DroppedProtections() = %v, want the child's user", got)
	}
}
