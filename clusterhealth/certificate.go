package clusterhealth

import "warden/api"

// A CertificateState says how far a node's certificate has followed the rotations of the CA.
type CertificateState string

// The states of a certificate, in the words of `wardenctl swarm ca --status`.
const (
	// The present issuing CA signed the certificate.
	CertificateCurrent CertificateState = "current"
	// The renewal waits for an operator's approval.
	CertificateNeedsApproval CertificateState = "needs approval"
	// The node has not used its new key yet.
	CertificateNotProved CertificateState = "issued, not proved"
	// An earlier issuing CA under the present root signed the certificate.
	CertificateOldIssuingCA CertificateState = "old issuing CA"
	// A root rotation is in progress, and the node has not renewed yet.
	CertificateOldRoot CertificateState = "old root"
	// The root rotation ended before the node renewed.
	CertificateMissed CertificateState = "missed the rotation"
)

// CertificateOf returns the state of the certificate of node n in cluster c.
func CertificateOf(c *api.Cluster, n *api.Node, st *api.NodeState) CertificateState {
	switch r := c.GetRootRotation(); {
	case st.GetWaitsAt() != "":
		return CertificateNeedsApproval
	case len(n.GetNextKeyHash()) > 0:
		return CertificateNotProved
	case n.GetLeafGeneration() == c.GetIssuingGeneration():
		return CertificateCurrent
	case r.Reached(n):
		return CertificateOldIssuingCA
	case r.UnderWay():
		return CertificateOldRoot
	}
	return CertificateMissed
}
