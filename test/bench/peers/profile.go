package main

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/pprof"
	"syscall"
	"time"
)

// profileEnv names the folder of -profile in this process and its children.
const profileEnv = "WARDEN_PEERS_PROFILE"

// keepProfiles profiles this child, if -profile asks for that. At each SIGUSR1, it saves the CPU
// profile since the last signal and the heap, as STEP-NAME.cpu and STEP-NAME.heap.
func keepProfiles(name string) {
	dir := os.Getenv(profileEnv)
	if dir == "" {
		return
	}
	asked := make(chan os.Signal, 1)
	signal.Notify(asked, syscall.SIGUSR1)
	go func() { // ends with the process
		for {
			var cpu, heap bytes.Buffer
			started := pprof.StartCPUProfile(&cpu)
			<-asked
			pprof.StopCPUProfile()
			step, err := os.ReadFile(filepath.Join(dir, "step"))
			path := filepath.Join(dir, string(step)+"-"+name)
			if err := errors.Join(started, err, pprof.WriteHeapProfile(&heap), os.WriteFile(path+".cpu", cpu.Bytes(), 0o644), os.WriteFile(path+".heap", heap.Bytes(), 0o644)); err != nil {
				fmt.Fprintln(os.Stderr, "saving profiles:", err)
			}
		}
	}()
}

// saveProfiles has the processes of the cluster save their profiles of a step that has just ended.
func (c *cluster) saveProfiles(step string) {
	dir := os.Getenv(profileEnv)
	if dir == "" || products[c.product].program != "" {
		return
	}
	if err := os.WriteFile(filepath.Join(dir, "step"), []byte(c.product+"-"+step), 0o644); err != nil {
		fmt.Fprintln(os.Stderr, "saving profiles:", err)
	}
	if c.nodes != nil {
		c.nodes.cmd.Process.Signal(syscall.SIGUSR1)
	}
	for _, m := range c.managers {
		if m.cmd != nil {
			m.cmd.Process.Signal(syscall.SIGUSR1)
		}
	}
	time.Sleep(2 * time.Second) // Give the processes time to write their profiles.
}

// childLogger returns a logger that discards everything. With -profile, it prints warnings.
func childLogger(name string) *slog.Logger {
	if os.Getenv(profileEnv) == "" {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})).With("process", name)
}
