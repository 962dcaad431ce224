package taskspec

import (
	"cmp"
	"slices"
	"time"

	"warden"
)

// Health describes a health check, like Docker's HEALTHCHECK. An empty or zero field takes the
// image's value, or else the default.
type Health struct {
	// Test is HealthNone alone, HealthCommand followed by a command, or HealthShell followed by a
	// shell command line.
	Test          []string
	Interval      time.Duration // from the end of a check to the next
	Timeout       time.Duration // for one check
	StartPeriod   time.Duration // failures in this time after the start do not count
	StartInterval time.Duration // replaces Interval during StartPeriod, until a check succeeds
	Retries       uint32        // consecutive failures that make the task unhealthy
}

// Kinds of tests.
const (
	HealthNone    = "NONE"
	HealthCommand = "CMD"
	HealthShell   = "CMD-SHELL"
)

// Defaults of a health check, as in Docker.
const (
	HealthInterval      = 30 * time.Second
	HealthTimeout       = 30 * time.Second
	HealthRetries       = 3
	HealthStartInterval = 5 * time.Second
)

// Bounds of a health check.
const (
	healthTestMax    = 16 << 10 // bytes of a command
	healthTimeMin    = time.Millisecond
	healthTimeMax    = 8784 * time.Hour
	healthRetriesMax = 1_000_000
)

// Over returns h with its unset fields taken from image. Pure.
func (h Health) Over(image Health) Health {
	if len(h.Test) == 0 {
		h.Test = image.Test
	}
	h.Interval, h.Timeout = cmp.Or(h.Interval, image.Interval), cmp.Or(h.Timeout, image.Timeout)
	h.StartPeriod, h.StartInterval = cmp.Or(h.StartPeriod, image.StartPeriod), cmp.Or(h.StartInterval, image.StartInterval)
	h.Retries = cmp.Or(h.Retries, image.Retries)
	return h
}

// Command returns the command that a check runs, or nil if there is no check. shell is the image's
// shell; empty selects the default shell. Pure.
func (h Health) Command(shell []string) []string {
	switch {
	case len(h.Test) < 2:
		return nil
	case h.Test[0] == HealthCommand:
		return slices.Clone(h.Test[1:])
	case h.Test[0] != HealthShell:
		return nil
	case len(shell) == 0:
		shell = []string{"/bin/sh", "-c"}
	}
	return append(slices.Clone(shell), h.Test[1:]...)
}

// Check refuses a health check that no executor runs. Errors: CodeInvalid, CodeTooLarge.
func (h Health) Check() error {
	const op = "checking the health check"
	if err := checkTestSize(h.Test); err != nil {
		return warden.Wrap(op, err)
	}
	kind := ""
	if len(h.Test) > 0 {
		kind = h.Test[0]
	}
	switch {
	case kind == HealthNone && len(h.Test) > 1, kind == HealthShell && len(h.Test) != 2, kind == HealthCommand && (len(h.Test) < 2 || h.Test[1] == ""),
		kind != "" && kind != HealthNone && kind != HealthShell && kind != HealthCommand, kind == "" && len(h.Test) > 0:
		return warden.Hint(warden.Wrap(op, invalid("its test is none that exists")), `a test is ["NONE"], ["CMD", PROGRAM, ARGUMENT…] or ["CMD-SHELL", LINE]`)
	case h.Retries > healthRetriesMax:
		return warden.Wrap(op, invalid("%d retries; the limit is %d", h.Retries, healthRetriesMax))
	}
	for _, t := range []struct {
		what string
		time time.Duration
	}{{"interval", h.Interval}, {"timeout", h.Timeout}, {"start period", h.StartPeriod}, {"start interval", h.StartInterval}} {
		if t.time != 0 && (t.time < healthTimeMin || t.time > healthTimeMax) {
			return warden.Wrap(op, invalid("its %s is %s; it must be 0, or from %s to %s", t.what, t.time, healthTimeMin, healthTimeMax))
		}
	}
	return nil
}

// checkTestSize applies the bounds of a command that runs in a task.
func checkTestSize(test []string) error {
	if err := checkCommand(test); err != nil {
		return err
	}
	total := 0
	for _, w := range test {
		total += len(w)
	}
	if total > healthTestMax {
		return tooLarge("its command has %d bytes; the limit is %d", total, healthTestMax)
	}
	return nil
}

// isEmpty reports whether no field is set.
func (h Health) isEmpty() bool {
	return len(h.Test) == 0 && h.Retries == 0 && h.Interval|h.Timeout|h.StartPeriod|h.StartInterval == 0
}

// checkAskedHealth refuses health check settings that must be an operator's mistake.
func checkAskedHealth(h Health, image string) error {
	if image == warden.HostImage && len(h.Test) == 0 && !h.isEmpty() {
		return warden.Hint(invalid("its health check has no command, and programs of the node have none of their own"), "add --health-cmd")
	}
	return nil
}
