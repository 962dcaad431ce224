// Package needs builds the error for a feature that must wait until all managers are upgraded. Each
// refusal has CodeUnsupported.
package needs

import "warden"

// Upgrade returns the error for a feature that some managers are too old to support.
func Upgrade(op, format string, args ...any) error {
	return warden.Hint(warden.Errorf(warden.CodeUnsupported, op, format, args...),
		"upgrade all managers first: `wardenctl status` names the others")
}

// A Feature is something that several calls refuse below an apply version, because older managers
// would store its settings but ignore them, or could not show or undo them.
type Feature struct {
	since uint32
	why   string
}

// Each feature has the apply version that introduced it, and the reason that a refusal gives.
var (
	Networks    = Feature{warden.NetworksVersion, "networks and ports become available when all managers are upgraded"}
	Containers  = Feature{warden.ContainersVersion, "older managers would ignore its container settings"}
	Configs     = Feature{warden.ContainersVersion, "older managers do not know configs"}
	Offline     = Feature{warden.OfflineVersion, "offline limits become available when all managers are upgraded"}
	Exec        = Feature{warden.ExecVersion, "exec becomes available when all managers are upgraded"}
	Operators   = Feature{warden.OperatorsVersion, "a cluster can have operators when all managers are upgraded"}
	DockerTLS   = Feature{warden.DockerTLSVersion, "a cluster can have subjects and exported keys when all managers are upgraded"}
	OIDC        = Feature{warden.OIDCVersion, "logins with OIDC become available when all managers are upgraded"}
	EmailProof  = Feature{warden.MailProofVersion, "older managers would not ask for proof of a mail address"}
	Setuid      = Feature{warden.PrivilegesVersion, "set-uid programs can be allowed when all managers are upgraded"}
	SecretEnv   = Feature{warden.SecretEnvVersion, "older managers would ignore the rule for secrets as environment variables"}
	LogForward  = Feature{warden.LogForwardVersion, "logs can be forwarded when all managers are upgraded"}
	LineFeeds   = Feature{warden.NewOptionsVersion, "a destination of logs can have +lf when all managers are upgraded"}
	HostMounts  = Feature{warden.HostMountsVersion, "the node's /sys and mounts that propagate can be allowed when all managers are upgraded"}
	ReadAPI     = Feature{warden.ReadAPIVersion, "the read-only API becomes available when all managers are upgraded"}
	Identities  = Feature{warden.IdentityVersion, "older managers have no workload CA"}
	IdentityDNS = Feature{warden.IdentityVersion, "DNS names for identities become available when all managers are upgraded"}
	Quotas      = Feature{warden.QuotasVersion, "quotas become available when all managers are upgraded"}
	Rounds      = Feature{warden.RoundsVersion, "older managers would ignore a schedule, and would run a job that makes secrets as an ordinary one"}
	Audiences   = Feature{warden.AudiencesVersion, "tokens for tasks become available when all managers are upgraded"}
	NetShares   = Feature{warden.NetworkSharesVersion, "network shares become available when all managers are upgraded"}
	Protected   = Feature{warden.ProtectedVersion, "older managers would not protect a service"}
	Owned       = Feature{warden.OwnedVersion, "older managers would let other zones take the names and ports"}
	Egress      = Feature{warden.EgressVersion, "older managers would ignore the egress list"}
	LostVolumes = Feature{warden.LostVolumesVersion, "older managers do not keep track of lost volumes"}
	OnManagers  = Feature{warden.DeployOnManagersVersion, "deployers can be allowed on managers when all managers are upgraded"}
	IPv6        = Feature{warden.IPv6Version, "a zone can allow IPv6 when all managers are upgraded"}
	ClusterFile = Feature{warden.ClusterFileVersion, "the cluster's file can be applied when all managers are upgraded"}
	CompanyCA   = Feature{warden.CompanyCAVersion, "a company CA becomes available when all managers are upgraded"}
)

// Refusal returns an error that says why the feature is unavailable, with a hint to upgrade all
// managers.
func (f Feature) Refusal(op string) error { return Upgrade(op, "%s", f.why) }

// Check refuses the feature if the apply version predates it.
func (f Feature) Check(op string, version uint32) error { return f.CheckIf(true, op, version) }

// CheckIf is like Check, but passes a request that has not asked for the feature.
func (f Feature) CheckIf(asked bool, op string, version uint32) error {
	if asked && version < f.since {
		return f.Refusal(op)
	}
	return nil
}
