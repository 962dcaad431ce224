package workloadapi

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/spiffe/go-spiffe/v2/proto/spiffe/workload"
	spiffe "github.com/spiffe/go-spiffe/v2/workloadapi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"warden/executor"
	"warden/internal/sensitive"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) {
	Main(os.Args)
	leaktest.Main(m)
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// newFiles returns an SVID for spiffe://example.org/NAME from a new CA.
func newFiles(name string, dns ...string) executor.IdentityFiles {
	encode := func(kind string, der []byte) []byte { return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}) }
	caKey, key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)), must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	end := time.Now().Add(time.Hour)
	ca := &x509.Certificate{NotAfter: end, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	leaf := &x509.Certificate{NotAfter: end, KeyUsage: x509.KeyUsageDigitalSignature, DNSNames: dns, URIs: []*url.URL{must(url.Parse("spiffe://example.org/" + name))}}
	return executor.IdentityFiles{
		SVID:   encode("CERTIFICATE", must(x509.CreateCertificate(rand.Reader, leaf, ca, key.Public(), caKey))),
		Bundle: encode("CERTIFICATE", must(x509.CreateCertificate(rand.Reader, ca, ca, caKey.Public(), caKey))),
		Key:    sensitive.New(encode("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(key)))),
	}
}

// node is a Server with a folder for the sockets of its tasks. The tests do not run in parallel, so
// the test process has at most one child.
type node struct {
	*Server
	t      *testing.T
	ctx    context.Context
	dir    string
	logged atomic.Int64 // lines
}

func newNode(t *testing.T) *node {
	if os.Getuid() != 0 {
		t.Skip("only root can isolate the child")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	n := &node{t: t, ctx: ctx, dir: t.TempDir()}
	n.Server = New(slog.New(slog.NewTextHandler(n, nil)))
	t.Cleanup(n.Close)
	return n
}

func (n *node) Write(line []byte) (int, error) {
	n.logged.Add(1)
	return n.t.Output().Write(line)
}

func (n *node) path(task string) string { return filepath.Join(n.dir, task) }

func (n *node) addr(task string) spiffe.ClientOption {
	return spiffe.WithAddr("unix://" + n.path(task))
}

// start serves a task on a new socket, and wipes the key at once, as the agent may.
func (n *node) start(task string) executor.IdentityFiles {
	os.Remove(n.path(task))
	l := must(net.ListenUnix("unix", &net.UnixAddr{Name: n.path(task)}))
	l.SetUnlinkOnClose(false)
	defer l.Close()
	files := newFiles(task)
	n.Serve(task, must(l.File()), files)
	files.Key.Wipe()
	return files
}

func (n *node) update(task string, files executor.IdentityFiles) executor.IdentityFiles {
	n.t.Helper()
	if err := n.Update(n.ctx, task, files); err != nil {
		n.t.Fatalf("Update(%s) = %v", task, err)
	}
	return files
}

// expect checks that a new client of the task gets the SVID in files. The client checks the key.
func (n *node) expect(task string, files executor.IdentityFiles) {
	n.t.Helper()
	svid, err := spiffe.FetchX509SVID(n.ctx, n.addr(task))
	if err != nil {
		n.t.Fatalf("FetchX509SVID(%s) = %v", task, err)
	}
	if !bytes.Equal(svid.Certificates[0].Raw, joinBlocks(files.SVID)) {
		n.t.Fatalf("FetchX509SVID(%s) = another certificate, for %s", task, svid.ID)
	}
}

func (n *node) dial(task string) *grpc.ClientConn {
	c := must(grpc.NewClient("unix://"+n.path(task), grpc.WithTransportCredentials(insecure.NewCredentials())))
	n.t.Cleanup(func() { c.Close() })
	return c
}

func (n *node) withHeader() context.Context {
	return metadata.AppendToOutgoingContext(n.ctx, "workload.spiffe.io", "true")
}

// watch calls FetchX509SVID, and reads the first answer.
func watch(ctx context.Context, c *grpc.ClientConn) (grpc.ServerStreamingClient[workload.X509SVIDResponse], error) {
	stream, err := workload.NewSpiffeWorkloadAPIClient(c).FetchX509SVID(ctx, &workload.X509SVIDRequest{})
	if err == nil {
		_, err = stream.Recv()
	}
	return stream, err
}

// childID returns the process ID of the child, or 0.
func childID() int {
	for _, path := range must(filepath.Glob("/proc/[0-9]*/status")) {
		if text, _ := os.ReadFile(path); strings.Contains(string(text), fmt.Sprintf("\nPPid:\t%d\n", os.Getpid())) {
			return must(strconv.Atoi(filepath.Base(filepath.Dir(path))))
		}
	}
	return 0
}

func ofChild(file string) string { return fmt.Sprintf("/proc/%d/%s", childID(), file) }

func childFiles() int { return len(must(os.ReadDir(ofChild("fd")))) }
