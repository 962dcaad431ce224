package main

import (
	"cmp"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// costlyAccounts is the number of accounts that the report prints. The saved file has all of them.
const costlyAccounts = 20

// A meter measures processor time. Each test program and each command runs in an account, which is
// a cgroup of version 2 without controllers. A cgroup counts all descendants, also daemons that
// detach themselves, guests, and processes that die with their PID namespace. The times of wait(2)
// would miss those.
//
// A process that moves to another cgroup of version 2 is not counted. Docker's containers do so,
// and on a host without cgroups of version 1, tasks do too. The report shows them as part of the
// rest.
//
// A nil meter measures nothing.
type meter struct {
	top    string        // the root of the hierarchy
	dir    string        // the cgroup that contains the accounts
	before time.Duration // the machine's processor time at the start
}

// cost is the processor time of one account.
type cost struct {
	name string
	used time.Duration
}

// newMeter returns nil if this process may not make a cgroup below its own.
func newMeter() *meter {
	top := "/sys/fs/cgroup"
	if _, err := os.Stat(filepath.Join(top, "cgroup.procs")); err != nil {
		top = filepath.Join(top, "unified") // beside the hierarchies of version 1
	}
	memberships, _ := os.ReadFile("/proc/self/cgroup")
	for line := range strings.Lines(string(memberships)) {
		own, isVersion2 := strings.CutPrefix(strings.TrimSpace(line), "0::")
		if !isVersion2 {
			continue
		}
		dir, err := os.MkdirTemp(filepath.Join(top, own), "testreport-")
		if err != nil {
			return nil
		}
		// Tests that run as other users read their own cgroup.
		_ = os.Chmod(dir, 0o755)
		return &meter{top: top, dir: dir, before: usage(top)}
	}
	return nil
}

// account returns the folder of the account with this name, for enter.
func (m *meter) account(name string) string {
	if m == nil {
		return ""
	}
	return filepath.Join(m.dir, url.PathEscape(name))
}

// enter moves a process into an account. If that fails, the process still runs, and its time counts
// where it was.
func enter(account string, pid int) {
	if account == "" {
		return
	}
	_ = os.Mkdir(account, 0o755)
	_ = os.WriteFile(filepath.Join(account, "cgroup.procs"), []byte(strconv.Itoa(pid)), 0)
}

// usage returns the processor time of a cgroup and its descendants.
func usage(group string) time.Duration {
	stat, _ := os.ReadFile(filepath.Join(group, "cpu.stat"))
	var microseconds int64
	_, _ = fmt.Sscanf(string(stat), "usage_usec %d", &microseconds)
	return time.Duration(microseconds) * time.Microsecond
}

// costs returns the time of each account, the largest first.
func (m *meter) costs() []cost {
	var all []cost
	entries, _ := os.ReadDir(m.dir)
	for _, e := range entries {
		if !e.IsDir() {
			continue
		}
		name, _ := url.PathUnescape(e.Name())
		all = append(all, cost{name, usage(filepath.Join(m.dir, e.Name()))})
	}
	slices.SortStableFunc(all, func(a, b cost) int { return cmp.Compare(b.used, a.used) })
	return all
}

// sums returns the time of all accounts, and the time that the machine spent outside them.
func (m *meter) sums() []cost {
	counted := usage(m.dir)
	sums := []cost{{"all test programs and commands", counted}}
	// An old kernel has no time for the root of the hierarchy.
	if rest := usage(m.top) - m.before - counted; rest > 0 {
		sums = append(sums, cost{"the rest of the machine, with Docker's containers", rest})
	}
	return sums
}

// print prints the costliest accounts and the sums. If b is not nil, it prints every account,
// beside its budget.
func (m *meter) print(out io.Writer, b budgets) {
	if m == nil {
		return
	}
	costs := m.costs()
	costliest := costs[:min(len(costs), costlyAccounts)]
	if b != nil {
		b.print(out, costs)
		costliest = nil
	}
	for _, c := range slices.Concat(costliest, m.sums()) {
		fmt.Fprintf(out, "cpu   %s  %.0fs\n", c.name, c.used.Seconds())
	}
}

// save writes a line for each sum and each account, with the seconds and the name.
func (m *meter) save(file string) error {
	if m == nil {
		return nil
	}
	var text strings.Builder
	for _, c := range slices.Concat(m.sums(), m.costs()) {
		fmt.Fprintf(&text, "%7.2f %s\n", c.used.Seconds(), c.name)
	}
	return save(file, text.String())
}

// close removes the accounts. An account stays if a process was left in it.
func (m *meter) close() {
	if m == nil {
		return
	}
	var groups []string
	_ = filepath.WalkDir(m.dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() {
			groups = append(groups, path)
		}
		return nil
	})
	for _, group := range slices.Backward(groups) {
		_ = os.Remove(group)
	}
}
