package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"warden"
	"warden/daemon"
)

// WARDEN_GUARD and WARDEN_GUARD_KEY must both be valid, and need a join token file. An error does
// not repeat a pasted key, and the key file is among the paths that are guarded from tasks.
func TestGuardVariables(t *testing.T) {
	pin := strings.Repeat("ab", 32)
	for _, c := range []struct{ pin, key, token, want string }{
		{pin + "\r", "/keys/pci", "token", ""},
		{"", "", "token", "needs both"},
		{pin, "", "token", "needs both"},
		{"abc", "key", "token", "64 hexadecimal digits"},
		{pin, "key", "", "joins by itself"},
		{pin, "WARDEN-ZONE-KEY-1 pci 00 hunter2", "token", "name of a file"},
	} {
		t.Setenv("WARDEN_GUARD", c.pin)
		t.Setenv("WARDEN_GUARD_KEY", c.key)
		o, flags, cfg := options{}, new(pflag.FlagSet), daemon.Config{JoinTokenFile: c.token}
		o.guard.add(flags)
		if err := fromEnvironment(flags); err != nil {
			t.Fatal(err)
		}
		switch err := o.guard.configure(flags, &cfg); {
		case c.want != "":
			if warden.CodeOf(err) != warden.CodeUsage || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "hunter2") {
				t.Errorf("configure(%q) = %v, want %q", c, err, c.want)
			}
		case err != nil || cfg.GuardPin.String() != pin || cfg.GuardKeyFile != c.key:
			t.Errorf("configure(%q) = %s, %s, %v", c, cfg.GuardPin, cfg.GuardKeyFile, err)
		case !slices.Contains(o.node("/state/tasks").Guarded, c.key):
			t.Error("a task that may mount the folder of the key file gets the key")
		}
	}
}
