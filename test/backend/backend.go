// Package backend runs the servers that the tests of discovery talk to: a real etcd, any other
// program, and small servers of a test's own. All of them listen on loopback and end with the test.
package backend

import (
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"warden/test/testcluster"
)

// Need skips the test unless the program is installed, and with -short.
func Need(t testing.TB, program string) {
	testcluster.Need(t, program)
	if testing.Short() {
		t.Skip("takes too long for -short: `make test-programs` runs it")
	}
}

// Launch runs a program until the test ends, and shows the program's log if the test fails.
func Launch(t testing.TB, program string, args ...string) {
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd := exec.Command(program, args...)
	cmd.Env, cmd.Stdout, cmd.Stderr = []string{"PATH=" + os.Getenv("PATH")}, log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
		testcluster.ShowLog(t, program, log.Name())
	})
}

// Etcd starts an etcd that serves clients at the URLs. It does not wait for the server.
func Etcd(t testing.TB, urls string, args ...string) {
	Need(t, "etcd")
	peer := "http://" + testcluster.Address(12380)
	Launch(t, "etcd", append(args, "--data-dir", t.TempDir(), "--listen-client-urls", urls, "--advertise-client-urls", urls,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", "default="+peer)...)
}

// Serve calls handle for each connection to the returned address. cut closes the open connections.
func Serve(t testing.TB, handle func(net.Conn)) (address string, cut func()) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var open sync.Map
	var accepting sync.WaitGroup
	accepting.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			open.Store(c, nil)
			go func() { defer open.Delete(c); defer c.Close(); handle(c) }()
		}
	})
	cut = func() { open.Range(func(c, _ any) bool { c.(net.Conn).Close(); return true }) }
	t.Cleanup(func() { l.Close(); accepting.Wait(); cut() })
	return l.Addr().String(), cut
}

// Tarpit reads from the connection, and never answers.
func Tarpit(c net.Conn) { io.Copy(io.Discard, c) }

// Relay passes the connection on to the address.
func Relay(c net.Conn, address string) {
	far, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	go func() { io.Copy(far, c); far.Close() }()
	io.Copy(c, far)
}
