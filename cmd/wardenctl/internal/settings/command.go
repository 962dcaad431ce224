package settings

import (
	"maps"
	"slices"
	"strings"

	"warden/taskspec"
)

// ZoneUpdates returns the flags of the "zone update" commands that make changes from [DiffZone], in
// order: first the zone's rules, and then each protected service. The words are not quoted.
func ZoneUpdates(changes []Change) (commands [][]string) {
	var own, resume, unprotected []string
	services, forward := map[string][]string{}, Zone.Row("log-forward")
	for _, c := range changes {
		switch {
		case c.Row == Protect:
			own, unprotected = append(own, each("unprotect", c.Removed)...), c.Removed
			for _, name := range c.Added {
				services[name] = nil
			}
		case c.Row == Zone.Row("log-destination") && slices.Equal(forward.Get(c.was), forward.Get(c.is)) &&
			slices.Contains(c.Removed, forward.Get(c.is)[0]):
			// An update refuses to remove the destination to which the zone goes on forwarding.
			own, resume = slices.Concat(own, c.arguments(), []string{"--log-forward", "none"}), each(forward.Key, forward.Get(c.is))
		case c.Service == "":
			own = append(own, c.arguments()...)
		case !slices.Contains(unprotected, c.Service):
			services[c.Service] = append(services[c.Service], c.arguments()...)
		}
	}
	commands = slices.DeleteFunc([][]string{own, resume}, func(words []string) bool { return len(words) == 0 })
	for _, name := range slices.Sorted(maps.Keys(services)) {
		commands = append(commands, append([]string{"--protect", name}, services[name]...))
	}
	return commands
}

// CompanyFlags returns the flags of "identity company csr" that ask for the company CA after a
// change from [DiffCluster]. It returns nil if there is no domain.
func (c Change) CompanyFlags() []string {
	flags := each("dns", Cluster.Row("company-dns").Get(c.is))
	if len(flags) > 0 && has(c.is, Cluster.Row("company-client-auth").field) {
		flags = append(flags, "--client-auth")
	}
	return flags
}

func (c Change) arguments() []string {
	rule := Zone.Row(c.Key)
	added := each(rule.updateFlag("add"), c.Added)
	switch {
	case c.Shape == One, len(c.Removed) == 0, c.Row == Zone.Row("image") && c.Removed[0] == taskspec.AnyImage:
		return added
	case c.Shape == Map:
		for _, entry := range c.Removed {
			name, _, _ := strings.Cut(entry, "=")
			if !slices.ContainsFunc(c.Added, func(other string) bool { return strings.HasPrefix(other, name+"=") }) {
				added = append(added, "--"+c.Key, name+"=default")
			}
		}
		return added
	case rule.removeHelp != "":
		return append(each(rule.updateFlag("rm"), c.Removed), added...)
	case c.Service != "":
		return append(each("cap-drop", c.Removed), added...)
	}
	// No flag takes a capability off one of the zone's lists without putting it on the other.
	return each(c.Key, append([]string{"RESET"}, c.Get(c.is)...))
}

func each(flag string, texts []string) (words []string) {
	for _, text := range texts {
		words = append(words, "--"+flag, text)
	}
	return words
}
