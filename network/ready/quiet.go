package ready

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/internal/netns"
)

// Times of Quiet.
const (
	quietTime  = 500 * time.Millisecond // without a new connection
	quietPause = 50 * time.Millisecond  // between two looks
)

// Quiet returns when no new TCP connection has come to a task for 500 ms, none is being made, and its program has taken all that came: then it can
// be told to stop, and no caller notices. Connections that the task makes to itself count too. netns is a path that opens the task's network namespace;
// it is needed at the beginning alone. Errors: CodeInternal where the kernel does not tell; that of ctx when it ends before.
func Quiet(ctx context.Context, path string) error {
	const op = "waiting for a task's last connection"
	var counters *os.File
	if err := netns.Do(path, func() (err error) {
		counters, err = os.Open("/proc/thread-self/net/snmp")
		return err
	}); err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	defer counters.Close()
	tables, err := openTables(path)
	if err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	defer tables.close()
	tick := time.NewTicker(quietPause)
	defer tick.Stop()
	var last uint64
	var since time.Time
	for {
		looked := time.Now()
		came, err := passiveOpens(counters)
		if err != nil {
			return warden.Recode(warden.CodeInternal, op, err)
		}
		if came != last || since.IsZero() || tables.waiting() {
			last, since = came, time.Now()
		}
		if looked.Sub(since) >= quietTime {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// passiveOpens returns how many TCP connections have come to a network namespace, whose /proc/net/snmp the file is: a line of names, and one
// of values.
func passiveOpens(counters *os.File) (uint64, error) {
	b := make([]byte, 16<<10)
	n, err := counters.ReadAt(b, 0)
	if n == 0 {
		return 0, err
	}
	var names []string
	for line := range strings.Lines(string(b[:n])) {
		words := strings.Fields(line)
		if len(words) == 0 || words[0] != "Tcp:" {
			continue
		}
		if names == nil {
			names = words
			continue
		}
		for i, name := range names {
			if name == "PassiveOpens" && i < len(words) {
				return strconv.ParseUint(words[i], 10, 64)
			}
		}
	}
	return 0, fmt.Errorf("%s does not count connections", counters.Name())
}

// waiting tells whether connections wait for their program to take them, or for the caller's last packet of the handshake. Where that was lost, the caller
// takes itself for connected, and the kernel asks for it again after a second.
func (t tables) waiting() bool {
	found := false
	for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
		_ = t.list(family, unix.IPPROTO_TCP, 1<<stateListen|1<<stateSynReceived|1<<stateNewSynReceived, func(s socket) bool {
			found = found || s.state != stateListen || s.queue > 0
			return !found
		})
	}
	return found
}
