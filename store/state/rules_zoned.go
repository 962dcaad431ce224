package state

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"

	"warden"
	"warden/api"
	"warden/internal/state/netrule"
	"warden/policy"
	"warden/taskspec"
)

// This file says which records an operator who is not an admin may write. docs/reference/roles.md
// explains the rules to users. The check of a record also covers the records that change along with
// it, such as the services that follow a secret.

// write checks the change of a record from old to next. Either may be nil.
func (g *guard) write(old, next Record) error {
	record := next
	if next == nil {
		record = old
	}
	switch r := record.(type) {
	case nil:
		return nil
	case *api.Service:
		return g.service(as[*api.Service](old), as[*api.Service](next))
	case *api.Task:
		if next == nil && r.GetStatus().GetState().Ended() && g.version() >= warden.RunVersion {
			return cmp.Or(g.require(policy.Deploy, r.GetSpec().GetZone()), g.unprotected(r.GetSpec().GetZone(), r.GetServiceName()))
		}
	case *api.Secret:
		return both(old, next, g.file, func(old, next *api.Secret) error {
			if old == nil || next == nil || old.GetCurrentVersion() == next.GetCurrentVersion() {
				return nil
			}
			return g.newVersion(old)
		})
	case *api.SecretVersion:
		if old != nil && next != nil {
			return g.adminOnly("seal a secret again")
		}
		if of := as[*api.Secret](g.find(secretKind(r.GetConfig()), r.GetSecretId())); of != nil {
			return g.file(of)
		}
		return nil
	case *api.Network:
		return both(old, next, g.network, g.subnet)
	case *api.Volume:
		return both(old, next, g.volume, nil)
	case *api.Token:
		return both(old, next, g.token, nil)
	case *api.Node:
		right := nodeRight(as[*api.Node](old), as[*api.Node](next))
		return both(old, next, func(n *api.Node) error { return g.worker(n, right) }, g.nodeChange)
	case *api.CharterItem:
		if g.version() >= warden.GuardVersion {
			return g.require(policy.Deploy, r.GetZone())
		}
	case *api.Zone:
		if g.version() >= warden.GuardVersion && continuesChain(as[*api.Zone](old), as[*api.Zone](next)) {
			return g.require(policy.Deploy, r.GetName())
		}
	case *api.Tombstone:
		if old == nil {
			return g.tombstone(r)
		}
	}
	return g.require(policy.Administer, "")
}

// version returns the cluster's apply version.
func (g *guard) version() uint32 {
	return g.txn.cluster().GetApplyVersion()
}

// both checks old and next, unless they are nil, and then the change between them if change is not
// nil.
func both[T Record](old, next Record, check func(T) error, change func(old, next T) error) error {
	for _, r := range []Record{old, next} {
		if r == nil {
			continue
		}
		if err := check(r.(T)); err != nil {
			return err
		}
	}
	if change == nil {
		return nil
	}
	return change(as[T](old), as[T](next))
}

// service requires the zones of the old spec, and checks the whole new spec instead of the
// difference: a new image can read the secrets that the service already has. An operator can
// therefore remove a secret that the operator may not use, or the whole service.
func (g *guard) service(old, next *api.Service) error {
	if old != nil {
		if err := g.reach(old.GetSpec()); err != nil {
			return err
		}
	}
	if next == nil {
		return nil
	}
	return g.spec(next.GetSpec())
}

func (g *guard) spec(s *api.ServiceSpec) error {
	return cmp.Or(g.reach(s), g.taskSpec(s.GetTask()))
}

// reach requires the zone of the service, and each zone in which the service publishes a port. It
// refuses a protected service.
func (g *guard) reach(s *api.ServiceSpec) error {
	if err := cmp.Or(g.require(policy.Deploy, s.GetTask().GetZone()), g.unprotected(s.GetTask().GetZone(), s.GetName())); err != nil {
		return err
	}
	for _, p := range s.GetPorts() {
		if err := g.require(policy.Deploy, p.GetZones()...); err != nil {
			return warden.Wrap("the service publishes a port in another zone", err)
		}
	}
	return nil
}

// taskSpec requires the zone of the spec. It refuses secrets, configs and logins that name no zone,
// because they may enter every zone and so belong to none. filesMayEnter and loginForImage keep out
// those that name only other zones.
func (g *guard) taskSpec(t *api.TaskSpec) error {
	zone := t.GetZone()
	if err := g.require(policy.Deploy, zone); err != nil {
		return err
	}
	for _, r := range t.Files() {
		if file := g.fileOf(r); file != nil && len(file.GetZones()) == 0 {
			noun := Noun(secretKind(file.GetConfig()))
			return warden.Hint(g.adminOnly(fmt.Sprintf("use %s %s, which names no zone", noun, file.GetName())),
				fmt.Sprintf("replace it with a %[1]s of the zone (`wardenctl %[1]s create --zone %[2]s NAME FILE`), or ask an admin", noun, zone))
		}
	}
	if registry := taskspec.Registry(t.GetImage()); registry != "" {
		if login := api.LoginOfZone(loginsOf(g.txn, registry), zone); login != nil && len(login.GetZones()) == 0 {
			return warden.Hint(g.adminOnly(fmt.Sprintf("use the login for registry %s, which names no zone", registry)),
				fmt.Sprintf("the zone needs a login of its own: `wardenctl registry login --zone %s --username USER %s`", zone, registry))
		}
	}
	if g.version() < warden.RoundsVersion {
		return nil
	}
	return g.made(t)
}

