package taskspec

import (
	"slices"

	"warden"
)

// How a running task reacts to a new version of a secret or config.
const (
	OnChangeRestart = "restart" // the task is replaced
	OnChangeSignal  = "signal"  // its file is replaced, and its program gets a signal
	OnChangeNone    = "none"    // its file is replaced
	OnChangeCommand = "command" // its file is replaced, and the reload command runs in the task
)

// unhandled are signals that no program can handle.
var unhandled = []string{"SIGKILL", "SIGSTOP"}

// checkOnChange applies the rules of p's apply version. p is nil on a node, which accepts every
// value that it knows.
func (f File) checkOnChange(p *Placement) error {
	known := []string{"", OnChangeRestart, OnChangeSignal, OnChangeNone}
	if p == nil || p.ApplyVersion >= warden.ReloadVersion {
		known = append(known, OnChangeCommand)
	}
	const hint = "write on-change=restart, on-change=signal:HUP, on-change=command or on-change=none"
	switch name := warden.Clip(f.Secret); {
	case !slices.Contains(known, f.OnChange):
		return warden.Hint(invalid("on-change of %q is %q", name, warden.Clip(f.OnChange)), hint)
	case f.OnChange != OnChangeSignal && f.Signal != "":
		return warden.Hint(invalid("%q has a signal without on-change=signal", name), hint)
	case f.OnChange != OnChangeSignal:
		return nil
	case f.Signal == "":
		return warden.Hint(invalid("on-change=signal of %q names no signal", name), hint)
	case SignalNumber(f.Signal) == 0:
		return warden.Hint(invalid("on-change of %q: the signal %q does not exist", name, warden.Clip(f.Signal)), "use a name as HUP or SIGHUP, or a number")
	case slices.Contains(unhandled, f.Signal):
		return warden.Hint(invalid("on-change of %q: no program can handle %s", name, f.Signal), "on-change=restart replaces the tasks")
	}
	return nil
}
