package storetest

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/store"
)

// Trespass judges what an operator has changed between two views. It returns an error if a changed
// record belongs to a zone in which the operator may not change such a record, or if a service was
// left with something that the operator may not use. It is written without package policy and the
// apply's rules, so that tests can hold those to it. An admin cannot trespass.
func Trespass(before, after *store.View, operatorID string) error {
	j := judge{before: before, after: after, operator: before.Operator(operatorID)}
	for _, g := range j.operator.GetGrants() {
		if g.EndsNs != 0 && g.EndsNs <= after.Time() {
			continue
		}
		switch g.Role {
		case "admin":
			return nil
		case "drainer":
			j.drains = append(j.drains, g.Zones...)
		case "maintainer":
			j.maintains, j.drains = append(j.maintains, g.Zones...), append(j.drains, g.Zones...)
			fallthrough
		case "deployer":
			j.deploys = append(j.deploys, g.Zones...)
		}
	}
	was, is := records(before), records(after)
	keys := maps.Clone(was)
	maps.Copy(keys, is)
	for key := range keys {
		old, next := was[key], is[key]
		if old == next || old != nil && next != nil && proto.Equal(old, next) {
			continue
		}
		if j.revokesTokenOfEvicted(old, next) {
			continue
		}
		if old != nil && !j.owns(before, old) || next != nil && !j.owns(after, next) || !j.mayChange(old, next) {
			return fmt.Errorf("an operator with the grants %s changed a %s from {%v} to {%v}", api.GrantsText(j.operator.GetGrants()), store.Noun(key.Kind), old, next)
		}
	}
	return nil
}

type judge struct {
	before, after              *store.View
	operator                   *api.Operator
	deploys, drains, maintains []string // zones
}

// revokesTokenOfEvicted reports whether the change only revokes a join token that the host of a
// node can have, which was removed as compromised. That token is of another zone if the node has
// moved.
func (j judge) revokesTokenOfEvicted(old, next store.Record) bool {
	was, _ := old.(*api.Token)
	is, _ := next.(*api.Token)
	return was != nil && was.RevokedNs == 0 && is.GetRevokedNs() != 0 && slices.ContainsFunc(j.before.Nodes(), func(n *api.Node) bool {
		ofZone := was.Role == api.Role_ROLE_WORKER && slices.Contains([]string{n.Zone, n.NextZone}, cmp.Or(was.Zone, warden.DefaultZone))
		return (n.TokenId == was.Id || ofZone) && j.after.Tombstone(n.Id).GetCompromised()
	})
}

func within(own []string, zones ...string) bool {
	return len(zones) > 0 && !slices.ContainsFunc(zones, func(z string) bool { return !slices.Contains(own, z) })
}

// owns reports whether the record, which is in v, belongs to the operator's zones alone.
func (j judge) owns(v *store.View, record store.Record) bool {
	switch r := record.(type) {
	case *api.Service:
		return within(j.deploys, zonesOfSpec(r.GetSpec())...)
	case *api.Task:
		return within(j.deploys, r.GetSpec().GetZone())
	case *api.Secret:
		return within(j.deploys, r.GetZones()...)
	case *api.SecretVersion:
		return j.owns(v, v.File(r.SecretId))
	case *api.Network:
		return within(j.deploys, r.GetZones()...)
	case *api.Volume:
		if j.after.Node(r.NodeId) == nil { // The removal of a node takes its volumes along.
			return within(slices.Concat(j.deploys, j.drains), r.Zone, v.Node(r.NodeId).GetZone())
		}
		return within(j.deploys, r.Zone, v.Node(r.NodeId).GetZone())
	case *api.AddressBlock:
		// A service of the operator takes its virtual IP from a network that zones share.
		return j.owns(v, v.Node(r.NodeId)) || slices.ContainsFunc(v.Network(r.NetworkId).GetZones(), func(z string) bool { return within(j.deploys, z) })
	case *api.Node:
		return within(j.drains, r.GetZone(), cmp.Or(r.GetNextZone(), r.GetZone())) &&
			r.GetRole() == api.Role_ROLE_WORKER && r.GetDesiredRole() == api.Role_ROLE_WORKER && !r.GetWasManager()
	case *api.Tombstone:
		return j.owns(v, j.before.Node(r.Id)) && r.Zone == j.before.Node(r.Id).Zone && !r.WasManager
	case *api.Exposure:
		return j.owns(v, j.before.Node(r.NodeId)) || j.owns(v, j.before.Secret(r.SecretId))
	case *api.Token:
		return r.Role == api.Role_ROLE_WORKER && r.OperatorId == "" && within(j.maintains, cmp.Or(r.Zone, warden.DefaultZone))
	case *api.Operator:
		return r.Id == j.operator.GetId() && api.SameGrants(r.Grants, j.operator.Grants) &&
			slices.Equal(r.OidcBindings, j.operator.OidcBindings) && slices.Equal(r.Subjects, j.operator.Subjects)
	}
	return false
}

// mayChange has the rules that owning a record does not cover. Either record may be nil.
func (j judge) mayChange(old, next store.Record) bool {
	switch r := next.(type) {
	case *api.Service:
		return j.mayRun(r.Spec) && (r.Previous == nil || j.mayRun(r.Previous.Spec))
	case *api.Node:
		was, _ := old.(*api.Node)
		drained := maps.Equal(was.GetLabels(), r.Labels) && was.GetNextZone() == r.NextZone && was.GetApprovedNs() == r.ApprovedNs
		return was != nil && (drained || within(j.maintains, was.Zone, cmp.Or(r.NextZone, r.Zone))) &&
			slices.Equal(was.AddedIps, r.AddedIps) && was.Ip == r.Ip && slices.Equal(was.NextKeyHash, r.NextKeyHash)
	}
	return true
}

func (j judge) mayRun(spec *api.ServiceSpec) bool {
	return within(j.deploys, zonesOfSpec(spec)...) && !slices.ContainsFunc(spec.GetTask().Files(), func(r *api.SecretReference) bool {
		file := j.after.File(r.SecretId)
		return file != nil && len(file.Zones) == 0
	})
}

func zonesOfSpec(spec *api.ServiceSpec) []string {
	zones := []string{spec.GetTask().GetZone()}
	for _, p := range spec.GetPorts() {
		zones = append(zones, p.GetZones()...)
	}
	return zones
}

// records returns all records of the view.
func records(v *store.View) map[store.Key]store.Record {
	all := map[store.Key]store.Record{}
	if c := v.Cluster(); c != nil {
		gather(all, []*api.Cluster{c})
	}
	gather(all, v.Nodes())
	gather(all, v.Tombstones())
	gather(all, v.Zones())
	gather(all, v.Tokens())
	gather(all, v.Services())
	gather(all, v.Tasks())
	gather(all, v.Exposures())
	gather(all, v.Networks())
	gather(all, v.AddressBlocks())
	gather(all, v.Volumes())
	gather(all, v.Operators())
	for _, file := range append(v.Secrets(), v.Configs()...) {
		gather(all, []*api.Secret{file})
		gather(all, v.SecretVersions(file.Id))
	}
	return all
}

func gather[R store.Record](into map[store.Key]store.Record, list []R) {
	for _, r := range list {
		kind, _ := store.Unwrap(store.Wrap(r))
		into[store.Key{Kind: kind, ID: r.GetId()}] = r
	}
}