// fileOf returns the secret or config that the reference names, or nil.
func (g *guard) fileOf(r *api.SecretReference) *api.Secret {
	return cmp.Or(as[*api.Secret](g.find(api.Kind_KIND_SECRET, r.GetSecretId())), as[*api.Secret](g.find(api.Kind_KIND_CONFIG, r.GetSecretId())))
}

// task is like taskSpec for a task that may already have its files. A stopping task keeps a secret
// that was removed, and the zones of that secret are then unknown.
func (g *guard) task(t *api.Task) error {
	if err := cmp.Or(g.taskSpec(t.GetSpec()), g.unprotected(t.GetSpec().GetZone(), t.GetServiceName())); err != nil {
		return err
	}
	for _, r := range t.GetSpec().Files() {
		if g.fileOf(r) == nil {
			return g.adminOnly("use a task that still has the removed secret or config " + r.GetSecretName())
		}
	}
	return nil
}

// file requires all zones of a secret, config or login.
func (g *guard) file(s *api.Secret) error {
	what := Noun(secretKind(s.GetConfig())) + " " + warden.Clip(s.GetName())
	if s.GetLogin() != nil {
		what = "the login for registry " + warden.Clip(s.GetLogin().GetRegistry())
	}
	if len(s.GetZones()) == 0 {
		return g.adminOnly("change " + what + ", which names no zone")
	}
	return cmp.Or(g.shared(what, s.GetZones()), g.unused(useOf(s), s.GetZones()...))
}

func (g *guard) network(n *api.Network) error {
	if len(n.GetZones()) == 0 {
		return g.require(policy.Deploy, "")
	}
	return cmp.Or(g.shared("network "+warden.Clip(n.GetName()), n.GetZones()), g.unused(api.UseOfNetwork(n.GetName()), n.GetZones()...))
}

// subnet refuses a network that would change the routes of a manager. All nodes of a network's
// zones, even drained ones, route its subnet into the cluster. A subnet outside the address pools
// could therefore cut a manager off from operators, registries or its KMS. ruleManagerEnters
// applies the same rule when a manager enters a zone.
func (g *guard) subnet(old, next *api.Network) error {
	if old != nil && g.version() < warden.ManagerPortsVersion {
		return nil // Older rules check only a new network.
	}
	p, err := netrule.PrivatePrefix(next.GetSubnet())
	if err != nil {
		return nil // The network has no subnet of its own, or ruleNetwork refuses that subnet.
	}
	s := spanOf(p)
	within, _ := pools(g.txn.cluster())
	if slices.ContainsFunc(within, func(pool span) bool { return pool.first <= s.first && s.last <= pool.last }) {
		return nil
	}
	for n := range each[*api.Node](g.txn, api.Kind_KIND_NODE, byManager, yes) {
		for _, zone := range zonesOf(n) {
			if slices.Contains(next.GetZones(), zone) && !slices.Contains(old.GetZones(), zone) {
				return warden.Hint(g.adminOnly(fmt.Sprintf("use a subnet outside the address pools in zone %s, which has a manager", zone)),
					"leave out --subnet, or ask an admin to create the network")
			}
		}
	}
	return nil
}

// shared requires all zones of a record.
func (g *guard) shared(what string, zones []string) error {
	err := g.require(policy.Deploy, zones...)
	if err == nil || len(zones) == 1 {
		return err
	}
	return warden.Wrap(what+" belongs to several zones", err)
}

// newVersion checks a new version of a secret or config like an update of each service and task
// that would get the version. A config can be a script or a template, and could otherwise read the
// other secrets of a task.
func (g *guard) newVersion(file *api.Secret) error {
	id := file.GetId()
	for s := range each[*api.Service](g.txn, api.Kind_KIND_SERVICE, bySecret, id) {
		if !usesCurrent(s, id) {
			continue
		}
		if err := g.spec(s.GetSpec()); err != nil {
			return warden.Wrap("service "+s.GetSpec().GetName()+" would get the new version", err)
		}
	}
	var checked *api.Task // consecutive tasks usually belong to one service and share a spec
	for t := range each[*api.Task](g.txn, api.Kind_KIND_TASK, bySecret, id) {
		isChecked := t.GetSpec() == checked.GetSpec() && t.GetServiceName() == checked.GetServiceName()
		goesOn := t.GetDesiredState() == api.TaskState_TASK_RUNNING && !t.GetStatus().GetState().Ended()
		if isChecked || !goesOn {
			continue
		}
		inPlace := func(r *api.SecretReference) bool { return r.GetSecretId() == id && r.InPlace() }
		if !slices.ContainsFunc(t.GetSpec().Files(), inPlace) {
			continue
		}
		if err := g.task(t); err != nil {
			return warden.Wrap("task "+t.Name()+" would get the new version", err)
		}
		checked = t
	}
	return nil
}

