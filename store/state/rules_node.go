package state

import (
	"bytes"
	"cmp"
	"encoding/hex"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/taskspec"
)

func ruleNode(x *tx, old, next *api.Node) error {
	if err := checkNode(next); err != nil {
		return err
	}
	cutGeneric(x, next)
	if x.find(api.Kind_KIND_TOMBSTONE, next.GetId()) != nil {
		return warden.Errorf(warden.CodeEvicted, "", "the node was removed and cannot come back")
	}
	if err := zoneExists(x, next.GetZone()); err != nil {
		return err
	}
	if err := checkKeysUnused(x, next); err != nil {
		return err
	}
	if old == nil {
		if err := checkAdmission(x, next); err != nil {
			return err
		}
	} else if err := checkSameNode(x, old, next); err != nil {
		return err
	}
	if isManager(next) && !isManager(old) {
		if n := len(idsOf(x.txn, api.Kind_KIND_NODE, byManager, yes)); n >= warden.ManagersMax {
			return warden.Errorf(warden.CodeTooLarge, "", "there are %d managers, which is the limit", n)
		}
	}
	// A restore knows from the audit log whether the node became a manager after the backup.
	promoted := x.catchesUp(old) && next.GetWasManager()
	next.WasManager = mayHaveManagerData(x, next) || old.GetWasManager() || promoted
	if x.version() >= warden.IdentityVersion {
		next.HadIdentity = old.GetHadIdentity()
	}
	if x.version() >= warden.ExclusiveVersion {
		keepStrays(x, old, next)
	}
	if x.version() >= warden.NetworksVersion {
		next.Network = old.GetNetwork()
		connectNode(x, next)
	}
	if x.version() >= warden.AddressesVersion {
		if err := ruleAddedIPs(x, old, next); err != nil {
			return err
		}
	}
	if x.version() >= warden.MovesVersion {
		if err := ruleMove(x, old, next); err != nil {
			return err
		}
	}
	if err := checkApprover(x, old, next); err != nil {
		return err
	}
	if err := ruleHeldManagers(x, old, next); err != nil {
		return err
	}
	if x.restored(old) {
		ruleReturn(x, next)
	} else if x.version() >= warden.ApprovalsVersion {
		ruleApproval(x, old, next)
	}
	if err := cmp.Or(ruleReach(x, old, next), ruleManagerEnters(x, old, next)); err != nil {
		return err
	}
	if old.EffectiveRole() == api.Role_ROLE_MANAGER && next.EffectiveRole() != api.Role_ROLE_MANAGER {
		x.after = append(x.after, managersRemain)
	}
	return nil
}

// checkSameNode refuses a change of what identifies a node. The node's key can change only to the
// announced next key. After a restore, a node that still waits for approval may get any key.
func checkSameNode(x *tx, old, next *api.Node) error {
	sameJoin := old.GetTokenId() == next.GetTokenId() && bytes.Equal(old.GetJoinKeyHash(), next.GetJoinKeyHash())
	if !sameJoin || old.GetHostname() != next.GetHostname() {
		return invalid("the token and the first key of a node never change, and its host name changes only when the node reports another")
	}
	keepsKey := bytes.Equal(next.GetKeyHash(), old.GetKeyHash())
	takesAnnouncedKey := bytes.Equal(next.GetKeyHash(), old.GetNextKeyHash())
	if keepsKey || takesAnnouncedKey || x.restored(old) {
		return nil
	}
	return warden.Errorf(warden.CodeWrongKey, "", "its key can only change to the key that was announced as its next key")
}

// ruleApproval stamps a new approval with the time of the command. An approval is valid for one
// key, so it is dropped when the node's key changes.
func ruleApproval(x *tx, old, next *api.Node) {
	switch {
	case old == nil || !bytes.Equal(old.GetKeyHash(), next.GetKeyHash()):
		next.ApprovedNs = 0
	case next.GetApprovedNs() != 0 && next.GetApprovedNs() != old.GetApprovedNs():
		next.ApprovedNs = x.now
	}
}

// isManager reports whether the node's role or desired role is manager.
func isManager(n *api.Node) bool {
	return n.GetRole() == api.Role_ROLE_MANAGER || n.GetDesiredRole() == api.Role_ROLE_MANAGER
}

// mayHaveManagerData reports whether the node may have received the data that only managers hold.
// From warden.WithdrawVersion on, a manager that joined with a token receives nothing until its
// description from a first session is stored.
func mayHaveManagerData(x *tx, n *api.Node) bool {
	if !isManager(n) {
		return false
	}
	awaitsFirstSession := n.GetTokenId() != "" && n.GetDescription() == nil
	return x.version() < warden.WithdrawVersion || !awaitsFirstSession
}

