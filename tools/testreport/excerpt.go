package main

import (
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
)

const (
	saidFirst  = 3  // first messages of a failed test, which show its setup
	saidLast   = 12 // last messages, which show why it failed
	saidBelow  = 3  // lines of a message after its first
	logLines   = 15 // last lines of a log
	saidBytes  = 300
	saidIndent = "\n      "
)

var (
	// where matches the start of a test's message, a race report or a panic.
	where = regexp.MustCompile(`^\s*(\S+\.go:\d+: |WARNING: DATA RACE|panic: |fatal error: )`)
	// logHeading matches the start of a message with a log, as testcluster.ShowLog prints it.
	logHeading = regexp.MustCompile(`^\S+\.go:\d+: log of .*:$`)
)

// said returns the end of each log that a test has printed, and then the test's first and last
// messages, one per line. It also keeps the end of a multi-line message, because a failed program
// prints its reason there.
func said(lines []string) string {
	var all [][]string // the lines of each message
	for _, l := range lines {
		switch text := strings.TrimSpace(l); {
		case where.MatchString(l):
			all = append(all, []string{text})
		case len(all) > 0 && text != "" && !strings.HasPrefix(text, "---") && !strings.HasPrefix(text, "==="):
			all[len(all)-1] = append(all[len(all)-1], text)
		}
	}
	var s strings.Builder
	isLog := func(message []string) bool { return logHeading.MatchString(message[0]) }
	for _, message := range all {
		if isLog(message) {
			s.WriteString(saidIndent + cut(message[0]) + lastOf(message[1:], logLines))
		}
	}
	all = slices.DeleteFunc(all, isLog)
	for i, message := range all {
		if left := len(all) - saidFirst - saidLast; left > 0 && i >= saidFirst && i < saidFirst+left {
			if i == saidFirst {
				fmt.Fprintf(&s, "%s… %d more …", saidIndent, left)
			}
			continue
		}
		s.WriteString(saidIndent + cut(message[0]) + lastOf(message[1:], saidBelow))
	}
	return s.String()
}

// keptLogs returns the end of each daemon's log in the tests' temporary folder. A test binary that
// panics or times out runs no cleanups, so its tests neither print these logs nor remove them.
func keptLogs(tmp string) string {
	var s strings.Builder
	dir := os.DirFS(tmp)
	for _, pattern := range []string{"*/*/log", "*/*.log"} {
		names, _ := fs.Glob(dir, pattern)
		for _, name := range names {
			if log, err := fs.ReadFile(dir, name); err == nil {
				fmt.Fprintf(&s, "log   %s/%s%s\n", tmp, name, lastOf(strings.Split(strings.TrimSpace(string(log)), "\n"), logLines))
			}
		}
	}
	return s.String()
}

// lastOf returns the last n lines, each indented on a new line.
func lastOf(lines []string, n int) string {
	var s strings.Builder
	for _, l := range lines[max(0, len(lines)-n):] {
		s.WriteString(saidIndent + "  " + cut(l))
	}
	return s.String()
}

// cut truncates a line to saidBytes.
func cut(l string) string { return l[:min(len(l), saidBytes)] }

// reason returns the last message of a skipped test.
func reason(lines []string) string {
	for _, line := range slices.Backward(lines) {
		l := strings.TrimSpace(line)
		if l != "" && !strings.HasPrefix(l, "---") && !strings.HasPrefix(l, "===") {
			return l
		}
	}
	return "gave no reason"
}
