package bed_test

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"warden/test/bed"
	"warden/test/testcluster"
)

// TestGuardedNetwork checks that names, virtual IPs and published ports work in a guarded zone,
// also after a signed change and while the daemons are away.
func TestGuardedNetwork(t *testing.T) {
	t.Parallel()
	b, dir := bed.New(t), t.TempDir()
	hosts := b.Hosts([]string{"m1", "w1", "w2", "m2"})
	m, w1, w2, client := hosts[0], hosts[1], hosts[2], b.Client("client")
	b.Echo(w1, w2, client)
	m.Ctl("swarm", "init")

	key, zoneKey := filepath.Join(dir, "signer"), filepath.Join(dir, "zone.key")
	if out, err := exec.Command("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key).CombinedOutput(); err != nil {
		t.Fatalf("ssh-keygen: %v\n%s", err, out)
	}
	sign := func(command string, args ...string) string {
		t.Helper()
		flags := []string{"--guard-dir", filepath.Join(dir, "charters"), "--sign-key", key}
		return strings.TrimSpace(m.Ctl(append(append(flags, strings.Fields(command)...), args...)...))
	}
	pin := sign("zone guard vault --key-out", zoneKey)
	for _, w := range hosts[1:3] {
		w.Ctl("swarm", "join", "--guard", pin, "--guard-key", zoneKey, "--token", m.Token("--zone", "vault", "worker"), m.Address())
	}
	b.AwaitReady(m, 3)
	sign("network create --zone vault --internal --subnet 172.29.0.0/24 back")
	sign("network create --zone vault front")
	const create = "service create --detach --zone vault --constraint node.hostname=="
	sign(create+"w1 --name db --network name=back,alias=postgres --hostname pg-{{.Task.Slot}} host", bed.EchoPath, "serve", "db", "80")
	sign(create+"w2 --name app --network back --network front --publish 8080:80 --publish published=8081,target=81,mode=host host", bed.EchoPath, "serve", "app", "80", "81", "82")
	client.Serve("far", "80")

	var db, app []*bed.Server
	testcluster.Await(t, limit, func() error {
		if db, app = w1.Servers("db"), w2.Servers("app"); len(db) == 0 || len(app) == 0 {
			return fmt.Errorf("not all tasks run:\n%s%s", m.Ctl("service", "ps", "db"), m.Ctl("service", "ps", "app"))
		}
		return nil
	})
	reaches := func(call func(network, address string) (bed.Answer, error), network, address, server string) {
		t.Helper()
		testcluster.Await(t, limit, func() error {
			if a, err := call(network, address); err != nil || a.Server != server {
				return fmt.Errorf("Call(%s, %s) = %+v, %v, want an answer of %s", network, address, a, err, server)
			}
			return nil
		})
	}
	works := func() {
		t.Helper()
		for _, name := range []string{"db", "postgres", "pg-1", "tasks.db.back", "db.svc.warden.internal"} {
			reaches(app[0].Call, "tcp", name+":80", "db")
		}
		for _, from := range []*bed.Host{client, w1, w2} {
			for _, address := range []string{w1.IP + ":8080", w2.IP + ":8080", w2.IP + ":8081"} {
				reaches(from.Call, "tcp", address, "app")
			}
		}
		reaches(app[0].Call, "tcp", client.IP+":80", "far")
		if a, err := db[0].Call("tcp", client.IP+":80"); err == nil {
			t.Errorf("the task of an internal network reaches the outside: %+v", a)
		}
	}
	works()
	// Only the rules of a guarded node hide a calling node behind this address.
	if a, err := w2.Call("tcp", w1.IP+":8080"); a.Caller != "169.254.3.1" {
		t.Errorf("Call() through another node = %+v, %v, want the caller 169.254.3.1", a, err)
	}
	w1.Kill()
	w2.Kill()
	works()
	w1.Start()
	w2.Start()

	// The running task gets the port of a new order.
	sign("service update --detach --publish-add 8082:82/udp app")
	reaches(client.Call, "udp", w1.IP+":8082", "app")
	reaches(w2.Call, "udp", w1.IP+":8082", "app")
	works()

	// A node has one session, so one of the two managers must relay the question.
	hosts[3].Ctl("swarm", "join", "--token", m.Token("manager"), m.Address())
	for _, via := range []*bed.Host{m, hosts[3]} {
		testcluster.AwaitSuccess(t, via, "--guard-dir", filepath.Join(dir, "charters"), "zone", "verify", "--hosts", "w1,w2", "vault")
	}
}
