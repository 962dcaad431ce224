package e2e

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"warden/test/testca"
	"warden/test/testcluster"
)

// dockerAt returns a function that runs the docker command with the variables of an `export` line.
func dockerAt(t *testing.T, export string) func(args ...string) (string, error) {
	env := append(strings.Fields(strings.TrimPrefix(export, "export ")), "DOCKER_CONFIG="+t.TempDir())
	if !strings.HasPrefix(env[0], "DOCKER_HOST=") {
		t.Fatalf("%q does not set DOCKER_HOST", export)
	}
	return func(args ...string) (string, error) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		cmd := exec.CommandContext(ctx, "docker", args...)
		cmd.Env, cmd.Stdin = env, strings.NewReader("value")
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
}

// TestDockerAccess reaches a cluster with the docker command in every way, while its managers come
// and go.
func TestDockerAccess(t *testing.T) {
	t.Parallel()
	testcluster.Need(t, "docker")
	c := testcluster.New(t)
	says := func(docker func(...string) (string, error), want string, args ...string) {
		t.Helper()
		testcluster.Await(t, time.Minute, func() error {
			if out, _ := docker(args...); !strings.Contains(out, want) {
				return fmt.Errorf("docker %s = %q, want %q", strings.Join(args, " "), out, want)
			}
			return nil
		})
	}
	listens := func(address string, want bool) {
		t.Helper()
		testcluster.Await(t, time.Minute, func() error {
			conn, err := net.Dial("tcp", address)
			if err == nil {
				conn.Close()
			}
			if (err == nil) != want {
				return fmt.Errorf("dialling %s = %v, want a listener: %t", address, err, want)
			}
			return nil
		})
	}

	root, port1, port2 := testca.New(t, "root"), testcluster.Address(2376), testcluster.Address(2376)
	ip2, _, _ := net.SplitHostPort(port2)
	files, run := root.Issue("m2", testca.Server(ip2)).Folder(root), filepath.Join(c.Dir, "run")
	socket := filepath.Join(run, "docker.sock")
	m1 := c.Host("m1", "--docker-listen", port1)
	m2 := c.Host("m2", "--docker-listen", port2, "--docker-socket", socket, "--tls-cert", files+"/cert.pem", "--tls-key", files+"/key.pem", "--tls-ca", files+"/ca.pem")
	key := unlockKeyText.FindString(m1.Ctl("swarm", "init", "--autolock", "--advertise-addr", m1.Address))
	m2.Join(m1.Token("worker"), m1)
	listens(port2, false)

	// The socket has the local socket's mode and group, and is guarded like it.
	var local, own syscall.Stat_t
	if syscall.Stat(m2.Sock, &local) != nil || syscall.Stat(socket, &own) != nil || own.Mode != local.Mode || own.Gid != local.Gid {
		t.Errorf("the socket has mode %o and group %d, want %o and %d", own.Mode, own.Gid, local.Mode, local.Gid)
	}
	m1.Ctl("zone", "update", "--bind-mount-add", run, "default")
	m1.Ctl("service", "create", "--detach", "--no-resolve-image", "--name", "mounts", "--restart-condition", "none", "--mount", "type=bind,source="+run+",target=/mnt", "host", "true")
	testcluster.AwaitOutput(t, m1, "does not allow tasks to mount "+socket, "service", "ps", "--no-trunc", "mounts")

	alice, folder := m1.Invite("alice", "--role", "admin"), filepath.Join(c.Dir, "alice")
	overTLS := dockerAt(t, alice.Line("context", "export", "--docker", "alice", folder))
	says(overTLS, "m2", "node", "ls")
	serve := alice.Start("docker", "serve", "--socket", filepath.Join(c.Dir, "serve.sock"))
	testcluster.Await(t, time.Minute, func() error { _, err := os.Stat(filepath.Join(c.Dir, "serve.sock")); return err })
	forwarded := dockerAt(t, "DOCKER_HOST=unix://"+filepath.Join(c.Dir, "serve.sock"))
	says(forwarded, "m2", "node", "ls")

	// The port closes with the lock, and the forwarder finds the manager again.
	m1.Stop()
	m1.Start()
	listens(port1, false)
	m1.CtlIn(key, "swarm", "unlock")
	says(overTLS, "m2", "node", "ls")
	says(forwarded, "m2", "node", "ls")

	// After its promotion, m2 serves the clients of the user's own CA.
	testcluster.AwaitSuccess(t, m1, "node", "promote", "m2")
	bob := dockerAt(t, "DOCKER_HOST=tcp://"+port2+" DOCKER_TLS_VERIFY=1 DOCKER_CERT_PATH="+root.Issue("Bob").Folder(root))
	says(bob, "--subject 'CN=bob,O=acme'", "node", "ls")
	m1.Ctl("operator", "create", "bob", "--role", "admin", "--subject", "CN=Bob,O=Acme")
	for name, docker := range map[string]func(...string) (string, error){"socket": dockerAt(t, "DOCKER_HOST=unix://"+socket), "bob": bob, "serve": forwarded} {
		says(docker, "m1", "node", "ls")
		if out, err := docker("secret", "create", name, "-"); err != nil {
			t.Errorf("docker secret create %s = %v: %s", name, err, out)
		}
	}
	for object, actor := range map[string]string{"socket": "uid:0", "bob": "bob CN=bob,O=acme", "serve": "alice"} {
		testcluster.AwaitOutput(t, m1, actor, "audit", "ls", "--object", object, "--format", "{{.Operator}} {{.KeyID}}")
	}

	// The removal of a manager changes the API CA, and one command refreshes the folder.
	testcluster.AwaitSuccess(t, m1, "node", "demote", "m2")
	listens(port2, false)
	if out := m1.Ctl("node", "rm", "--force", "m2"); !strings.Contains(out, "needs the new ca.pem") {
		t.Errorf("node rm = %q, want a line about ca.pem", out)
	}
	says(overTLS, "unknown authority", "node", "ls")
	testcluster.AwaitSuccess(t, alice, "context", "export", "--docker", "alice", folder)
	says(overTLS, "m1", "node", "ls")
	says(forwarded, "m1", "node", "ls")
	if got := m1.Line("operator", "ls", "--format", "{{.Keys}}"); got != "1 renewing, 1 exported\n1 subject" {
		t.Errorf("operator ls = %q", got)
	}

	serve.Interrupt()
	if code := serve.Wait(); code != 0 || !strings.HasPrefix(serve.Output(), "export DOCKER_HOST=unix://"+c.Dir) {
		t.Errorf("docker serve = exit %d: %s", code, serve.Output())
	}
	m2.Stop()
	for _, path := range []string{socket, filepath.Join(c.Dir, "serve.sock")} {
		if _, err := os.Lstat(path); err == nil {
			t.Errorf("%s is left", path)
		}
	}
}
