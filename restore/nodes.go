package restore

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/clusterkeys"
	"warden/store"
)

// Successor returns the manager of the backup whose node ID the new manager takes, because nodes
// accept only the IDs that they know. ref names that manager. If ref is empty, Successor prefers
// one that was a manager to the end, then the one with the address, then the one with the host
// name. Errors: those of store.View.Resolve; CodeNotManager.
func Successor(backup *store.View, later Later, ref, address, hostname string) (*api.Node, error) {
	managers := slices.DeleteFunc(backup.Managers(), func(n *api.Node) bool { return n.EffectiveRole() != api.Role_ROLE_MANAGER })
	slices.SortFunc(managers, func(a, b *api.Node) int { return cmp.Or(cmp.Compare(a.Hostname, b.Hostname), cmp.Compare(a.Id, b.Id)) })
	if ref == "" && len(managers) > 0 {
		rank := func(n *api.Node) (points int) {
			for _, fits := range []bool{later.stayedManager(n.Id), n.Address == address, strings.EqualFold(n.Hostname, hostname)} {
				if points *= 2; fits {
					points++
				}
			}
			return points
		}
		return slices.MaxFunc(managers, func(a, b *api.Node) int { return rank(a) - rank(b) }), nil
	}
	id, err := backup.Resolve(api.Kind_KIND_NODE, ref)
	if n := backup.Node(id); n.EffectiveRole() == api.Role_ROLE_MANAGER {
		return n, nil
	}
	var names []string
	for _, n := range managers {
		names = append(names, n.Hostname)
	}
	return nil, warden.Hint(cmp.Or(err, warden.Errorf(warden.CodeNotManager, "", "node %q is a worker", ref)), fmt.Sprintf("the managers of the backup are %+q", names))
}

// stayedManager reports whether a manager of the backup was still one at the end of the export.
func (l *Later) stayedManager(id string) bool {
	f := l.of(api.Kind_KIND_NODE, id)
	return f == nil || !f.removed && f.value("desired_role") == api.Role_ROLE_MANAGER.Word()
}

// suspendNodes makes every node wait for an approval, gives it the newest key that the export
// knows, and then removes the nodes that cannot return.
func (r *restorer) suspendNodes() error {
	var suspend, rekey []*api.Operation
	for _, n := range r.seed.View().Nodes() {
		next := api.Shallow(n)
		// The node may have a newer leaf. Without a known role, the leaf is renewed at once.
		next.Restored, next.ApprovedNs, next.LeafRole = true, 0, api.Role_ROLE_UNSPECIFIED
		next.Strays = r.strays(n)
		suspend = append(suspend, store.Put(next, n.Meta.Version))
		f := r.Later.of(api.Kind_KIND_NODE, n.Id)
		if f == nil || n.Id == r.Manager.Id {
			continue
		}
		next = api.Shallow(next)
		// The rules refuse a malformed hash by its length.
		next.KeyHash, _ = hex.DecodeString(f.value("key_hash"))
		next.NextKeyHash, _ = hex.DecodeString(f.value("next_key_hash"))
		rekey = append(rekey, store.Put(next, n.Meta.Version+1))
	}
	if err := r.applyAll(append(suspend, rekey...)); err != nil {
		return err
	}
	renewed := 0
	for _, n := range r.seed.View().Nodes() {
		if n.Id == r.Manager.Id {
			continue
		}
		t := r.bringUpToDate(n)
		if t == nil {
			if r.Waiting++; r.Later.of(api.Kind_KIND_NODE, n.Id).touched("key_hash") {
				renewed++
			}
			continue
		}
		name := action
		if t.LeftBehind {
			r.LeftBehind = append(r.LeftBehind, n)
		} else {
			name, r.Repeated = "remove node", append(r.Repeated, fmt.Sprintf("removed node %s (%s)", n.Hostname, n.Id))
		}
		if err := r.seed.Apply(name, store.Put(t, 0), store.Delete(n)); err != nil {
			return err
		}
	}
	if renewed > 0 {
		r.Repeated = append(r.Repeated, fmt.Sprintf("recorded the new key of each node that renewed its certificate (%d)", renewed))
	}
	slices.SortFunc(r.LeftBehind, func(a, b *api.Node) int { return cmp.Compare(a.Hostname, b.Hostname) })
	return nil
}

