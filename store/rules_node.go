package store

import (
	"bytes"
	"encoding/hex"
	"strings"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/taskspec"
)

func (x *tx) ruleNode(old, next *api.Node) error {
	if err := checkNode(next); err != nil {
		return err
	}
	x.cutGeneric(next)
	if x.find(api.Kind_KIND_TOMBSTONE, next.GetId()) != nil {
		return warden.Errorf(warden.CodeEvicted, "", "the node was removed and cannot come back")
	}
	if err := x.zoneExists(next.GetZone()); err != nil {
		return err
	}
	if err := x.freeKeys(next); err != nil {
		return err
	}
	if old == nil {
		if err := x.admitted(next); err != nil {
			return err
		}
	} else {
		switch {
		case old.GetHostname() != next.GetHostname() || old.GetTokenId() != next.GetTokenId() ||
			!bytes.Equal(old.GetJoinKeyHash(), next.GetJoinKeyHash()):
			return invalid("the token and the first key of a node never change, and its host name changes only when the node reports another")
		case !bytes.Equal(next.GetKeyHash(), old.GetKeyHash()) && !bytes.Equal(next.GetKeyHash(), old.GetNextKeyHash()):
			return warden.Errorf(warden.CodeWrongKey, "", "its key can only change to the next key, which was announced")
		}
	}
	if isManager(next) && !isManager(old) {
		if n := len(idsOf(x.txn, api.Kind_KIND_NODE, byManager, yes)); n >= warden.ManagersMax {
			return warden.Errorf(warden.CodeTooLarge, "", "there are %d managers, which is the limit", n)
		}
	}
	next.WasManager = x.knows(next) || old.GetWasManager()
	if x.version() >= 3 {
		next.Network = old.GetNetwork()
		x.connect(next)
	}
	if x.version() >= 4 {
		if err := firstError(x.ruleAddedIPs(old, next), x.ruleMove(old, next)); err != nil {
			return err
		}
		x.ruleApproval(old, next)
	}
	if old.EffectiveRole() == api.Role_ROLE_MANAGER && next.EffectiveRole() != api.Role_ROLE_MANAGER {
		x.after = append(x.after, x.managersRemain)
	}
	return nil
}

// ruleApproval gives a new approval the time of the command. It is of one key: with the key it goes.
func (x *tx) ruleApproval(old, next *api.Node) {
	switch {
	case old == nil || !bytes.Equal(old.GetKeyHash(), next.GetKeyHash()):
		next.ApprovedNs = 0
	case next.GetApprovedNs() != 0 && next.GetApprovedNs() != old.GetApprovedNs():
		next.ApprovedNs = x.now
	}
}

// isManager reports whether the node is or is to become a manager.
func isManager(n *api.Node) bool {
	return n.GetRole() == api.Role_ROLE_MANAGER || n.GetDesiredRole() == api.Role_ROLE_MANAGER
}

// knows reports whether the node may have been sent what managers know. From apply version 2 on one that joined is sent nothing before a
// session with it has told what it is, and that is stored.
func (x *tx) knows(n *api.Node) bool {
	return isManager(n) && (x.version() < 2 || n.GetTokenId() == "" || n.GetDescription() != nil)
}

// freeKeys refuses a node whose key a removed node had, or another node has.
func (x *tx) freeKeys(n *api.Node) error {
	for _, k := range nodeKeys(n) {
		if first[*api.Tombstone](x.txn, api.Kind_KIND_TOMBSTONE, byKey, k) != nil {
			return warden.Errorf(warden.CodeEvicted, "", "its key belongs to a node that was removed")
		}
		for _, id := range idsOf(x.txn, api.Kind_KIND_NODE, byKey, k) {
			if id != n.GetId() {
				return warden.Errorf(warden.CodeWrongKey, "", "its key belongs to node %s", id)
			}
		}
	}
	return nil
}

