package tunnel

import (
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"
)

// dataOf returns the size of a process's data segment in MiB, including untouched pages. This is
// the size that RLIMIT_DATA limits.
func dataOf(t *testing.T, process int) (mib int) {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", process))
	for line := range strings.Lines(string(status)) {
		if n, _ := fmt.Sscanf(line, "VmData: %d kB", &mib); n == 1 {
			return mib >> 10
		}
	}
	t.Errorf("process %d has ended: %v", process, err)
	return 0
}

// TestAllClose checks that the tunnel processes survive, with little extra memory, when thousands
// of connections end at once.
func TestAllClose(t *testing.T) {
	const (
		crowd = 4500
		// more is the allowed growth in MiB. A busy machine needs about 230. Without the budget,
		// the growth is 500 or more.
		more = 350
	)
	hosts := connected(t, 2)
	from, to := hosts[0], hosts[1]
	var l net.Listener
	to.in(func() (err error) { l, err = net.Listen("tcp4", to.own()+":80"); return err })
	defer l.Close()
	var open sync.WaitGroup
	open.Add(crowd)
	go func() { // ends with l
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() { // ends when the client disconnects
				defer open.Done()
				defer c.Close()
				_, _ = io.Copy(c, c)
			}()
		}
	}()
	var all []net.Conn
	from.in(func() error {
		for range crowd {
			c, err := net.Dial("tcp4", l.Addr().String())
			if err != nil {
				return err
			}
			all = append(all, c)
		}
		return nil
	})
	processes := []int{processOf(from, devices[0]), processOf(to, devices[0])}
	before := []int{dataOf(t, processes[0]), dataOf(t, processes[1])}
	for _, c := range all {
		go func() { // ends at once
			_, _ = io.WriteString(c, "line\n")
			c.Close()
		}()
	}
	ended := make(chan struct{})
	go func() { // ends with the last connection
		open.Wait()
		close(ended)
	}()
	most := make([]int, 2)
	for tick := time.NewTicker(10 * time.Millisecond); ; {
		for i, p := range processes {
			most[i] = max(most[i], dataOf(t, p)-before[i])
		}
		select {
		case <-ended:
			if t.Logf("the processes took %v MiB more", most); max(most[0], most[1]) > more {
				t.Errorf("the processes took %v MiB more, want at most %d", most, more)
			}
			return
		case <-tick.C:
		case <-t.Context().Done():
			return
		}
	}
}
