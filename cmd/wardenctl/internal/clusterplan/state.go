package clusterplan

import (
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/cmd/wardenctl/internal/clusterfile"
	"warden/cmd/wardenctl/internal/settings"
)

// An object is a zone, an issuer, an operator, or the settings, which have no name.
type object struct{ section, name string }

var theSettings = object{section: clusterfile.SettingsKey}

func zoneNamed(name string) object     { return object{clusterfile.ZonesKey, name} }
func issuerNamed(name string) object   { return object{clusterfile.IssuersKey, name} }
func operatorNamed(name string) object { return object{clusterfile.OperatorsKey, name} }

func (o object) String() string {
	if o == theSettings {
		return o.section
	}
	return strings.TrimSuffix(o.section, "s") + " " + o.name
}

// path returns the keys that lead to the object in a file, and then the further ones.
func (o object) path(further ...string) []string {
	return append(without([]string{o.section, o.name}, []string{""}), further...)
}

// A state has the records of a setup by name. Records are replaced, and never modified.
type state struct {
	cluster   *api.Cluster // its issuers do not count
	zones     map[string]*api.Zone
	issuers   map[string]*api.OIDCIssuer
	operators map[string]*api.Operator
}

func stateOf(s *clusterfile.Setup) *state {
	return &state{s.Cluster, byName(s.Zones), byName(s.Cluster.OidcIssuers), byName(s.Operators)}
}

func (s *state) clone() *state {
	return &state{s.cluster, maps.Clone(s.zones), maps.Clone(s.issuers), maps.Clone(s.operators)}
}

func byName[T interface{ GetName() string }](records []T) map[string]T {
	named := map[string]T{}
	for _, r := range records {
		named[r.GetName()] = r
	}
	return named
}

// names returns the keys of all maps, sorted and distinct.
func names[T any](all ...map[string]T) (keys []string) {
	for _, m := range all {
		keys = slices.AppendSeq(keys, maps.Keys(m))
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// diffSettings leaves out the settings that are only compared.
func diffSettings(old, next *api.Cluster) []settings.Change {
	return settings.DiffCluster(old, next, func(string) bool { return false })
}

// asPlanned reports whether a record is still the one on which a plan is based. Logins, rotations
// of keys and grants that have ended do not count. Each record may be a nil pointer.
func asPlanned[T proto.Message](planned, found T) bool {
	switch was := any(planned).(type) {
	case *api.Cluster:
		return len(diffSettings(was, any(found).(*api.Cluster))) == 0
	case *api.Zone:
		is := any(found).(*api.Zone)
		return was.GetId() == is.GetId() && len(settings.DiffZone(was, is, nil, nil)) == 0
	case *api.Operator:
		is := any(found).(*api.Operator)
		return was.GetId() == is.GetId() && len(settings.DiffOperator(was, is)) == 0 && len(without(endingParts(is), endingParts(was))) == 0
	}
	return proto.Equal(planned, found)
}

// changedIn names the objects that are not as planned in a later state.
func (s *state) changedIn(later *state) (changed []string) {
	if !asPlanned(s.cluster, later.cluster) {
		changed = append(changed, theSettings.String())
	}
	return slices.Concat(changed, unplanned(zoneNamed, s.zones, later.zones), unplanned(issuerNamed, s.issuers, later.issuers),
		unplanned(operatorNamed, s.operators, later.operators))
}

func unplanned[T proto.Message](named func(string) object, planned, found map[string]T) (changed []string) {
	for _, name := range names(planned, found) {
		if !asPlanned(planned[name], found[name]) {
			changed = append(changed, named(name).String())
		}
	}
	return changed
}
