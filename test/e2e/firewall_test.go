package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"warden/test/bed"
)

// needFirewalls returns the folder into which `make setup` puts the files of ufw and firewalld.
func needFirewalls(t *testing.T) string {
	t.Helper()
	files, err := filepath.Abs("../../bin/firewalls")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(files); err != nil {
		t.Skipf("needs the files of ufw and firewalld (`make setup`): %v", err)
	}
	return files
}

// unpack gives a host the files of the firewalls, as if their packages were installed there. What
// the host changes of its settings is on a tmpfs.
const unpack = `mount -t tmpfs t "$0" && mkdir "$0/etc" "$0/work" "$0/local" && mount --rbind /usr/local "$0/local" &&
mount -t overlay o -o "lowerdir=$1/usr:/usr" /usr && mount --rbind "$0/local" /usr/local &&
mount -t overlay o -o "lowerdir=$1/etc:/etc,upperdir=$0/etc,workdir=$0/work" /etc && `

// firewalls start one on a host, with the defaults of its Debian package but for the ports that
// docs/operate/install.md has operators open.
var firewalls = []struct{ program, start, reload string }{
	{"ufw", `ufw allow 2377/tcp && ufw allow 51820:51821/udp && ufw --force enable`, "ufw reload"},
	{"firewalld", `mkdir -p /run/dbus && mount -t tmpfs t /run/dbus &&
mount -t tmpfs t /var/log && dbus-daemon --system --fork --nopidfile && { firewalld --nofork --nopid >"$0"/firewalld.log 2>&1 & } &&
for i in $(seq 300); do firewall-cmd --state && break; sleep 0.1; done
firewall-cmd --permanent --add-port=2377/tcp --add-port=51820-51821/udp && firewall-cmd --reload`, "firewall-cmd --reload"},
}

// TestBesideFirewalls: behind the firewalls of Debian, published ports answer as they do with
// Docker, and a firewall that is loaded anew breaks no connection. A rule of the operator holds.
func TestBesideFirewalls(t *testing.T) {
	t.Parallel()
	files := needFirewalls(t)
	_, hosts, client := dualBed(t)
	m := hosts[0]
	reloads := map[*bed.Host]string{}
	for i, f := range firewalls {
		h := hosts[i+1]
		if out, err := h.Run("sh", "-c", unpack+f.start, t.TempDir(), files); err != nil {
			t.Fatalf("starting %s: %v\n%s", f.program, err, out)
		}
		reloads[h] = f.reload
	}
	serve(m, "web", 3, "-p", "80:80")
	// TCP sends again what a firewall drops while it is loaded: see docs/operate/install.md
	client.Patience(time.Minute)
	var held []func() error
	inBothFamilies(t, client, "tcp", hosts, 80, 3)
	for _, h := range hosts {
		held = append(held, client.Hold(h.At(bed.IPv4, 80)), client.Hold(h.At(bed.IPv6, 80)))
	}
	for h, reload := range reloads {
		end := client.Load(h.IP + ":80")
		if out, err := h.Run("sh", "-c", reload); err != nil {
			t.Errorf("%s: %v\n%s", reload, err, out)
		}
		inBothFamilies(t, client, "tcp", []*bed.Host{h}, 80, 3)
		if l := end(); l.Failures > 0 {
			t.Errorf("load during %s: %d failures, answers %v\n%s", reload, l.Failures, l.Answers, strings.Join(l.Failed, "\n"))
		}
	}
	for i, end := range held {
		if err := end(); err != nil {
			t.Errorf("a connection by way of %s: %v", hosts[i/2].Name, err)
		}
	}
	awaitNoProblems(t, m)

	// A firewalld that owns its table lets tasks through in no other way.
	for _, settings := range []string{"", "--permanent"} {
		if out, err := hosts[2].Run("sh", "-c", "firewall-cmd "+settings+" --zone=trusted --query-interface=wd+"); err != nil {
			t.Errorf("firewall-cmd %s: the zone trusted lacks Warden's devices: %v\n%s", settings, err, out)
		}
	}
	client.Patience(time.Second)
	for _, f := range bed.Families {
		if out, err := hosts[1].Run("sh", "-c", "ufw route reject from "+client.IPOf(f)); err != nil {
			t.Fatalf("ufw route reject: %v\n%s", err, out)
		}
		if a, err := client.Call("tcp", hosts[1].At(f, 80)); err == nil {
			t.Errorf("an %s client that ufw rejects got the answer %v", f, a)
		}
	}
}
