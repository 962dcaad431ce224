package hosttasks

import (
	"net/netip"
	"testing"

	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func TestMountedID(t *testing.T) {
	for line, want := range map[string]string{
		"71 60 8:1 /var/lib/warden/tasks/docker/abc/gate.sock /.warden/gate ro - ext4 /dev/sda1 rw\n": "abc",
		"71 60 8:1 /docker/abc/gate.sock//deleted /.warden/gate ro - ext4 /dev/sda1 rw\n":             "abc",
		"71 60 8:1 /.warden/gate /data ro - ext4 /dev/sda1 rw\n":                                      "",
	} {
		if got := mountedID([]byte(line)); got != want {
			t.Errorf("mountedID(%q) = %q, want %q", line, got, want)
		}
	}
}

func TestOverlap(t *testing.T) {
	daemon := netip.MustParseAddrPort("[::ffff:10.0.0.1]:2377")
	for task, want := range map[string]bool{
		"10.0.0.1:2377": true, "0.0.0.0:2377": true, "[::]:2377": true, "127.0.0.1:2377": false, "10.0.0.1:2378": false,
	} {
		if got := overlap(netip.MustParseAddrPort(task), daemon); got != want {
			t.Errorf("overlap(%s, %s) = %t, want %t", task, daemon, got, want)
		}
	}
}