// bringUpToDate repeats a worker's changes of role and zone. If the node cannot return, it returns
// the node's tombstone instead. A removed node is told to wipe itself when it connects. Other nodes
// are left behind, which only refuses them, because a manager may have a newer state.
func (r *restorer) bringUpToDate(n *api.Node) *api.Tombstone {
	f := r.Later.of(api.Kind_KIND_NODE, n.Id)
	// The node's strays belong to its last zone.
	t := &api.Tombstone{Id: n.Id, Hostname: n.Hostname, Role: n.Role, Zone: cmp.Or(f.zone(), n.Zone), LeftBehind: true}
	t.WasManager = f.touched("role") // A node that was promoted after the backup knew every secret.
	switch {
	case f != nil && f.removed:
		t.LeftBehind = f.action == action || f.action == "recover cluster"
		t.Compromised = r.Later.of(api.Kind_KIND_TOMBSTONE, n.Id).value("compromised") != ""
	case cmp.Or(f.value("role"), n.Role.Word()) == api.Role_ROLE_MANAGER.Word():
	case !f.touched("role") && !f.touched("zone") && !f.touched("next_zone"):
		return nil
	default:
		err := r.repeatMove(n, f)
		if err == nil {
			r.Repeated = append(r.Repeated, fmt.Sprintf("made node %s a worker in zone %s", n.Hostname, cmp.Or(f.value("next_zone"), f.value("zone"))))
			return nil
		}
		r.Lost = append(r.Lost, fmt.Sprintf("%s changed its role or zone, and must join again: %v", f, err))
	}
	return t
}

// repeatMove makes the node a worker in the zone that it had at the end of the export.
func (r *restorer) repeatMove(n *api.Node, f *fate) error {
	next := api.Shallow(n)
	next.Role, next.DesiredRole, next.Address = api.Role_ROLE_WORKER, api.Role_ROLE_WORKER, ""
	next.Zone, next.NextZone, next.WasManager = f.value("zone"), f.value("next_zone"), f.touched("role")
	var ops []*api.Operation
	for _, t := range r.seed.View().TasksByNode(n.Id) {
		// The move has wiped these tasks, and the node must not hear of them in its new zone.
		// That also proves the end of a fenced task: a zone changes only after the node itself has
		// reported that it has no task left.
		if t.Holds() && next.Zone != n.Zone {
			t = api.Shallow(t)
			t.DesiredState = api.TaskState_TASK_SHUTDOWN
			t.Status = &api.TaskStatus{State: api.TaskState_TASK_ORPHANED, Message: "the node has moved to another zone", TimeNs: r.Now.UnixNano()}
			ops = append(ops, store.Put(t, t.Meta.Version))
		}
	}
	return r.applyAll(append(ops, store.Put(next, n.Meta.Version)))
}

// certifySelf returns the approved record of the new manager, with a leaf from the authority.
func (r *restorer) certifySelf(authority *ca.Authority, c *api.Cluster) (*api.Node, error) {
	n := api.Clone(r.seed.View().Node(r.Manager.Id))
	ttl := time.Duration(c.LeafTtlNs)
	err := r.Certify(authority, n, ttl, r.Now)
	if err != nil && c.IssuingExposed {
		// The backup's issuing CA may have expired. With a leaf from the time of the backup, the
		// manager still serves its socket, where the operator can install a new CA.
		err = r.Certify(authority, n, ttl, time.Unix(0, r.backup.Time()))
	}
	if err != nil {
		return nil, err
	}
	issued, err := clusterkeys.IssuedAs(n.Leaf, c.IssuingGeneration)
	if err != nil {
		return nil, err
	}
	n.Issued = clusterkeys.Remember(n.Issued, issued, r.Now)
	n.JoinKeyHash, n.NextKeyHash, n.ApprovedNs = r.Manager.JoinKeyHash, nil, r.Now.UnixNano()
	n.LeafRole, n.LeafZone, n.LeafGeneration, n.LeafDekGeneration = api.Role_ROLE_MANAGER, n.Zone, c.IssuingGeneration, c.DekGeneration
	if r.Moved = n.Address != r.Address; r.Moved {
		n.Address, n.AddedIps = r.Address, nil
		n.Ip, _, _ = net.SplitHostPort(r.Address)
	}
	return n, nil
}