// admitted holds I1 against the leader itself: a new node takes a use of a token in the same command, and gets the role and
// zone that the token gives. Only the command that makes the cluster brings a node without one.
func (x *tx) admitted(n *api.Node) error {
	if err := x.room(api.Kind_KIND_NODE, warden.NodesMax); err != nil {
		return err
	}
	id := n.GetTokenId()
	if id == "" {
		if x.genesis {
			return nil
		}
		return warden.Errorf(warden.CodeDenied, "", "a node joins with a token")
	}
	token := as[*api.Token](x.find(api.Kind_KIND_TOKEN, id))
	if token == nil {
		return warden.Errorf(warden.CodeUnknownToken, "", "there is no token %s", warden.Clip(id))
	}
	if x.uses[id] == 0 {
		return warden.Errorf(warden.CodeDenied, "", "the command admits the node without counting a use of token %s", id)
	}
	x.uses[id]--
	zone := token.GetZone()
	if zone == "" {
		zone = warden.DefaultZone
	}
	switch {
	case n.GetDesiredRole() != token.GetRole() || n.GetRole() != token.GetRole():
		return warden.Errorf(warden.CodeWrongRole, "", "the token is for a %s", token.GetRole().Word())
	case n.GetZone() != zone:
		return warden.Errorf(warden.CodeWrongZone, "", "the token is for zone %s, not %s", zone, n.GetZone())
	case token.GetHostname() != "" && n.GetHostname() != token.GetHostname() && (x.version() < 2 || !strings.EqualFold(n.GetHostname(), token.GetHostname())):
		return warden.Errorf(warden.CodeBinding, "", "the token is for host %s, not %s", token.GetHostname(), n.GetHostname())
	case len(n.GetJoinKeyHash()) == 0:
		return invalid("the hash of its first key is missing")
	}
	return nil
}

// managersRemain refuses a command that leaves no manager: nobody could undo it.
func (x *tx) managersRemain() error {
	for _, n := range list[*api.Node](x.txn, api.Kind_KIND_NODE, byManager, yes) {
		if n.EffectiveRole() == api.Role_ROLE_MANAGER && x.find(api.Kind_KIND_TOMBSTONE, n.GetId()) == nil {
			return nil
		}
	}
	return warden.Errorf(warden.CodeNoQuorum, "applying a command", "no manager would remain")
}

// ruleDeleteNode wants the tombstone, there already or in the same command.
func (x *tx) ruleDeleteNode(old *api.Node) error {
	x.after = append(x.after, func() error {
		if x.find(api.Kind_KIND_TOMBSTONE, old.GetId()) == nil {
			return warden.Errorf(warden.CodeDenied, "removing node "+old.GetId(), "the command does not create the tombstone that keeps the node out")
		}
		x.forgetExposures(list[*api.Exposure](x.txn, api.Kind_KIND_EXPOSURE, byNode, old.GetId()))
		x.release(api.Kind_KIND_NODE, old.GetId())
		x.forgetVolumes(old.GetId())
		return nil
	})
	return nil
}

// ruleTombstone adds the hashes of all the keys that the node has at this moment, and that it was a manager, whatever the
// proposer knew of.
func (x *tx) ruleTombstone(old, next *api.Tombstone) error {
	if old != nil {
		if old.GetCompromised() && !next.GetCompromised() {
			return invalid("a compromised node stays compromised")
		}
		return frozen(old, next, func(c *api.Tombstone) { c.Compromised = old.GetCompromised() })
	}
	if err := checkTombstone(next); err != nil {
		return err
	}
	node := as[*api.Node](x.find(api.Kind_KIND_NODE, next.GetId()))
	if node == nil {
		return warden.Errorf(warden.CodeNotFound, "", "there is no such node")
	}
	hashes := hashStrings(append(next.GetKeyHashes(), node.GetKeyHash(), node.GetNextKeyHash(), node.GetJoinKeyHash())...)
	if x.version() >= 3 {
		hashes = append(hashes, tunnelKeys(node.GetNetwork().GetKeys())...)
	}
	next.KeyHashes = nil
	for _, text := range hashes {
		h, err := hex.DecodeString(text)
		must(err)
		next.KeyHashes = append(next.KeyHashes, h)
	}
	if next.Issued = nil; x.version() >= 4 {
		next.Issued = node.GetIssued()
	}
	next.RemovedNs, next.WasManager = x.now, x.knows(node) || node.GetWasManager()
	if node.EffectiveRole() == api.Role_ROLE_MANAGER {
		x.after = append(x.after, x.managersRemain)
	}
	return nil
}

