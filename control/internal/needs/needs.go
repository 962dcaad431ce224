// Package needs builds the error for a feature that must wait until all managers are upgraded. Each
// refusal has CodeUnsupported.
package needs

import (
	"warden"
	"warden/api"
	"warden/store"
)

// Exec returns the error for exec, and for a zone's rule about exec, while older managers
// exist.
func Exec(op string) error {
	return Upgrade(op, "exec becomes available when all managers are upgraded")
}

// Identities refuses a call unless all managers know the workload CA.
func Identities(op string, c *api.Cluster) error {
	if c.GetApplyVersion() < warden.IdentityVersion {
		return Upgrade(op, "older managers have no workload CA")
	}
	return nil
}

// Networks returns CodeUnsupported if the apply version predates networks, because older
// managers would store network settings but ignore them.
func Networks(op string, version uint32) error {
	if version >= warden.NetworksVersion {
		return nil
	}
	return Upgrade(op, "networks and ports become available when all managers are upgraded")
}

// Operators refuses a call about operators while some managers are too old for it.
func Operators(v *store.View, op string) error {
	if v.ApplyVersion() >= warden.OperatorsVersion {
		return nil
	}
	return Upgrade(op, "a cluster can have operators when all managers are upgraded")
}

// DockerTLS refuses subjects and exported keys while some managers are too old for it.
func DockerTLS(v *store.View, op string) error {
	if v.ApplyVersion() >= warden.DockerTLSVersion {
		return nil
	}
	return Upgrade(op, "a cluster can have subjects and exported keys when all managers are upgraded")
}

// ReadAPI returns the error for the read-only API, which older managers would not serve.
func ReadAPI(op string) error {
	return Upgrade(op, "the read-only API becomes available when all managers are upgraded")
}

// Configs refuses configs until all managers support them.
func Configs(v *store.View, op string, config bool) error {
	if !config || v.ApplyVersion() >= warden.ContainersVersion {
		return nil
	}
	return Upgrade(op, "older managers do not know configs")
}

// Upgrade returns the error for a feature that some managers are too old to support.
func Upgrade(op, format string, args ...any) error {
	return warden.Hint(warden.Errorf(warden.CodeUnsupported, op, format, args...),
		"upgrade all managers first: `wardenctl status` names the others")
}

// Containers returns CodeUnsupported if the apply version predates container settings, because
// older managers would store the settings but ignore them.
func Containers(op string, version uint32) error {
	if version >= warden.ContainersVersion {
		return nil
	}
	return Upgrade(op, "older managers would ignore its container settings")
}

// Setuid returns the error for allowing set-uid programs, which older managers cannot show or
// forbid again.
func Setuid(op string) error {
	return Upgrade(op, "set-uid programs can be allowed when all managers are upgraded")
}

// IdentityDNS returns the error for a zone's DNS names, which older managers would ignore.
func IdentityDNS(op string) error {
	return Upgrade(op, "DNS names for identities become available when all managers are upgraded")
}

// LostVolumes returns the error for a call or a setting about lost volumes.
func LostVolumes(op string) error {
	return Upgrade(op, "older managers do not keep track of lost volumes")
}

// Offline returns the error for an offline limit, which older managers would not send to
// nodes.
func Offline(op string) error {
	return Upgrade(op, "offline limits become available when all managers are upgraded")
}
