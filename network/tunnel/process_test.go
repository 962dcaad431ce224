package tunnel

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"warden"
)

// TestGoesFirst checks that all threads of a tunnel's process have the raised priority.
func TestGoesFirst(t *testing.T) {
	h := newHosts(t, 1)[0]
	tell([]*host{h}, 0)
	h.open()
	threads, _ := filepath.Glob("/proc/" + strconv.Itoa(processOf(h, devices[0])) + "/task/*/stat")
	if len(threads) == 0 {
		t.Fatal("no process encrypts")
	}
	for _, path := range threads {
		b, err := os.ReadFile(path)
		if err != nil {
			continue // the thread has exited
		}
		// The nice value is field 19 in proc(5). Count from field 3, after the name, which may
		// contain spaces.
		const nice = 19 - 3
		if got := strings.Fields(string(b[strings.LastIndex(string(b), ")")+1:]))[nice]; got != strconv.Itoa(priority) {
			t.Errorf("%s: nice %s, want %d", path, got, priority)
		}
	}
}

// TestPortComesFirst checks that a device listens on its port when Open returns, so that its first
// handshakes are not lost. If another program uses the port, Open reports that, and succeeds once
// the port is free.
func TestPortComesFirst(t *testing.T) {
	h := newHosts(t, 1)[0]
	h.in(func() error {
		at := &net.UDPAddr{Port: warden.TunnelPort}
		other, err := net.ListenUDP("udp4", at)
		if err != nil {
			return err
		}
		err = h.Open()
		other.Close()
		if want := "another program on this host uses UDP port 51820"; err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Open() with a taken port = %v, want %q", err, want)
		}
		if err := h.Open(); err != nil {
			return fmt.Errorf("Open() with a free port = %w", err)
		}
		if other, err = net.ListenUDP("udp4", at); err == nil {
			other.Close()
			t.Error("the port is free after Open")
		}
		return nil
	})
}