// volume requires the zone of the volume's node. A volume keeps its zone when its node moves, so a
// stored volume also requires its own zone.
func (g *guard) volume(v *api.Volume) error {
	if n := as[*api.Node](g.find(api.Kind_KIND_NODE, v.GetNodeId())); n != nil {
		if err := cmp.Or(g.require(policy.Deploy, n.GetZone()), g.unused(api.UseOfVolume(v.GetName()), n.GetZone())); err != nil {
			return err
		}
	}
	if v.GetZone() != "" && g.require(policy.Deploy, v.GetZone()) != nil {
		return g.adminOnly("change a volume that has data of another zone")
	}
	return g.unused(api.UseOfVolume(v.GetName()), v.GetZone())
}

// token allows join tokens for workers of the operator's zones.
func (g *guard) token(t *api.Token) error {
	switch {
	case t.GetOperatorId() != "":
		return g.adminOnly("mint or revoke invitations")
	case t.GetRole() != api.Role_ROLE_WORKER:
		return g.adminOnly("mint or revoke tokens for managers")
	}
	return g.require(policy.Maintain, cmp.Or(t.GetZone(), warden.DefaultZone))
}

// nodeRight returns the right that the change of a node needs. nodeChange refuses a change of the
// fields that no limited operator may set.
func nodeRight(old, next *api.Node) policy.Right {
	if next == nil {
		return policy.Drain
	}
	relabels := !maps.Equal(old.GetLabels(), next.Labels)
	moves := old.GetNextZone() != next.NextZone
	changesApproval := old.GetApprovedNs() != next.ApprovedNs
	if relabels || moves || changesApproval {
		return policy.Maintain
	}
	return policy.Drain
}

// worker requires that the node is a worker, and the right in its zones before and after a move. A
// former manager knew the cluster's keys, and its removal rotates them.
func (g *guard) worker(n *api.Node, right policy.Right) error {
	if err := g.require(right, zonesOf(n)...); err != nil {
		return err
	}
	if isManager(n) || n.GetWasManager() {
		return g.adminOnly("promote nodes, or change managers and former managers")
	}
	return nil
}

// nodeChange allows a change of availability, labels, next zone and approval, and the removal.
func (g *guard) nodeChange(old, next *api.Node) error {
	switch {
	case old == nil:
		return g.adminOnly("add a node without a join")
	case next == nil:
		return g.removal(old)
	// The tasks of all zones are barred from a node's added addresses.
	case !slices.Equal(old.GetAddedIps(), next.GetAddedIps()):
		return g.adminOnly("change the addresses of a node")
	case frozen(old, next, func(c *api.Node) {
		c.Availability, c.Labels, c.NextZone, c.ApprovedNs = old.GetAvailability(), old.GetLabels(), old.GetNextZone(), old.GetApprovedNs()
		c.Network = old.GetNetwork() // ruleNode ignores the proposed value
	}) != nil:
		return g.adminOnly("change the keys or the description of a node")
	}
	return nil
}

// removal checks the removal of a worker, which also removes the records of its volumes.
func (g *guard) removal(n *api.Node) error {
	for v := range each[*api.Volume](g.txn, api.Kind_KIND_VOLUME, byNode, n.GetId()) {
		if g.require(policy.Deploy, v.GetZone()) != nil && g.require(policy.Drain, v.GetZone()) != nil {
			return g.adminOnly("remove a node that has volumes of another zone")
		}
	}
	return nil
}

// tombstone checks a new tombstone like the removal of its node. The tombstone must describe that
// node, because it bars every key that it lists.
func (g *guard) tombstone(t *api.Tombstone) error {
	n := as[*api.Node](g.find(api.Kind_KIND_NODE, t.GetId()))
	if n == nil {
		return nil
	}
	if err := cmp.Or(g.worker(n, policy.Drain), g.removal(n)); err != nil {
		return err
	}
	foreign := func(h []byte) bool {
		return !bytes.Equal(h, n.GetKeyHash()) && !bytes.Equal(h, n.GetNextKeyHash()) && !bytes.Equal(h, n.GetJoinKeyHash())
	}
	describesNode := t.GetZone() == n.GetZone() && t.GetRole() == n.GetRole() && sameHostname(t.GetHostname(), n.GetHostname())
	if !describesNode || slices.ContainsFunc(t.GetKeyHashes(), foreign) {
		// The node may also have changed since the removal was planned.
		return warden.Errorf(warden.CodeConflict, "", "the tombstone does not match node %s", n.GetHostname())
	}
	return nil
}
