package api

import (
	"cmp"
	"time"

	"warden"
	"warden/taskspec"
)

func (id *TaskIdentity) values() *taskspec.Identity {
	if id == nil {
		return nil
	}
	v := &taskspec.Identity{UID: id.GetUid(), GID: id.GetGid(), Mode: id.GetMode(), Signal: id.GetSignal(), DNSNames: id.GetDnsNames()}
	if id.OnChange != OnChange_ON_CHANGE_UNSPECIFIED {
		v.OnChange = id.OnChange.Word()
	}
	return v
}

// CheckIdentity is taskspec.CheckIdentity for the spec of the named service. It costs nothing if
// the spec has no identity.
func (s *TaskSpec) CheckIdentity(serviceName string) error {
	if s.GetIdentity() == nil {
		return nil
	}
	return taskspec.CheckIdentity(serviceName, s.Values(0))
}

// CheckReload is taskspec.CheckReload for the service's tasks.
func (s *ServiceSpec) CheckReload() error {
	return taskspec.CheckReload(s.GetTask().Values(0), s.GetMode().Job() || s.GetRun() != nil)
}

// IdentityOnChange returns how the program is made to load a new identity. The result is
// OnChange_ON_CHANGE_UNSPECIFIED if the spec does not say, or has no identity.
func (s *TaskSpec) IdentityOnChange() OnChange {
	switch id := s.GetIdentity(); {
	case id == nil:
		return OnChange_ON_CHANGE_UNSPECIFIED
	case id.Signal != "":
		return OnChange_ON_CHANGE_SIGNAL
	case id.OnChange == OnChange_ON_CHANGE_UNSPECIFIED && len(s.ReloadCommand) > 0:
		return OnChange_ON_CHANGE_COMMAND
	default:
		return id.OnChange
	}
}

// SVIDLifetime returns the lifetime of new SVIDs in a zone, in whole seconds. zone may be nil. An
// offline limit shortens the lifetime, so that the two thirds that a task always has left equal the
// limit.
func (c *Cluster) SVIDLifetime(zone *Zone) time.Duration {
	ttl := cmp.Or(time.Duration(c.GetIdentityTtlNs()), warden.IdentityTTL)
	if limit := time.Duration(zone.GetOfflineLimitNs()); limit > 0 && limit < ttl {
		ttl = min(ttl, max(limit*3/2, warden.IdentityTTLMin))
	}
	return ttl.Truncate(time.Second)
}

// KnowsIdentities reports whether the node's daemon is new enough to give tasks an identity. An
// older daemon would run such a task without one.
func (d *NodeDescription) KnowsIdentities() bool {
	return d.GetApplyVersion() >= warden.IdentityVersion
}

// DetachesMounts reports whether the node can build mounts that have no path on the host. The
// folder of an identity is such a mount.
func (d *NodeDescription) DetachesMounts() bool { return d.GetSecretMounts() == "detached" }

// CheckAudiences refuses a malformed list of audiences, and any audience in a guarded zone.
func (z *Zone) CheckAudiences() error {
	if z.GetGuard() != nil {
		return taskspec.RefuseGuardedAudiences(z.GetTaskPolicy().GetAudiences())
	}
	return taskspec.CheckZoneAudiences(z.GetTaskPolicy().GetAudiences())
}
