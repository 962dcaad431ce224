package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
)

// start starts all shell commands at once. The returned reader merges their standard outputs line
// by line, and ends when the last command has ended. wait returns the errors of the failed
// commands.
func start(commands, env []string) (output io.Reader, wait func() error) {
	r, w := io.Pipe()
	errs := make([]error, len(commands))
	var all sync.WaitGroup
	for i, command := range commands {
		all.Go(func() {
			if err := runCommand(command, env, w); err != nil {
				// The command's text is so long that it would crowd the failed tests out of the
				// last lines of output.
				errs[i] = fmt.Errorf("running command %d of %d: %w", i+1, len(commands), err)
			}
		})
	}
	go func() { // ends with the last command
		all.Wait()
		w.Close()
	}()
	return r, func() error {
		r.Close()
		all.Wait()
		return errors.Join(errs...)
	}
}

// runCommand runs a shell command, and passes each line of its output to out in a single write.
func runCommand(command string, env []string, out io.Writer) error {
	cmd := exec.Command("sh", "-c", command)
	cmd.Env, cmd.Stderr = env, os.Stderr
	pipe, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return err
	}
	for lines := bufio.NewReader(pipe); ; {
		line, _ := lines.ReadBytes('\n')
		if len(line) == 0 {
			return cmd.Wait()
		}
		if line[len(line)-1] != '\n' {
			line = append(line, '\n')
		}
		// A write fails only after the report has failed. The command's output must still be
		// drained.
		_, _ = out.Write(line)
	}
}
