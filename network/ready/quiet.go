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

const (
	quietTime  = 500 * time.Millisecond // how long Quiet requires no new connection to arrive
	quietPause = 50 * time.Millisecond  // interval between polls
)

// Quiet waits until a task can be stopped without a client noticing. That is the case when the task
// has received no new TCP connection for 500 ms, no handshake is in progress, and its program has
// accepted all connections. Connections from the task to itself also count.
//
// path is the path of the task's network namespace and is needed only at the start. Errors:
// CodeInternal if the kernel's tables cannot be read, or ctx.Err().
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

// passiveOpens returns how many incoming TCP connections a network namespace has received. counters
// is the namespace's /proc/net/snmp, which has one line of names and one line of values for TCP.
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
	return 0, fmt.Errorf("%s has no TCP counter PassiveOpens", counters.Name())
}

// waiting reports whether any connection is in an accept queue or lacks the final ACK of its
// handshake. If that ACK was lost, the client already considers itself connected, and the kernel
// repeats its SYN-ACK after a second.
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