// checkKeysUnused refuses a node if one of its keys belongs to another node or belonged to a
// removed node.
func checkKeysUnused(x *tx, n *api.Node) error {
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

// checkAdmission enforces invariant I1, even against a faulty leader. A new node must use a token
// in the same command, and must have the role and the zone of that token. Only the command that
// creates the cluster may add a node without a token.
func checkAdmission(x *tx, n *api.Node) error {
	if err := x.room(api.Kind_KIND_NODE, warden.NodesMax); err != nil {
		return err
	}
	id := n.GetTokenId()
	if id == "" {
		if x.genesis {
			return nil
		}
		return warden.Errorf(warden.CodeDenied, "", "a node needs a token to join")
	}
	token := x.token(id)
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
	case token.GetOperatorId() != "" && x.version() >= warden.OperatorsVersion:
		return warden.Errorf(warden.CodeWrongRole, "", "the token is an invitation for an operator")
	case n.GetDesiredRole() != token.GetRole() || n.GetRole() != token.GetRole():
		return warden.Errorf(warden.CodeWrongRole, "", "the token is for a %s", token.GetRole().Word())
	case n.GetZone() != zone:
		return warden.Errorf(warden.CodeWrongZone, "", "the token is for zone %s, not %s", zone, n.GetZone())
	case !admitsHost(x, token, n.GetHostname()):
		return warden.Errorf(warden.CodeBinding, "", "the token is for host %s, not %s", token.GetHostname(), n.GetHostname())
	case len(n.GetJoinKeyHash()) == 0:
		return invalid("the hash of its first key is missing")
	}
	return nil
}

// admitsHost reports whether the token is for any host, or for the host of this name.
func admitsHost(x *tx, token *api.Token, hostname string) bool {
	switch bound := token.GetHostname(); {
	case bound == "":
		return true
	case x.version() < warden.HostnamesVersion:
		return hostname == bound
	default:
		return sameHostname(hostname, bound)
	}
}

// managersRemain refuses a command that leaves the cluster without a manager, because nobody could
// undo that command.
func managersRemain(x *tx) error {
	for _, n := range list[*api.Node](x.txn, api.Kind_KIND_NODE, byManager, yes) {
		if n.EffectiveRole() == api.Role_ROLE_MANAGER && x.find(api.Kind_KIND_TOMBSTONE, n.GetId()) == nil {
			return nil
		}
	}
	return warden.Errorf(warden.CodeNoQuorum, "applying a command", "no manager would remain")
}

// ruleDeleteNode requires a tombstone for the node, which may be created by the same command. It
// also frees the node's addresses, and removes its volumes and obsolete exposures.
func ruleDeleteNode(x *tx, old *api.Node) error {
	x.after = append(x.after, func(x *tx) error {
		if x.find(api.Kind_KIND_TOMBSTONE, old.GetId()) == nil {
			return refuseDelete(x, api.Kind_KIND_NODE, old.GetId(), warden.Errorf(warden.CodeDenied, "", "the command does not create the tombstone that keeps the node out"))
		}
		forgetExposures(x, list[*api.Exposure](x.txn, api.Kind_KIND_EXPOSURE, byNode, old.GetId()))
		releaseBlocks(x, api.Kind_KIND_NODE, old.GetId())
		forgetVolumes(x, old)
		return nil
	})
	return nil
}

