package clusterkeys

import (
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/internal/keys/sealedkeys"
	"warden/secrets"
	"warden/store"
)

// keepChain checks that the CAs above the root permit the cluster's leaves, and stores these CAs in
// the record. If the operator gives none, it checks and keeps the stored ones. Errors: those of
// ca.ParseAbove and ca.Authority.CheckAbove.
func keepChain(c *api.Cluster, given *api.RootChain, now time.Time) error {
	if len(given.GetCerts()) == 0 && c.RootChain != nil {
		given = c.RootChain
	}
	if given == nil {
		return nil
	}
	above, err := ca.ParseAbove(given.Certs)
	if err != nil {
		return err
	}
	ks, err := secrets.ParseKeyset(c.Keyset)
	if err != nil {
		return err
	}
	key, err := sealedkeys.OpenKey(ks, c.Id, c.SealedIssuingKey, sealedkeys.PurposeIssuing)
	if err != nil {
		return err
	}
	authority, err := ca.New(c.Id, c.RootCert, c.IssuingCert, key)
	if err != nil {
		return err
	}
	if c.ApplyVersion >= warden.OutsidersVersion {
		c.RootChain = given
	}
	return authority.CheckAbove(above, now)
}

// checkNodesKnow refuses a CA with name constraints that some nodes are too old to handle, because
// those nodes would be cut off. Errors: CodeUnsupported.
func checkNodesKnow(v *store.View, c *api.Cluster, next *CA) error {
	cas, err := ca.ParseChain([][]byte{next.issuing, next.root})
	if err != nil || !slices.ContainsFunc(cas, ca.HasOtherConstraints) {
		return err
	}
	var old []string
	for _, n := range v.Nodes() {
		if n.GetDescription().GetApplyVersion() < warden.OutsidersVersion {
			old = append(old, n.Hostname)
		}
	}
	if len(old) == 0 && c.ApplyVersion >= warden.OutsidersVersion {
		return nil
	}
	slices.Sort(old)
	const named = 5
	if len(old) > named {
		old = append(old[:named], "and others")
	} else if len(old) == 0 {
		old = []string{"a manager"}
	}
	return warden.Hint(warden.Errorf(warden.CodeUnsupported, "", "the CA has a critical constraint on directory names or other rare names, and these nodes are not known to support it: %s", strings.Join(old, ", ")),
		"upgrade and start them first, or remove them")
}
