//go:build wardentest

package main

import (
	"bytes"
	"context"
	"encoding/gob"
	"os"
	"os/signal"
	"strings"
	"syscall"
)

// This file lets the test build run many command lines in one process. The tests run thousands of
// commands, and starting the program takes several times as long as running one command.
// testcluster.Tool sends the commands and reads the results.

func init() {
	if os.Args[0] == "wardenctl-for-many-commands" {
		// The goroutine that runs init is locked to its thread, which would slow the commands down.
		// A new goroutine therefore runs the commands, and init blocks so that main never starts.
		go runCommands() // ends the process
		select {}
	}
}

// runCommands reads command lines from standard input, runs one after the other as main does, and
// writes their results to standard output. It ends the process when the input ends. SIGTERM
// interrupts the current command, so that a test sees the output of a command that hangs.
func runCommands() {
	interrupted, _ := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	in, out := gob.NewDecoder(os.Stdin), gob.NewEncoder(os.Stdout)
	for {
		var command struct {
			Args  []string
			Stdin string
		}
		if in.Decode(&command) != nil {
			os.Exit(0)
		}
		var stdout, stderr bytes.Buffer
		ctx, cancel := context.WithCancel(interrupted)
		code := run(ctx, command.Args, strings.NewReader(command.Stdin), &stdout, &stderr)
		cancel()
		if out.Encode(struct {
			Stdout, Stderr string
			Code           int
		}{stdout.String(), stderr.String(), code}) != nil {
			os.Exit(1)
		}
	}
}
