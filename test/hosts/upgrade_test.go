package hosts

import (
	"fmt"
	"net"
	"os"
	"testing"
	"time"
)

// TestUpgrade replaces a daemon of the last release. A connection to a task stays open, and the
// task then gets its names from a confined process.
func TestUpgrade(t *testing.T) {
	if _, err := os.Stat("old.deb"); err != nil {
		t.Skip("`make hosts` runs it, in a guest that has the last release")
	}
	t.Setenv("PATH", keptPrograms+":"+os.Getenv("PATH"))
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(shell(t, "wardenctl service ps --no-trunc echo || :; journalctl --output=cat --lines=80"))
		}
	})
	start := func(unit, programs string) {
		shell(t, `systemd-run --unit="$1" -p KillMode=process -p Delegate=yes "$2/warden" run --state-dir /var/lib/upgraded`, unit, programs)
		await(t, "", "wardenctl version")
	}
	shell(t, "dpkg-deb --extract old.deb /opt/old; if selinuxenabled; then restorecon -R /opt; fi")
	start("old", "/opt/old/usr/bin")
	shell(t, `wardenctl swarm init --availability active
		wardenctl network create back
		timeout 120 wardenctl service create --detach=false --name echo --network back --publish 7:7007 --stop-signal KILL \
			host busybox nc -ll -p 7007 -e cat`)
	await(t, "hello", "(echo hello; sleep 1) | timeout 5 busybox nc 10.9.0.1 7")
	conn, err := net.Dial("tcp", "10.9.0.1:7")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	echo := func(word string) {
		var got string
		_ = conn.SetDeadline(time.Now().Add(time.Minute))
		fmt.Fprintln(conn, word)
		if _, err := fmt.Fscanln(conn, &got); got != word {
			t.Fatalf("%s the upgrade, the connection gives %q, %v", word, got, err)
		}
	}
	echo("before")

	shell(t, "systemctl stop old")
	start("new", keptPrograms)
	await(t, "Seccomp:\t2", "cat /proc/$(pgrep -f '^warden internal-dns' || echo none)/status")
	await(t, "echo", "wardenctl service exec echo getent hosts echo")
	echo("after")
	wantNoWarning(t)
	shell(t, "wardenctl swarm leave --force; systemctl stop new")
}
