package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// patience is how long processes and other resources may take to disappear after the last test.
const patience = 10 * time.Second

// machine finds what the tests have left behind. A resource belongs to the run if it mentions the
// run's temporary folder. A resource that cannot mention a path belongs to the run if it did not
// exist before.
type machine struct {
	tmp    string
	before map[string]bool // nil if the resources of the whole machine do not count
}

func look(tmp string) machine { return machine{tmp, shared()} }

// awaitLeft waits up to patience for the leftovers to disappear, and returns those that remain.
func (m machine) awaitLeft(patience time.Duration) []string {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.After(patience); ; {
		found := m.left()
		if len(found) == 0 {
			return nil
		}
		select {
		case <-tick.C:
		case <-deadline:
			return found
		}
	}
}

func (m machine) left() []string {
	found := slices.Concat(m.processes(), m.mounts(), m.files())
	if m.before == nil {
		return found
	}
	after := shared()
	maps.DeleteFunc(after, func(name string, _ bool) bool { return m.before[name] })
	return append(found, slices.Sorted(maps.Keys(after))...)
}

// processes returns the processes that have the run's temporary folder in their environment or
// arguments. Finding them also covers the namespaces that are kept alive by a process instead of a
// mount.
func (m machine) processes() (found []string) {
	all, _ := filepath.Glob("/proc/[0-9]*")
	for _, proc := range all {
		line, _ := os.ReadFile(filepath.Join(proc, "cmdline"))
		env, _ := os.ReadFile(filepath.Join(proc, "environ"))
		if proc != fmt.Sprintf("/proc/%d", os.Getpid()) && (bytes.Contains(line, []byte(m.tmp)) || bytes.Contains(env, []byte(m.tmp))) {
			found = append(found, fmt.Sprintf("process %s: %q", filepath.Base(proc), strings.Fields(strings.ReplaceAll(string(line), "\x00", " "))))
		}
	}
	return found
}

func (m machine) mounts() (found []string) {
	list, _ := os.ReadFile("/proc/self/mountinfo")
	for line := range strings.Lines(string(list)) {
		if strings.Contains(line, m.tmp) {
			found = append(found, "mount "+strings.TrimSpace(line))
		}
	}
	return found
}

func (m machine) files() (found []string) {
	list, err := os.ReadDir(m.tmp)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		found = append(found, err.Error())
	}
	for _, e := range list {
		found = append(found, "file "+filepath.Join(m.tmp, e.Name()))
	}
	return found
}

// shared returns the resources that do not reveal their owner: named network namespaces, bridges
// and tunnels, empty cgroups of tasks, and the Docker Engine's objects. Tests replace it.
var shared = func() map[string]bool {
	all := map[string]bool{}
	namespaces, _ := filepath.Glob("/run/netns/*")
	for _, n := range namespaces {
		all["network namespace "+n] = true
	}
	links, _ := filepath.Glob("/sys/class/net/*")
	for _, l := range links {
		// Skip veth devices. They belong to containers, which are reported separately.
		if name := filepath.Base(l); !strings.HasPrefix(name, "veth") {
			all["network device "+name] = true
		}
	}
	for _, pattern := range []string{"/sys/fs/cgroup/warden-*", "/sys/fs/cgroup/*/warden-*", "/sys/fs/cgroup/unified/testreport-*/*/warden-*"} {
		groups, _ := filepath.Glob(pattern)
		for _, g := range groups {
			if isEmpty(g) {
				all["cgroup "+g] = true
			}
		}
	}
	for noun, args := range map[string][]string{"container": {"ps", "-a", "--format", "{{.ID}} {{.Image}} {{.Names}}"},
		"Docker network": {"network", "ls", "--format", "{{.Name}}"}, "volume": {"volume", "ls", "-q"}, "image": {"image", "ls", "--format", "{{.Repository}}:{{.Tag}} {{.ID}}"}} {
		out, err := exec.Command("docker", args...).Output()
		if err != nil {
			continue // without an engine, there are no leftovers in it
		}
		for line := range strings.Lines(string(out)) {
			all[noun+" "+strings.TrimSpace(line)] = true
		}
	}
	return all
}

// isEmpty reports whether a cgroup and its descendants contain no process.
func isEmpty(group string) bool {
	empty := true
	_ = filepath.WalkDir(group, func(path string, _ fs.DirEntry, err error) error {
		if err == nil && filepath.Base(path) == "cgroup.procs" {
			b, _ := os.ReadFile(path)
			empty = empty && len(b) == 0
		}
		return nil
	})
	return empty
}
