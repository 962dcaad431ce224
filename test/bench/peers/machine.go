package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// onDisk refuses a folder in memory: there an fsync costs nothing.
func onDisk(dir string) error {
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		return err
	}
	if s.Type == unix.TMPFS_MAGIC || s.Type == unix.RAMFS_MAGIC {
		return fmt.Errorf("%s is in memory: name a folder on a disk with -dir", dir)
	}
	return nil
}

func cpuModel() string {
	b, _ := os.ReadFile("/proc/cpuinfo")
	for line := range strings.Lines(string(b)) {
		if k, v, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(k) == "model name" {
			return strings.TrimSpace(v)
		}
	}
	return "unknown processor"
}

// watchLoad returns a function that tells which share of all cores others took since, steal
// included, as a number from 0 to 1. What this program's processes took counts once they have been
// waited for.
func watchLoad() func() float64 {
	start, busy, own := time.Now(), busyCPU(), ownCPU()
	return func() float64 {
		cores := float64(len(cpus()))
		share := ((busyCPU() - busy) - (ownCPU() - own)).Seconds() / time.Since(start).Seconds() / cores
		return max(0, share)
	}
}

// cpus returns the lines of /proc/stat that are of one core each.
func cpus() (lines []string) {
	b, _ := os.ReadFile("/proc/stat")
	for line := range strings.Lines(string(b)) {
		if strings.HasPrefix(line, "cpu") && !strings.HasPrefix(line, "cpu ") {
			lines = append(lines, line)
		}
	}
	return lines
}

// busyCPU returns the time that all cores were not idle, but for what the kernel's own threads
// took: they mostly work for whoever is measured.
func busyCPU() (sum time.Duration) {
	for _, line := range cpus() {
		for i, word := range strings.Fields(line)[1:] {
			// not idle, iowait; guest is in user
			if n, err := strconv.Atoi(word); err == nil && i < 8 && i != 3 && i != 4 {
				sum += time.Duration(n) * userHZ
			}
		}
	}
	all, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, path := range all {
		if parent, used := readStat(path); parent == "2" { // a child of kthreadd
			sum -= used
		}
	}
	return sum
}

// processCPU returns the CPU time that a running process has used.
func processCPU(pid int) time.Duration {
	_, used := readStat(fmt.Sprintf("/proc/%d/stat", pid))
	return used
}

// readStat returns the parent and the CPU time of a process, or nothing if the process has ended.
func readStat(path string) (parent string, used time.Duration) {
	b, _ := os.ReadFile(path)
	words := strings.Fields(string(b[bytes.LastIndexByte(b, ')')+1:]))
	if len(words) < 13 {
		return "", 0
	}
	for _, word := range words[11:13] { // utime, stime
		if n, err := strconv.Atoi(word); err == nil {
			used += time.Duration(n) * userHZ
		}
	}
	return words[1], used
}

const userHZ = time.Second / 100

func ownCPU() (sum time.Duration) {
	for _, who := range []int{syscall.RUSAGE_SELF, syscall.RUSAGE_CHILDREN} {
		var r syscall.Rusage
		if syscall.Getrusage(who, &r) == nil {
			sum += time.Duration(r.Utime.Nano() + r.Stime.Nano())
		}
	}
	return sum
}

// procBytes returns a size, such as "VmRSS:", from a file of a process in /proc.
func procBytes(pid int, file, name string) (float64, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(b)) {
		if words := strings.Fields(line); len(words) > 1 && words[0] == name {
			n, err := strconv.ParseFloat(words[1], 64)
			return n * 1024, err
		}
	}
	return 0, errors.New("this kernel does not say " + name)
}