// withdrawJoin, from apply version 2 on, removes a node that never had a session, and gives its token the use back. The node's key stays out.
func (x *tx) withdrawJoin(id string) error {
	op := "taking back the join of node " + warden.Clip(id)
	node := as[*api.Node](x.find(api.Kind_KIND_NODE, id))
	switch {
	case node == nil:
		return warden.Errorf(warden.CodeNotFound, op, "it does not exist")
	case node.GetTokenId() == "" || node.GetDescription() != nil || node.GetWasManager():
		return warden.Errorf(warden.CodeInUse, op, "it had a session with a manager")
	case len(idsOf(x.txn, api.Kind_KIND_TASK, byNode, id)) > 0 || len(idsOf(x.txn, api.Kind_KIND_EXPOSURE, byNode, id)) > 0:
		return warden.Errorf(warden.CodeInUse, op, "it was given tasks")
	}
	tombstone := &api.Tombstone{Id: id, Hostname: node.GetHostname(), Role: node.GetRole(), Zone: node.GetZone()}
	if err := x.ruleTombstone(nil, tombstone); err != nil {
		return warden.Wrap(op, err)
	}
	x.store(api.Kind_KIND_TOMBSTONE, nil, tombstone)
	if err := x.ruleDelete(api.Kind_KIND_NODE, node); err != nil {
		return warden.Wrap(op, err)
	}
	x.remove(api.Kind_KIND_NODE, node)
	if token := as[*api.Token](x.find(api.Kind_KIND_TOKEN, node.GetTokenId())); token.GetUses() > 0 {
		next := api.Clone(token)
		next.Uses--
		x.store(api.Kind_KIND_TOKEN, token, next)
	}
	return nil
}

// describeNode stores what the node says of itself. One that is gone, or says what is out of bounds, is skipped, so that no
// node can spoil a batch with others' reports.
func (x *tx) describeNode(d *api.DescribeNode) {
	old := as[*api.Node](x.find(api.Kind_KIND_NODE, d.GetNodeId()))
	if old == nil || x.find(api.Kind_KIND_TOMBSTONE, d.GetNodeId()) != nil ||
		checkDescription(d.GetDescription()) != nil || warden.CheckText("", d.GetIp(), ipMax) != nil {
		return
	}
	next := api.Shallow(old)
	if d.GetDescription() != nil {
		next.Description = d.GetDescription()
		x.cutGeneric(next)
		if x.version() >= 3 {
			cutReport(next.Description.GetNetwork())
		}
		if name := d.GetDescription().GetHostname(); name != "" && name != old.GetHostname() && x.version() >= 2 && !x.namesake(d.GetNodeId(), name) {
			next.Hostname = name
		}
	}
	if d.GetIp() != "" {
		next.Ip = d.GetIp()
	}
	next.WasManager = x.knows(next) || old.GetWasManager()
	x.connect(next)
	if !proto.Equal(old, next) {
		x.store(api.Kind_KIND_NODE, old, next)
	}
}

// cutGeneric removes what a node reports of generic resources where that is out of bounds.
func (x *tx) cutGeneric(next *api.Node) {
	if d := next.GetDescription(); x.version() >= 4 && taskspec.CheckGeneric(d.GetGenericResources()) != nil {
		next.Description = api.Shallow(d)
		next.Description.GenericResources = nil
	}
}

// namesake reports whether a node other than id goes by the host name: none can take over the name of another, and with it the tasks that are
// constrained to it. Cost: one look at each node.
func (x *tx) namesake(id, name string) bool {
	for n := range each[*api.Node](x.txn, api.Kind_KIND_NODE, byID+"_prefix", "") {
		if n.GetId() != id && strings.EqualFold(n.GetHostname(), name) {
			return true
		}
	}
	return false
}
