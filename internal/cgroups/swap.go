package cgroups

import (
	"io/fs"
	"path"
	"strings"
)

// CanSwap reports whether the kernel may write this process's memory to swap. If it may, v2 reports
// whether a limit on the process's cgroup could prevent that. host is the root file system.
//
// No setting of cgroup v1 counts as protection. When the whole host is short of memory, the kernel
// swaps in spite of memory.swappiness=0 and of memory.memsw.limit_in_bytes.
func CanSwap(host fs.FS) (can, v2 bool) {
	read := func(name string) string {
		data, _ := fs.ReadFile(host, name)
		return strings.TrimSpace(string(data))
	}
	if has, _ := HasSwap(host); !has {
		return false, false
	}
	for line := range strings.Lines(read("proc/self/cgroup")) {
		own, unified := strings.CutPrefix(strings.TrimSpace(line), "0::/")
		// The limit of a cgroup also holds for its descendants.
		for dir := path.Clean("/" + own); unified; dir, unified = path.Dir(dir), dir != "/" {
			limit := read(path.Join("sys/fs/cgroup", dir, "memory.swap.max"))
			if limit == "0" {
				return false, false
			}
			v2 = v2 || limit != ""
		}
	}
	return true, v2
}

// SwapEscapes reports whether the host has swap that the memory limits below the cgroup dir do not
// count. host is the root file system.
func SwapEscapes(host fs.FS, dir string) bool {
	has := func(name string) bool {
		_, err := fs.Stat(host, path.Join(".", dir, name))
		return err == nil
	}
	limitsMemory := has("memory.max") || has("memory.limit_in_bytes")
	limitsSwap := has("memory.swap.max") || has("memory.memsw.limit_in_bytes")
	swaps, _ := HasSwap(host)
	return limitsMemory && !limitsSwap && swaps
}

// HasSwap reports whether the host uses a swap device or file. host is the root file system.
func HasSwap(host fs.FS) (bool, error) {
	swaps, err := fs.ReadFile(host, "proc/swaps")
	// The first line is a heading.
	return strings.Contains(strings.TrimSpace(string(swaps)), "\n"), err
}
