package taskspec

import (
	"slices"
	"strconv"
	"strings"
)

// signals lists Linux's signals by number. Tasks run on Linux, so the numbers of the system that
// runs wardenctl do not count.
var signals = []string{1: "SIGHUP", "SIGINT", "SIGQUIT", "SIGILL", "SIGTRAP", "SIGABRT", "SIGBUS", "SIGFPE",
	"SIGKILL", "SIGUSR1", "SIGSEGV", "SIGUSR2", "SIGPIPE", "SIGALRM", "SIGTERM", "SIGSTKFLT",
	"SIGCHLD", "SIGCONT", "SIGSTOP", "SIGTSTP", "SIGTTIN", "SIGTTOU", "SIGURG", "SIGXCPU",
	"SIGXFSZ", "SIGVTALRM", "SIGPROF", "SIGWINCH", "SIGIO", "SIGPWR", "SIGSYS"}

// The range of real-time signals as the C library numbers them. The library reserves the kernel's
// first two. Init systems in images use a real-time signal as their stop signal.
const (
	realTimeMin = 34
	realTimeMax = 64
)

// SignalNumber returns the number of a signal by its name, such as "SIGTERM" or "SIGRTMIN+3"; 0 for
// one that does not exist.
func SignalNumber(name string) int {
	if offset, ok := strings.CutPrefix(name, "SIGRTMIN"); ok {
		n, err := strconv.Atoi(strings.TrimPrefix(offset, "+"))
		if offset == "" {
			n, err = 0, nil
		}
		if err != nil || n < 0 || realTimeMin+n > realTimeMax || offset != "" && offset[0] != '+' {
			return 0
		}
		return realTimeMin + n
	}
	return max(0, slices.Index(signals, name))
}

// SignalName returns the canonical name of a signal, such as SIGTERM for term, TERM or 15.
func SignalName(s string) string {
	s = strings.ToUpper(strings.TrimSpace(s))
	if n, err := strconv.Atoi(s); err == nil {
		switch {
		case n > 0 && n < len(signals):
			return signals[n]
		case n == realTimeMin:
			return "SIGRTMIN"
		case n > realTimeMin && n <= realTimeMax:
			return "SIGRTMIN+" + strconv.Itoa(n-realTimeMin)
		}
		return s
	}
	if s != "" && !strings.HasPrefix(s, "SIG") {
		s = "SIG" + s
	}
	return s
}
