package state

import (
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

// noteIdentity sets Node.HadIdentity when a task with an identity is placed. The mark outlives the
// task, because its SVID does.
func noteIdentity(x *tx, t *api.Task) {
	if t.GetSpec().GetIdentity() == nil || x.version() < warden.IdentityVersion {
		return
	}
	if node := as[*api.Node](x.find(api.Kind_KIND_NODE, t.GetNodeId())); !node.GetHadIdentity() {
		node = api.Clone(node)
		node.HadIdentity = true
		x.amend(api.Kind_KIND_NODE, node)
	}
}
