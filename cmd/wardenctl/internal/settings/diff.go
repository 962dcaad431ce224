package settings

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"warden/api"
)

// A Change is the difference of two records in one setting.
type Change struct {
	*Row
	Service        string   // the protected service whose allowance differs, or ""
	Removed, Added []string // canonical texts
	// Widens is true if the change may allow something new, or weakens a protection. Narrows is
	// true if the opposite change would widen. Both can be true, or neither.
	Widens, Narrows bool

	was, is proto.Message // the two records
}

// A side is the state before or after a change.
type side struct {
	record  proto.Message
	cluster *api.Cluster // has the default quotas
	only    []string     // the texts of the setting that the other side lacks
}

func (t Table) diff(was, is side) (changes []Change) {
	for _, r := range t {
		if !has(was.record, r.field) && !has(is.record, r.field) {
			continue
		}
		before, after := r.Get(was.record), r.Get(is.record)
		if was.only, is.only = Without(before, after), Without(after, before); len(was.only)+len(is.only) > 0 {
			changes = append(changes, Change{Row: r, Removed: was.only, Added: is.only, was: was.record, is: is.record,
				Widens: r.widens != nil && r.widens(was, is), Narrows: r.widens != nil && r.widens(is, was)})
		}
	}
	return changes
}

// DiffCluster compares the settings of two clusters, without their issuers. A setting that is only
// compared counts if stated reports that the file has its key.
func DiffCluster(was, is *api.Cluster, stated func(key string) bool) []Change {
	is = api.Shallow(is)
	is.Id = was.GetId()                    // The default trust domain depends on it.
	is.CompanyCa = api.Clone(is.CompanyCa) // Its rows change nested messages.
	for _, r := range Cluster {
		if r.Compared && !stated(r.Key) {
			r.copy(is, was)
		}
	}
	return Cluster.diff(side{record: was, cluster: was}, side{record: is, cluster: is})
}

// DiffZone compares two zones, each under the default quotas of its cluster. A nil zone has the
// defaults. Services that gain or lose their protection are a change of the row [Protect].
func DiffZone(was, is *api.Zone, wasIn, isIn *api.Cluster) []Change {
	changes := append(slices.Clip(Zone), Protect).diff(side{record: was, cluster: wasIn}, side{record: is, cluster: isIn})
	for _, name := range sorted(append(Protect.Get(was), Protect.Get(is)...)) {
		before, after := was.GetTaskPolicy().Protected(name), is.GetTaskPolicy().Protected(name)
		for _, c := range Allowance.diff(side{record: before}, side{record: after}) {
			c.Service = name
			changes = append(changes, c)
		}
	}
	return changes
}

// DiffIssuer compares the cluster's issuer, which may be nil, with that of a file.
func DiffIssuer(was, is *api.OIDCIssuer) []Change {
	if is != nil {
		is = withEmailProof(was, is)
	}
	return Issuer.diff(side{record: was}, side{record: is})
}

// DiffOperator compares two operators, without their grants that end. Either may be nil.
func DiffOperator(was, is *api.Operator) []Change {
	return Operator.diff(side{record: was}, side{record: is})
}
