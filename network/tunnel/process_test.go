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

// TestGoesFirst: all threads of the process that encrypts go before the programs of the host.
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
			continue // it has ended
		}
		const nice = 19 - 3 // proc(5), after the name, which may have spaces
		if got := strings.Fields(string(b[strings.LastIndex(string(b), ")")+1:]))[nice]; got != strconv.Itoa(priority) {
			t.Errorf("%s: nice %s, want %d", path, got, priority)
		}
	}
}

// TestPortComesFirst: a device has its port when Open returns, so that its first handshakes are not lost. If another program has the port, Open says so,
// and works once the port is free.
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
