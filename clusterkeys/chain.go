package clusterkeys

import (
	"bytes"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/internal/keys/sealedkeys"
	"warden/internal/namelist"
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
	c.RootChain = given
	return authority.CheckAbove(above, now)
}

// checkNodesFollow refuses another root, or a chain with a new kind of name constraint, while a
// node needs an upgrade. Such a node might refuse the chain, and would be cut off. Any other new
// issuing CA passes, so that its replacement after an eviction never waits. Errors:
// CodeUnsupported.
func checkNodesFollow(v *store.View, c *api.Cluster, next *CA) error {
	isConstrained := func(issuing, root []byte) bool {
		cas, err := ca.ParseChain([][]byte{issuing, root})
		return err == nil && slices.ContainsFunc(cas, ca.HasOtherConstraints)
	}
	gainsConstraint := isConstrained(next.issuing, next.root) && !isConstrained(c.IssuingCert, c.RootCert)
	if bytes.Equal(next.root, c.RootCert) && !gainsConstraint {
		return nil
	}
	old := api.AwaitingUpgrade(v.Nodes())
	if len(old) == 0 {
		return nil
	}
	const named = 5
	return warden.Hint(warden.Errorf(warden.CodeUnsupported, "", "these nodes need an upgrade, and might refuse the new CA: %s",
		namelist.Some(old, named)), "upgrade and start them first, or remove them")
}
