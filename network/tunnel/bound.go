package tunnel

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"warden/internal/cgroups"
	"warden/internal/systemd"
)

// groupMax is the memory limit of a tunnel's process in bytes, including kernel memory. Above the
// limit the kernel kills the process, and its successor continues with the same key.
const groupMax = 512 << 20

// errOpen explains why a tunnel's process has no memory limit on a host without a usable cgroup.
var errOpen = errors.New("this host has no memory cgroup that Warden may write to")

// bound moves the process of a device into a memory cgroup of its own. It is idempotent.
func bound(dir, name string, process int) error {
	found, scoped, err := cgroups.Hierarchies()
	if scoped {
		unit := fmt.Sprintf("warden-tunnel-%d.scope", process)
		if own, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", process)); strings.Contains(string(own), "/"+unit) {
			return nil
		}
		return systemd.Enter(context.Background(), unit, "Warden tunnel "+name, process,
			map[string]any{"Slice": "system.slice", "Before": []string{systemd.Slice, "docker.service"}, "MemoryMax": uint64(groupMax)})
	}
	if found["memory"] == "" {
		return cmp.Or(err, errOpen)
	}
	path := filepath.Join(found["memory"], groupOf(dir, name))
	if err = cgroups.Make(path, "memory", cgroups.Limits{MemoryBytes: groupMax}); err == nil {
		err = cgroups.Set(filepath.Join(path, "cgroup.procs"), strconv.Itoa(process))
	}
	return err
}

// groupOf returns the name of a device's cgroup. dir is the folder of the device's socket.
func groupOf(dir, name string) string {
	sum := sha256.Sum256([]byte(dir))
	return fmt.Sprintf("warden-%x-%s", sum[:6], name)
}

// unbound removes the cgroup of a device, and kills any process in it. It does nothing if systemd
// manages the cgroups.
func unbound(dir, name string) error {
	found, scoped, _ := cgroups.Hierarchies()
	if scoped || found["memory"] == "" {
		return nil
	}
	return cgroups.Remove(filepath.Join(found["memory"], groupOf(dir, name)))
}

// Forget removes the sockets in dir and the cgroups of their processes; see unbound. It does not
// touch the devices, which may be gone or belong to another daemon.
func Forget(dir string) (failed error) {
	for _, name := range devices {
		socket := filepath.Join(dir, name)
		if _, err := os.Lstat(socket); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		err := unbound(dir, name)
		if err == nil {
			err = os.Remove(socket)
		}
		failed = errors.Join(failed, err)
	}
	return failed
}