// ruleTombstone checks a tombstone. It completes a new tombstone from the node's current record
// with the hashes of all its keys and with whether it was a manager, because the proposer's view
// may be out of date.
func ruleTombstone(x *tx, old, next *api.Tombstone) error {
	if old != nil {
		if old.GetCompromised() && !next.GetCompromised() {
			return invalid("a node that is marked as compromised cannot lose the mark")
		}
		if next.GetCompromised() && !old.GetCompromised() {
			revokeTokensOfHost(x, RemovedNode(old), next)
		}
		return frozen(old, next, func(c *api.Tombstone) { c.Compromised = old.GetCompromised() })
	}
	if err := checkTombstone(next); err != nil {
		return err
	}
	node := x.node(next.GetId())
	// A restore also records the theft of a node that joined after the backup.
	if node == nil && x.restores() && x.version() >= warden.StolenValuesVersion {
		next.RemovedNs = x.now
		return nil
	}
	if node == nil {
		return warden.Errorf(warden.CodeNotFound, "", "there is no such node")
	}
	hashes := hashKeys(append(next.GetKeyHashes(), node.GetKeyHash(), node.GetNextKeyHash(), node.GetJoinKeyHash())...)
	if x.version() >= warden.NetworksVersion {
		hashes = append(hashes, tunnelKeyHashes(node.GetNetwork().GetKeys())...)
	}
	next.KeyHashes = nil
	for _, text := range hashes {
		h, _ := hex.DecodeString(text) // hashStrings has written the text.
		next.KeyHashes = append(next.KeyHashes, h)
	}
	next.Issued = nil
	if x.version() >= warden.ServingVersion {
		next.Issued = node.GetIssued()
	}
	// A restore knows from the audit log whether the node became a manager after the backup.
	promoted := x.version() >= warden.RestoredExposuresVersion && x.catchesUp(node) && next.GetWasManager()
	next.WasManager = mayHaveManagerData(x, node) || node.GetWasManager() || promoted
	next.RemovedNs = x.now
	if x.version() >= warden.IdentityVersion {
		next.HadIdentity = node.GetHadIdentity()
	}
	if x.version() >= warden.ExclusiveVersion {
		next.Strays = node.GetStrays()
	}
	if x.version() >= warden.JoinRecordVersion {
		next.JoinedNs = node.GetMeta().GetCreatedNs()
		next.TokenId, next.NextZone = node.GetTokenId(), node.GetNextZone()
	}
	revokeTokensOfHost(x, node, next)
	if node.EffectiveRole() == api.Role_ROLE_MANAGER {
		x.after = append(x.after, managersRemain)
	}
	return nil
}

// withdrawJoin removes a node that never had a session, and returns the use to the node's token.
// The node gets a tombstone, so its key cannot join again.
func withdrawJoin(x *tx, id string) error {
	op := "taking back the join of node " + warden.Clip(id)
	node := x.node(id)
	switch {
	case node == nil:
		return warden.Errorf(warden.CodeNotFound, op, "it does not exist")
	case !mayWithdraw(node):
		return warden.Errorf(warden.CodeInUse, op, "it has already had a session with a manager")
	case len(idsOf(x.txn, api.Kind_KIND_TASK, byNode, id)) > 0 || len(idsOf(x.txn, api.Kind_KIND_EXPOSURE, byNode, id)) > 0:
		return warden.Errorf(warden.CodeInUse, op, "it was given tasks")
	}
	tombstone := &api.Tombstone{Id: id, Hostname: node.GetHostname(), Role: node.GetRole(), Zone: node.GetZone()}
	if err := ruleTombstone(x, nil, tombstone); err != nil {
		return warden.Wrap(op, err)
	}
	x.store(api.Kind_KIND_TOMBSTONE, nil, tombstone)
	if err := ruleDelete(x, api.Kind_KIND_NODE, node); err != nil {
		return warden.Wrap(op, err)
	}
	x.remove(api.Kind_KIND_NODE, node)
	if token := x.token(node.GetTokenId()); token.GetUses() > 0 {
		next := api.Clone(token)
		next.Uses--
		x.store(api.Kind_KIND_TOKEN, token, next)
	}
	return nil
}

// describeNode stores the description that a node reports about itself. It silently skips a removed
// node and an invalid description, so that one node cannot fail a command that also carries the
// reports of other nodes.
func describeNode(x *tx, d *api.DescribeNode) {
	old := x.node(d.GetNodeId())
	if !x.isMember(d.GetNodeId()) {
		return
	}
	if checkDescription(d.GetDescription()) != nil || warden.CheckText("", d.GetIp(), ipMax) != nil {
		return
	}
	next := api.Shallow(old)
	if d.GetDescription() != nil {
		next.Description = d.GetDescription()
		cutGeneric(x, next)
		if x.version() >= warden.NetworksVersion {
			cutReport(next.Description.GetNetwork())
		}
		name := d.GetDescription().GetHostname()
		renames := x.version() >= warden.HostnamesVersion && name != "" && name != old.GetHostname()
		if renames && !hostnameTaken(x.txn, d.GetNodeId(), name) {
			next.Hostname = name
		}
	}
	if d.GetIp() != "" {
		next.Ip = d.GetIp()
	}
	next.WasManager = mayHaveManagerData(x, next) || old.GetWasManager()
	connectNode(x, next)
	if !proto.Equal(old, next) {
		x.store(api.Kind_KIND_NODE, old, next)
	}
}

// isMember reports whether the node has a record and no tombstone.
func (x *tx) isMember(nodeID string) bool {
	return x.node(nodeID) != nil && x.find(api.Kind_KIND_TOMBSTONE, nodeID) == nil
}

