package identity

import (
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/internal/keys/companyleaf"
)

// CompanySigner is a company CA with its opened key. Safe for concurrent use.
type CompanySigner struct {
	Issuer *api.CompanyIssuer
	// Chain has the certificates that follow a leaf, in DER. It lacks the root, which clients have.
	Chain [][]byte

	authority ca.CompanyAuthority
}

// OpenCompany opens one of the cluster's company CAs. The CA must be active.
func OpenCompany(c *api.Cluster, issuer *api.CompanyIssuer) (*CompanySigner, error) {
	op := "opening the company CA " + issuer.Serial
	opened, err := open(op, c, issuer.Chain[0], issuer.SealedKey, CompanyKeyPurpose)
	if err != nil {
		return nil, err
	}
	above, err := ca.ParseAbove(issuer.Chain[1:])
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	s := &CompanySigner{Issuer: issuer, Chain: [][]byte{issuer.Chain[0]}}
	for _, cert := range slices.DeleteFunc(above, ca.SelfSigned) {
		s.Chain = append(s.Chain, cert.Raw)
	}
	s.authority = ca.CompanyAuthority{Cert: opened.Cert, Key: opened.key, NotAfter: time.Unix(0, issuer.ChainNotAfterNs),
		Limits: ca.CompanyLimits{ClientAuth: issuer.Limits.GetClientAuth()}}
	return s, nil
}

// Sign returns the company certificate for a key that a node has sent. The certificate lasts as
// long as an SVID of the same moment, unless the CA's chain expires first.
//
// Errors: those of Signer.Sign; CodeDenied if the task has no name that the CA may certify.
func (s *CompanySigner) Sign(v Records, nodeID string, k *api.TaskKey, now time.Time) ([]byte, error) {
	op := "signing for task " + warden.Clip(k.GetTaskId())
	task, zone, err := entitled(op, v, nodeID, k.GetTaskId())
	if err != nil {
		return nil, err
	}
	pub, err := publicKey(op, k)
	if err != nil {
		return nil, err
	}
	names := companyleaf.Names(s.Issuer.Limits, zone, task.GetSpec())
	if len(names) == 0 {
		return nil, warden.Errorf(warden.CodeDenied, op, "the task has no DNS name that its zone and the company CA allow")
	}
	return s.authority.Issue(pub, names, now, TTL(v.Cluster(), zone))
}
