package state

import (
	"cmp"

	"warden"
	"warden/api"
	"warden/taskspec"
)

// Limits that only the checks of records use.
const (
	hashBytes          = 32
	sealedKeyMax       = 8 << 10  // bytes of a sealed CA key
	keysetMax          = 64 << 10 // bytes of the cluster keyset
	distrustedMax      = 1024     // number of distrusted issuers
	addressMax         = 300      // bytes of host:port
	ipMax              = 64       // bytes
	actorNameMax       = 255      // bytes
	wrappedKeyMax      = 4 << 10  // bytes of a sealed data key
	sealOverheadMax    = 4 << 10  // bytes that sealing adds to a value
	tombstoneHashesMax = 16
	statusTextMax      = 1 << 10 // bytes; longer text is cut
	resourceMax        = 1 << 50 // nano CPUs or bytes, so that sums over a node can't overflow
	usersShown         = 5       // users that an in-use error lists by name
)

// CheckCommand checks the parts that every command needs: a request ID, an actor, and no more than
// warden.CommandOpsMax operations. It returns CodeInvalid or CodeTooLarge.
func CheckCommand(c *api.Command) error {
	const op = "checking a command"
	switch id := c.GetRequestId(); {
	case id == "" || len(id) > warden.RequestIDMax:
		return warden.Errorf(warden.CodeInvalid, op, "want a request ID of 1 to %d bytes", warden.RequestIDMax)
	case len(c.GetOperations()) > warden.CommandOpsMax:
		return warden.Errorf(warden.CodeTooLarge, op, "%d operations; the limit is %d", len(c.GetOperations()), warden.CommandOpsMax)
	}
	switch c.GetActor().GetKind() {
	case "uid", "node", "operator", "system":
	default:
		return warden.Errorf(warden.CodeInvalid, op, "want an actor of a known kind")
	}
	if len(c.GetActor().GetName()) > actorNameMax || len(c.GetActor().GetVia()) > actorNameMax {
		return warden.Errorf(warden.CodeInvalid, op, "the actor's name is too long")
	}
	return nil
}

func invalid(format string, args ...any) error {
	return warden.Errorf(warden.CodeInvalid, "", format, args...)
}

// checkID returns an error if id is not a valid ID. The argument what names the field in the
// message.
func checkID(what, id string) error {
	if !warden.ValidID(id) {
		return invalid("%s is not an ID of %d characters", what, warden.IDLength)
	}
	return nil
}

// checkHash returns an error unless h has the length of a SHA-256 sum. If optional is true, h may
// also be empty.
func checkHash(what string, h []byte, optional bool) error {
	if len(h) != hashBytes && !(optional && len(h) == 0) {
		return invalid("%s has %d bytes, want %d", what, len(h), hashBytes)
	}
	return nil
}

// checkBytes refuses byte strings that are empty or too long.
func checkBytes(what string, b []byte, bytesMax int) error {
	if len(b) == 0 || len(b) > bytesMax {
		return invalid("%s has %d bytes, want 1 to %d", what, len(b), bytesMax)
	}
	return nil
}

func checkRole(what string, r api.Role) error {
	if r != api.Role_ROLE_WORKER && r != api.Role_ROLE_MANAGER {
		return invalid("%s is neither worker nor manager", what)
	}
	return nil
}

func checkCluster(c *api.Cluster) error {
	ttl := c.GetLeafTtlNs()
	switch {
	case ttl < int64(warden.LeafTTLMin) || ttl > int64(warden.LeafTTLMax):
		return invalid("the lifetime of node certificates is %d s; it must be from %d to %d s", ttl/1e9, int64(warden.LeafTTLMin)/1e9, int64(warden.LeafTTLMax)/1e9)
	case len(c.GetSealedRootKey()) > sealedKeyMax:
		return invalid("the sealed root key is too long")
	case c.GetIssuingGeneration() == 0 || c.GetKeysetGeneration() == 0 || c.GetApplyVersion() == 0:
		return invalid("generations and the apply version start at 1")
	case c.GetAutolock() != (len(c.GetUnlockRecipient()) > 0), c.GetAutolock() != (c.GetUnlockKeyId() != ""):
		return invalid("an unlock recipient and its key ID are required with autolock, and not allowed without it")
	case len(c.GetDistrustedIssuers())%hashBytes != 0 || len(c.GetDistrustedIssuers()) > distrustedMax*hashBytes:
		return invalid("the list of distrusted issuers must have up to %d hashes of %d bytes", distrustedMax, hashBytes)
	}
	return cmp.Or(
		checkID("the cluster's ID", c.GetId()),
		checkBytes("the root certificate", c.GetRootCert(), warden.CertBytesMax),
		checkBytes("the issuing certificate", c.GetIssuingCert(), warden.CertBytesMax),
		checkBytes("the sealed issuing key", c.GetSealedIssuingKey(), sealedKeyMax),
		checkBytes("the keyset", c.GetKeyset(), keysetMax),
		checkHash("the unlock recipient", c.GetUnlockRecipient(), true),
		warden.CheckText("the unlock key's ID", c.GetUnlockKeyId(), warden.NameMax))
}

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
	if d.GetNanoCpus() < 0 || d.GetNanoCpus() > resourceMax || d.GetMemoryBytes() < 0 || d.GetMemoryBytes() > resourceMax {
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

func checkSecretVersion(v *api.SecretVersion) error {
	if v.GetVersion() == 0 || v.GetId() != SecretVersionID(v.GetSecretId(), v.GetVersion()) {
		return invalid("its ID does not match its secret and version")
	}
	if v.GetConfig() {
		if v.GetSizeBytes() != uint64(len(v.GetData())) || len(v.GetCiphertext())+len(v.GetWrappedKey()) > 0 || v.GetKeysetGeneration() != 0 {
			return invalid("a config must have an unsealed value and a size that matches the value")
		}
		return checkBytes("the value", v.GetData(), warden.ConfigBytesMax)
	}
	if v.GetSizeBytes() > warden.SecretBytesMax {
		return warden.Errorf(warden.CodeTooLarge, "", "the value has %d bytes; the limit is %d", v.GetSizeBytes(), warden.SecretBytesMax)
	}
	if v.GetKeysetGeneration() == 0 {
		return invalid("generations start at 1")
	}
	return cmp.Or(
		checkBytes("the sealed value", v.GetCiphertext(), warden.SecretBytesMax+sealOverheadMax),
		checkBytes("the sealed data key", v.GetWrappedKey(), wrappedKeyMax))
}

// checkTaskSpec checks the task spec of a service or task. It does not check that the referenced
// secrets and configs exist; filesMayEnter and checkResolved do.
func checkTaskSpec(x *tx, s *api.TaskSpec) error {
	if err := taskspec.Check(s.Values(max(1, x.version()))); err != nil {
		return err
	}
	refs := s.GetSecrets()
	if x.version() >= warden.ContainersVersion {
		refs = s.Files()
	}
	for _, r := range refs {
		if err := checkID("the ID of a referenced secret or config", r.GetSecretId()); err != nil {
			return err
		}
	}
	return checkTemplates(x, s)
}
