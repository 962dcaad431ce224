package state

import (
	"slices"
	"time"

	"warden"
	"warden/api"
)

// ruleWorkloadCA checks the settings and the CA for the identities of tasks.
func ruleWorkloadCA(next *api.Cluster) error {
	const textMax = 255
	w, ttl := next.GetWorkloadCa(), time.Duration(next.GetIdentityTtlNs())
	announced, r := len(w.GetNextCert()) > 0, w.GetRotation()
	switch {
	case next.GetApplyVersion() < warden.IdentityVersion:
		return nil
	case ttl < 0 || ttl > warden.IdentityTTLMax:
		return invalid("the lifetime of SVIDs is out of range")
	case len(next.GetTrustDomain()) > textMax:
		return invalid("the trust domain is too long")
	case next.GetApplyVersion() >= warden.AudiencesVersion && !next.HasValidTokenSettings(sealedKeyMax):
		return invalid("the issuer of tokens is too long, or their keys do not match the workload CAs")
	case w == nil:
		return nil
	case len(w.Cert) == 0 || len(w.SealedKey) == 0 || announced != (len(w.SealedNextKey) > 0):
		return invalid("a workload CA needs both its certificate and its sealed key")
	case (r != nil) != (announced || len(w.OldCerts) > 0):
		return invalid("the trust bundle must have several CAs during a rotation, and otherwise one")
	case r.GetOverlapNs() < 0 || r.GetOverlapNs() > int64(warden.IdentityOverlapMax):
		return invalid("the overlap of the rotation is out of range")
	case len(w.OldCerts) >= warden.IdentityBundleMax || len(w.Externals) > warden.ExternalsMax || max(len(w.SealedKey), len(w.SealedNextKey)) > sealedKeyMax:
		return invalid("the record of the workload CA is too large")
	}
	for _, der := range append([][]byte{w.Cert, w.NextCert}, w.OldCerts...) {
		if len(der) > warden.CertBytesMax {
			return invalid("the certificate of a workload CA is too long")
		}
	}
	return warden.CheckText("the reason of the rotation", r.GetReason(), 2*textMax)
}

// ruleTrustDomain refuses a new trust domain while a service asks for an identity, or while a task
// that has an identity has not ended. A cluster without a workload CA has no SVIDs, so its domain
// may always change.
func ruleTrustDomain(x *tx, old, next *api.Cluster) error {
	if x.version() < warden.IdentityVersion || old.GetWorkloadCa() == nil || old.GetTrustDomain() == next.GetTrustDomain() {
		return nil
	}
	var users []string
	for s := range every[*api.Service](x.txn, api.Kind_KIND_SERVICE) {
		if s.GetSpec().GetTask().GetIdentity() != nil {
			users = append(users, s.GetSpec().GetName())
		}
	}
	for t := range every[*api.Task](x.txn, api.Kind_KIND_TASK) {
		if t.GetSpec().GetIdentity() != nil && !t.GetStatus().GetState().Ended() {
			users = append(users, t.GetServiceName())
		}
	}
	if len(users) == 0 {
		return nil
	}
	slices.Sort(users)
	return warden.Hint(warden.Errorf(warden.CodeInUse, "", "the trust domain cannot change while these services or their tasks have an identity: %s", someUsers(slices.Compact(users))),
		"remove the services or their identities, and wait until their old tasks have ended")
}

// noteIdentity sets Node.HadIdentity when a task with an identity is placed. The mark outlives the
// task, because its SVID does.
func noteIdentity(x *tx, t *api.Task) {
	if t.GetSpec().GetIdentity() == nil || x.version() < warden.IdentityVersion {
		return
	}
	if node := x.node(t.GetNodeId()); !node.GetHadIdentity() {
		node = api.Clone(node)
		node.HadIdentity = true
		x.amend(api.Kind_KIND_NODE, node)
	}
}
