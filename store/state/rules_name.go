package state

import (
	"slices"
	"strings"

	"warden"
	"warden/api"
)

// This file has the rules for names. From warden.CapitalsVersion on, the names of services,
// aliases, networks, secrets and configs may have capitals. A name keeps its spelling, and commands
// refer to a record by that spelling. DNS ignores case, so two names must differ in more than case.
// As in Docker, this holds for secrets and configs too.

// unique returns an error if the name is invalid or another record of the kind has it.
func (x *tx) unique(kind api.Kind, name string) error {
	capitals := kind != api.Kind_KIND_ZONE && kind != api.Kind_KIND_OPERATOR && x.version() >= warden.CapitalsVersion
	check := warden.CheckName
	if capitals {
		check = warden.CheckNameAnyCase
	}
	if err := check(Noun(kind), name); err != nil {
		return err
	}
	if len(idsOf(x.txn, kind, byName, name)) > 0 {
		return warden.Errorf(warden.CodeExists, "", "a %s named %s already exists", Noun(kind), name)
	}
	if capitals {
		return checkCase(x.txn, kind, name)
	}
	return nil
}

// CheckCase returns CodeExists if a record of the kind has a name that differs from the given name
// only in case. The kind must be that of services, networks, secrets or configs.
func (v *View) CheckCase(kind api.Kind, name string) error { return checkCase(v.txn(), kind, name) }

func checkCase(txn source, kind api.Kind, name string) error {
	other := otherSpelling(txn, kind, name)
	if other == "" {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeExists, "", "%s %s exists, and two names must differ in more than case", Noun(kind), other),
		"choose another name")
}

// otherSpelling returns the name of the record that differs from name only in case. It returns ""
// if there is none, or if the kind has no index byLowerName.
func otherSpelling(txn source, kind api.Kind, name string) string {
	if other := first[Record](txn, kind, byLowerName, strings.ToLower(name)); other != nil && nameOf(other) != name {
		return nameOf(other)
	}
	return ""
}

// nameOf returns the name of a service, network, secret or config.
func nameOf(record any) string {
	if s, ok := record.(*api.Service); ok {
		return s.GetSpec().GetName()
	}
	return record.(interface{ GetName() string }).GetName()
}

// lowerName returns the key of a record in the index byLowerName.
func lowerName(record any) string { return strings.ToLower(nameOf(record)) }

// sameName reports whether DNS takes a and b for one name.
func (x *tx) sameName(a, b string) bool {
	if x.version() < warden.CapitalsVersion {
		return a == b
	}
	return strings.EqualFold(a, b)
}

// namesFree refuses a service whose name is the alias of another service in the same network, or
// whose alias is the name of such a service. Connections for one service would otherwise reach the
// other. As in Docker, several services may share an alias. The alias then resolves to all of them,
// so that, for example, two versions of a service can share the traffic. Such services must spell
// the alias alike, because two spellings suggest that two names were meant.
//
// The aliases of a stopped container are checked when it starts. Compose creates a container with
// the name of its predecessor as an alias, and only then removes the predecessor.
func namesFree(x *tx, next *api.Service) error {
	answers := func(s *api.Service) bool { return !x.stopped(s) || x.version() < warden.ComposeVersion }
	name := next.GetSpec().GetName()
	for _, a := range next.GetSpec().GetTask().GetNetwork().GetNetworks() {
		ownAlias := func(like string) string {
			if i := slices.IndexFunc(a.GetAliases(), func(alias string) bool { return x.sameName(alias, like) }); i >= 0 && answers(next) {
				return a.GetAliases()[i]
			}
			return ""
		}
		for s := range each[*api.Service](x.txn, api.Kind_KIND_SERVICE, byNetwork, a.GetNetworkId()) {
			if s.GetId() == next.GetId() {
				continue
			}
			other := s.GetSpec().GetName()
			if own := ownAlias(other); own != "" {
				return warden.Errorf(warden.CodeExists, "", "the alias %s is the name of another service in network %s", own, a.GetNetworkName())
			}
			for _, o := range s.GetSpec().GetTask().GetNetwork().GetNetworks() {
				if o.GetNetworkId() != a.GetNetworkId() || !answers(s) {
					continue
				}
				for _, alias := range o.GetAliases() {
					if x.sameName(alias, name) {
						return warden.Errorf(warden.CodeExists, "", "%s has the alias %s in network %s", x.mention(s, other), alias, a.GetNetworkName())
					}
					if own := ownAlias(alias); own != "" && own != alias {
						return warden.Hint(warden.Errorf(warden.CodeExists, "", "%s has the alias %s in network %s, and DNS cannot tell %[2]s from %[4]s", x.mention(s, other), alias, a.GetNetworkName(), own),
							"choose another alias, or write "+alias+" to share the alias")
					}
				}
			}
		}
	}
	return nil
}

// checkCapitals refuses a node that is too old for the names of the task.
func checkCapitals(x *tx, node *api.Node, t *api.Task) error {
	if x.version() >= warden.CapitalsVersion && node.GetDescription().GetApplyVersion() < warden.CapitalsVersion && t.NeedsCapitals() {
		return warden.Errorf(warden.CodeNoFit, "", "node %s is too old for capitals in the name or the aliases of a service", node.GetHostname())
	}
	return nil
}
