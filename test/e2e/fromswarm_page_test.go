package e2e

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	ggcr "github.com/google/go-containerregistry/pkg/registry"

	"warden/test/bed"
	"warden/test/testcluster"
)

// shopImage serves /data on port 8080, as a user who is not root. It has no program but /busybox.
const shopImage = "127.0.0.1:5999/shop:1"

// TestMoveFromSwarm follows the page on the two hosts of a real Swarm. It moves a stack, goes back,
// moves the stack again, and dissolves the Swarm. The stack changes its data at each stop.
func TestMoveFromSwarm(t *testing.T) {
	t.Parallel()
	bed.NeedEngine(t)
	testcluster.Need(t, "docker", "busybox", "age", "curl")
	b := bed.New(t)
	// Swarm forbids live restore.
	hosts := b.Hosts([]string{"m1", "w1"}, bed.WithSystem(""), bed.WithEngine("--live-restore=false"), bed.WithArgs("--executor", "auto"))
	m1, w1, page := hosts[0], hosts[1], openPage(t, "start/from-swarm.md", hosts)
	page.text = strings.ReplaceAll(page.text, "registry.example/shop:1", shopImage)
	// A careless copy adds or drops a final newline.
	canary := rand.Text()
	secret, config := canary+"\n\xff\n", "currency = \"€\""
	pushShop(t, w1, hosts)
	startSwarmShop(t, page, secret, config)

	// Both clusters use w1's engine, and only one of them may run the shop at a time.
	inShop := func(script string) string {
		t.Helper()
		return shell(t, w1, "/", "docker exec $(docker ps -qf volume=/data) /busybox sh -ec '"+script+"'")
	}
	const describe = `cd /data; stat -c "%n %u:%g %a" . *; sha256sum * /run/secrets/api-key /shop.conf`
	var want string
	sell := func(orders int) {
		t.Helper()
		want = inShop(fmt.Sprintf("cd /data; rm -f *; echo %d orders >orders; umask 77; head -c 99999 /dev/urandom >receipt-%[1]d; %s",
			orders, describe))
	}
	follow := func(headings ...string) {
		t.Helper()
		for _, heading := range headings {
			page.run(heading)
		}
		if got := inShop(describe); got != want {
			t.Fatalf("after %q, the shop has\n%s\nwant\n%s", headings, got, want)
		}
		awaitShell(t, m1, "curl -fsS -m 5 "+w1.IP+"/orders")
	}
	const stop, start = "4. Stop the stack in Swarm", "5. Start the stack in Warden"

	sell(41)
	if !strings.Contains(want, fmt.Sprintf("%x", sha256.Sum256([]byte(secret)))) {
		t.Fatalf("the shop has\n%s\nwant the sum of the secret", want)
	}
	follow("1. Start Warden beside Swarm", "2. Copy labels, configs and secrets", "3. Check the stack")
	follow(stop, start)
	sell(42)
	follow("The way back")
	sell(43)
	// The second restore also says how to get the replaced data back.
	page.text = strings.NewReplacer("41 orders", "43 orders", "Restored volume", "…\nRestored volume").Replace(page.text)
	follow(stop, start)
	before := shell(t, w1, "/", "docker ps -q")
	follow("6. Leave the Swarm")
	if after := shell(t, w1, "/", "docker ps -q"); after != before {
		t.Errorf("w1 runs %q after it has left the Swarm, want %q", after, before)
	}

	// From outside, the bed's folder shows the disks and logs of daemons and engines, but no tmpfs.
	for text, isStored := range map[string]bool{canary: false, "43 orders": true} {
		if files, _ := exec.Command("grep", "-rlF", text, b.Dir, page.dir).Output(); (len(files) > 0) != isStored {
			t.Errorf("the files with %q are %q, want some: %t", text, files, isStored)
		}
	}
}

// pushShop builds shopImage on one host, and serves it on the loopback device of all hosts.
func pushShop(t *testing.T, builder *bed.Host, hosts []*bed.Host) {
	t.Helper()
	server := &http.Server{Handler: ggcr.New(ggcr.Logger(log.New(io.Discard, "", 0)))}
	t.Cleanup(func() { server.Close() })
	for _, h := range hosts {
		l, err := h.Listen("127.0.0.1:5999")
		if err != nil {
			t.Fatal(err)
		}
		go server.Serve(l) // ends with the server
	}
	shell(t, builder, t.TempDir(), `set -e; install "$(command -v busybox)" .; install -d -o 999 -g 998 -m 750 data
tar -c busybox data | docker import -c 'USER 999:998' \
	-c 'CMD ["/busybox", "sh", "-c", "trap exit TERM; httpd -f -p 8080 -h /data & wait"]' - `+shopImage+"; docker push "+shopImage)
}

// startSwarmShop makes a Swarm of m1 and w1, and waits until it runs the page's stack.yml.
//
// To try Swarm's routing mesh on a machine without IPVS, run the test with test/vm/vm.sh. In that
// guest, first load ip_vs, ip_vs_rr and br_netfilter, and set net.ipv4.ip_forward.
func startSwarmShop(t *testing.T, page *manualPage, secret, config string) {
	t.Helper()
	_, file, _ := strings.Cut(page.text, "```yaml\n")
	file, _, _ = strings.Cut(file, "```")
	ofSwarm := file
	if _, err := os.Stat("/proc/net/ip_vs"); err != nil {
		t.Log("Swarm publishes the port in host mode, because its routing mesh needs a kernel with IPVS")
		ofSwarm = strings.NewReplacer(`"80:8080"`, "{published: 80, target: 8080, mode: host}",
			"deploy:", "deploy:\n      endpoint_mode: dnsrr").Replace(file)
	}
	for name, text := range map[string]string{"stack.yml": file, "swarm.yml": ofSwarm, "secret": secret, "config": config} {
		if err := os.WriteFile(filepath.Join(page.dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	m1, w1 := page.hosts["m1"], page.hosts["w1"]
	shell(t, m1, "/", "set -e; hostname m1; ssh w1 hostname w1; docker swarm init --advertise-addr "+m1.IP+
		"; ssh w1 docker swarm join --token $(docker swarm join-token -q worker) "+m1.Address())
	awaitShell(t, m1, "docker node update --label-add disk=ssd w1")
	shell(t, m1, page.dir, "set -e; docker secret create api-key secret; docker config create shop.conf config; rm secret config; "+
		"docker stack deploy -c swarm.yml shop")
	awaitShell(t, m1, "curl -sS -m 5 "+w1.IP)
}

// awaitShell repeats a command line until it succeeds.
func awaitShell(t *testing.T, h *bed.Host, line string) {
	t.Helper()
	testcluster.Await(t, 2*limit, func() error {
		_, err := h.Shell("/", line)
		return err
	})
}
