package taskspec_test

import (
	"fmt"
	"strings"
	"testing"

	"warden"
	"warden/taskspec"
)

// Check limits the number of networks and aliases, and requires distinct DNS names as aliases.
// Apply version 2 checks none of this.
func TestCheckNetworks(t *testing.T) {
	names := func(n int) (all []string) {
		for i := range n {
			all = append(all, fmt.Sprint("a", i))
		}
		return all
	}
	in := func(networks int, aliases ...string) taskspec.Spec {
		s := taskspec.Spec{Program: taskspec.Program{Image: "host", Network: taskspec.NetworkOwn}}
		for _, n := range names(networks) {
			s.Networks = append(s.Networks, taskspec.Attachment{Network: n, Aliases: aliases})
		}
		return s
	}
	for name, c := range map[string]struct {
		spec taskspec.Spec
		want warden.Code
	}{
		"most networks":     {in(warden.TaskNetworksMax), ""},
		"too many networks": {in(warden.TaskNetworksMax + 1), warden.CodeTooLarge},
		"most aliases":      {in(1, names(warden.AliasesMax)...), ""},
		"too many aliases":  {in(1, names(warden.AliasesMax+1)...), warden.CodeTooLarge},
		"names of DNS":      {in(1, "db", "db.internal", "_sip._tcp", "1"), ""},
		"longest alias":     {in(1, strings.Repeat("a.", warden.HostnameMax/2)+"a"), ""},
		"long alias":        {in(1, strings.Repeat("a.", warden.HostnameMax/2)+"aa"), warden.CodeInvalid},
		"alias twice":       {in(1, "a", "a"), warden.CodeInvalid},
		"no alias":          {in(1, ""), warden.CodeInvalid},
		"alias with a dot":  {in(1, "a."), warden.CodeInvalid},
		"alias of tasks":    {in(1, "tasks.a"), warden.CodeInvalid},
		"a mode of a later version": {taskspec.Spec{Program: taskspec.Program{Image: "host", Network: "NETWORK_MODE_9"}},
			warden.CodeInvalid},
	} {
		if err := taskspec.Check(c.spec); warden.CodeOf(err) != c.want {
			t.Errorf("Check(%s) = %v [%s], want [%s]", name, err, warden.CodeOf(err), c.want)
		}
		c.spec.Placement = &taskspec.Placement{ApplyVersion: 2, RestartKnown: true}
		if err := taskspec.Check(c.spec); err != nil {
			t.Errorf("Check(%s) under older rules = %v", name, err)
		}
	}
}