// cutGeneric drops the generic resources from a node's description if they are invalid.
func cutGeneric(x *tx, next *api.Node) {
	if d := next.GetDescription(); x.version() >= warden.ContainersVersion && taskspec.CheckGeneric(d.GetGenericResources()) != nil {
		next.Description = api.Shallow(d)
		next.Description.GenericResources = nil
	}
}

// hostnameTaken reports whether a node other than id has the host name, ignoring case. A node must
// not take over the name of another node, because it would then get the tasks that are constrained
// to that name.
func hostnameTaken(txn source, id, name string) bool {
	for n := range each[*api.Node](txn, api.Kind_KIND_NODE, byFolded, foldedKey(name)) {
		if n.GetId() != id {
			return true
		}
	}
	return false
}

// Described reports whether storing the description d and the IP address would leave the node's
// record as it is. Unlike api.Node.Shows, it knows that a node cannot take the name of another.
func (v *View) Described(n *api.Node, d *api.NodeDescription, ip string) bool {
	if n.Shows(d, ip) {
		return true
	}
	if n.GetIp() != ip || !proto.Equal(n.GetDescription(), d) {
		return false
	}
	// Only the host name differs, so the record stays as it is if the node cannot get that name.
	return v.ApplyVersion() < warden.HostnamesVersion || hostnameTaken(v.db, n.GetId(), d.GetHostname())
}

const (
	ipMax              = 64  // bytes of a node's IP address
	addressMax         = 300 // bytes of host:port
	tombstoneHashesMax = 16
	resourceMax        = 1 << 50 // nano CPUs or bytes, so that sums over a node can't overflow
)

func checkNode(n *api.Node) error {
	if n.GetAvailability() < api.Availability_AVAILABILITY_ACTIVE || n.GetAvailability() > api.Availability_AVAILABILITY_DRAIN {
		return invalid("its availability is not active, pause or drain")
	}
	if n.GetLeafRole() != api.Role_ROLE_UNSPECIFIED {
		if err := checkRole("the role of its leaf", n.GetLeafRole()); err != nil {
			return err
		}
	}
	if len(n.GetLeaf()) > warden.CertBytesMax {
		return invalid("its leaf has %d bytes; the limit is %d", len(n.GetLeaf()), warden.CertBytesMax)
	}
	return cmp.Or(
		checkID("the node's ID", n.GetId()),
		warden.CheckText("the host name", n.GetHostname(), warden.HostnameMax),
		checkRole("its role", n.GetRole()),
		checkRole("its desired role", n.GetDesiredRole()),
		warden.CheckLabels("labels", n.GetLabels()),
		warden.CheckText("the address", n.GetAddress(), addressMax),
		warden.CheckText("the IP address", n.GetIp(), ipMax),
		checkHash("the hash of its key", n.GetKeyHash(), false),
		checkHash("the hash of its next key", n.GetNextKeyHash(), true),
		checkHash("the hash of its first key", n.GetJoinKeyHash(), true),
		warden.CheckText("the zone of its leaf", n.GetLeafZone(), warden.NameMax),
		checkDescription(n.GetDescription()))
}

func checkDescription(d *api.NodeDescription) error {
	inRange := func(amount int64) bool { return 0 <= amount && amount <= resourceMax }
	if !inRange(d.GetNanoCpus()) || !inRange(d.GetMemoryBytes()) {
		return invalid("the resources that the node reports are out of range")
	}
	return cmp.Or(
		warden.CheckText("the described host name", d.GetHostname(), warden.HostnameMax),
		warden.CheckText("the operating system", d.GetOs(), warden.NameMax),
		warden.CheckText("the architecture", d.GetArch(), warden.NameMax),
		warden.CheckText("the version", d.GetVersion(), warden.LabelKeyMax),
		warden.CheckText("the executor", d.GetExecutor(), warden.NameMax),
		warden.CheckText("the kind of secret mounts", d.GetSecretMounts(), warden.NameMax),
		warden.CheckLabels("engine labels", d.GetEngineLabels()))
}

func checkTombstone(t *api.Tombstone) error {
	if len(t.GetKeyHashes()) > tombstoneHashesMax {
		return invalid("%d hashes of keys; the limit is %d", len(t.GetKeyHashes()), tombstoneHashesMax)
	}
	for _, h := range t.GetKeyHashes() {
		if err := checkHash("the hash of a key", h, false); err != nil {
			return err
		}
	}
	return cmp.Or(
		checkID("the node's ID", t.GetId()),
		warden.CheckText("the host name", t.GetHostname(), warden.HostnameMax),
		checkRole("its role", t.GetRole()),
		warden.CheckText("the zone", t.GetZone(), warden.NameMax))
}
