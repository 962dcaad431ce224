package check

import (
	"cmp"

	"warden"
	"warden/api"
)

const (
	IPMax              = 64  // bytes of a node's IP address
	addressMax         = 300 // bytes of host:port
	tombstoneHashesMax = 16
	resourceMax        = 1 << 50 // nano CPUs or bytes, so that sums over a node can't overflow
)

func Node(n *api.Node) error {
	if n.GetAvailability() < api.Availability_AVAILABILITY_ACTIVE || n.GetAvailability() > api.Availability_AVAILABILITY_DRAIN {
		return invalid("its availability is not active, pause or drain")
	}
	if n.GetLeafRole() != api.Role_ROLE_UNSPECIFIED {
		if err := Role("the role of its leaf", n.GetLeafRole()); err != nil {
			return err
		}
	}
	if len(n.GetLeaf()) > warden.CertBytesMax {
		return invalid("its leaf has %d bytes; the limit is %d", len(n.GetLeaf()), warden.CertBytesMax)
	}
	return cmp.Or(
		ID("the node's ID", n.GetId()),
		warden.CheckText("the host name", n.GetHostname(), warden.HostnameMax),
		Role("its role", n.GetRole()),
		Role("its desired role", n.GetDesiredRole()),
		warden.CheckLabels("labels", n.GetLabels()),
		warden.CheckText("the address", n.GetAddress(), addressMax),
		warden.CheckText("the IP address", n.GetIp(), IPMax),
		Hash("the hash of its key", n.GetKeyHash(), false),
		Hash("the hash of its next key", n.GetNextKeyHash(), true),
		Hash("the hash of its first key", n.GetJoinKeyHash(), true),
		warden.CheckText("the zone of its leaf", n.GetLeafZone(), warden.NameMax),
		Description(n.GetDescription()))
}

func Description(d *api.NodeDescription) error {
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

func Tombstone(t *api.Tombstone) error {
	if len(t.GetKeyHashes()) > tombstoneHashesMax {
		return invalid("%d hashes of keys; the limit is %d", len(t.GetKeyHashes()), tombstoneHashesMax)
	}
	for _, h := range t.GetKeyHashes() {
		if err := Hash("the hash of a key", h, false); err != nil {
			return err
		}
	}
	return cmp.Or(
		ID("the node's ID", t.GetId()),
		warden.CheckText("the host name", t.GetHostname(), warden.HostnameMax),
		Role("its role", t.GetRole()),
		warden.CheckText("the zone", t.GetZone(), warden.NameMax))
}
