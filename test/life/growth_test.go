package life

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// room says by how much each measure of a host may exceed its value after the upgrade. The margin
// covers the tasks that move to the host, the history of ended tasks, a manager's duties as the
// leader, and the snapshots of raft. It does not depend on the number of events.
var room = map[string]int{
	"KiB on disk": 16 << 10,
	"files":       230,
	"KiB of heap": 12 << 10,
	"goroutines":  150,
	"open files":  80,
	"processes":   30,
	"mounts":      16,
	"devices":     12,
}

// judgeGrowth gives temporary growth three minutes to go away. Go collects garbage at least every
// two minutes.
func (s *story) judgeGrowth(facts) error { return within(3*time.Minute, s.hasNotGrown) }

func (s *story) hasNotGrown() error {
	if s.firstSizes == nil {
		s.firstSizes = map[*machine]map[string]int{}
	}
	var grown []error
	most := map[string]int{}
	for _, m := range filter(s.all, func(m *machine) bool { return !m.isRemoved }) {
		now, err := sizes(m)
		if err != nil {
			return fmt.Errorf("measuring %s: %w", m, err)
		}
		if s.firstSizes[m] == nil {
			s.firstSizes[m] = now
		}
		for _, name := range slices.Sorted(maps.Keys(room)) {
			first := s.firstSizes[m][name]
			if most[name] = max(most[name], now[name]-first); now[name] > first+room[name] {
				grown = append(grown, fmt.Errorf("%s has %d %s after %d events, and had %d", m, now[name], name, s.eventCount, first))
			}
		}
	}
	if len(grown) == 0 {
		s.note("largest growth of a host: %v", most)
	}
	return errors.Join(grown...)
}

// sizes measures a host and its daemon. It leaves out the volumes and the audit log, which are
// meant to grow.
func sizes(m *machine) (map[string]int, error) {
	size := map[string]int{}
	err := filepath.WalkDir(m.State(), func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if strings.HasSuffix(path, "/tasks/.volumes") || strings.HasSuffix(path, "/raft/audit") {
			return filepath.SkipDir
		}
		info, err := d.Info()
		if err == nil {
			size["files"]++
			size["KiB on disk"] += int(info.Sys().(*syscall.Stat_t).Blocks / 2)
		}
		return err
	})
	processes, _ := filepath.Glob(filepath.Join(m.Root(), "proc/[0-9]*"))
	mounts, mountsErr := os.ReadFile(filepath.Join(m.Root(), "proc/1/mountinfo"))
	devices, devicesErr := os.ReadFile(filepath.Join(m.Root(), "proc/1/net/dev"))
	metric, metricsErr := metrics(m)
	size["processes"] = len(processes)
	size["mounts"], size["devices"] = strings.Count(string(mounts), "\n"), strings.Count(string(devices), "\n")
	// The live heap at the last collection is computed from the goal of the next collection.
	size["KiB of heap"] = metric["go_memstats_next_gc_bytes"] * 100 / (100 + metric["go_gc_gogc_percent"]) >> 10
	size["goroutines"], size["open files"] = metric["go_goroutines"], metric["process_open_fds"]
	if metricsErr == nil && size["KiB of heap"]*size["goroutines"]*size["open files"] == 0 {
		metricsErr = errors.New("the metrics lack the daemon's heap, goroutines or open files")
	}
	return size, errors.Join(err, mountsErr, devicesErr, metricsErr)
}

func metrics(m *machine) (map[string]int, error) {
	dial := func(_ context.Context, _, address string) (net.Conn, error) { return m.Dial(address, callTime) }
	client := http.Client{Timeout: callTime, Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	reply, err := client.Get("http://127.0.0.1:" + metricsPort + "/metrics")
	if err != nil {
		return nil, err
	}
	defer reply.Body.Close()
	page, err := io.ReadAll(reply.Body)
	values := map[string]int{}
	for line := range strings.Lines(string(page)) {
		name, text, _ := strings.Cut(strings.TrimSpace(line), " ")
		if v, err := strconv.ParseFloat(text, 64); err == nil {
			values[name] = int(v)
		}
	}
	return values, err
}
