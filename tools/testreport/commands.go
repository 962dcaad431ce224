package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
)

// command is a program to run.
type command struct {
	name string // for messages; the arguments are so long that they would crowd out the failures
	dir  string
	argv []string
	env  []string // added to the environment of all commands
	// account receives the command's processor time; see meter.
	account string
	// isCheck marks a command that runs no tests. Its error quotes the end of its output, since no
	// failed test shows the reason.
	isCheck bool
}

// start starts all lanes at once. A lane runs its commands one after the other, also after a
// failure. The returned reader merges their standard outputs line by line, and ends when the last
// command has ended. wait returns the errors of the failed commands.
func start(lanes [][]command, env []string) (output io.Reader, wait func() error) {
	r, w := io.Pipe()
	errs := make([]error, len(lanes))
	var all sync.WaitGroup
	for i, lane := range lanes {
		all.Go(func() {
			for _, c := range lane {
				if err := c.run(env, w); err != nil {
					errs[i] = errors.Join(errs[i], fmt.Errorf("running %s: %w", c.name, err))
				}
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

// run runs the command, and passes each line of its output to out in a single write. It adds the
// command's name to each event of `go test -json`.
func (c command) run(env []string, out io.Writer) error {
	cmd := exec.Command(c.argv[0], c.argv[1:]...)
	cmd.Dir, cmd.Stderr = c.dir, os.Stderr
	cmd.Env = slices.Concat(cmd.Environ(), env, c.env)
	pipe, err := cmd.StdoutPipe()
	if c.isCheck {
		cmd.Stderr = cmd.Stdout
	}
	if err == nil {
		err = startWithSlack(cmd)
	}
	if err != nil {
		return err
	}
	enter(c.account, cmd.Process.Pid)
	var printed []string
	for lines := bufio.NewReader(pipe); ; {
		line, _ := lines.ReadString('\n')
		if line == "" {
			break
		}
		line = strings.TrimSuffix(line, "\n")
		if c.isCheck {
			printed = append(printed, line)
		} else if fields, isEvent := strings.CutPrefix(line, "{"); isEvent {
			line = fmt.Sprintf(`{"Command":%q,%s`, c.name, fields)
		}
		// A write fails only after the report has failed. The command's output must still be
		// drained.
		_, _ = io.WriteString(out, line+"\n")
	}
	if err := cmd.Wait(); err != nil {
		return fmt.Errorf("%w%s", err, lastOf(printed, logLines))
	}
	return nil
}
