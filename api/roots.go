package api

import (
	"bytes"
	"crypto/sha256"
	"slices"
)

// HasRoot reports whether der is the current root certificate of the cluster or one of its previous
// roots.
func (l *ManagerList) HasRoot(der []byte) bool {
	return bytes.Equal(l.GetRootCert(), der) || slices.ContainsFunc(l.GetOldRoots(), func(o *OldRoot) bool { return bytes.Equal(o.GetCert(), der) })
}

// Leads reports whether a node that trusts the root certificate "from" may accept a chain under the
// root certificate "to". This is the case if the two roots are the same, or if "to" became the
// cluster's root after "from".
func (l *ManagerList) Leads(from, to []byte) bool {
	if bytes.Equal(from, to) {
		return true
	}
	passed := false
	for _, o := range l.GetOldRoots() {
		if bytes.Equal(o.GetCert(), to) {
			return passed
		}
		passed = passed || bytes.Equal(o.GetCert(), from)
	}
	return passed && bytes.Equal(l.GetRootCert(), to)
}

// OldRoot returns the replaced root whose certificate (DER) has the given SHA-256 sum, or nil if
// there is none.
func (c *Cluster) OldRoot(hash []byte) *OldRoot {
	for _, o := range c.GetOldRoots() {
		if sum := sha256.Sum256(o.GetCert()); bytes.Equal(sum[:], hash) {
			return o
		}
	}
	return nil
}

// UnderWay reports whether the rotation is in progress, which means that an old root is still
// trusted.
func (r *RootRotation) UnderWay() bool { return r != nil && r.GetEndedNs() == 0 }

// Reached reports whether the node has a leaf certificate under the new root and has proved that it
// holds the certificate's key.
func (r *RootRotation) Reached(n *Node) bool {
	return n.GetLeafGeneration() >= r.GetGeneration() && len(n.GetNextKeyHash()) == 0
}

// Word returns the name of the value that users type.
func (o OnDeadline) Word() string {
	return map[OnDeadline]string{OnDeadline_ON_DEADLINE_RE_ENROL: "re-enrol", OnDeadline_ON_DEADLINE_EXPEL: "expel", OnDeadline_ON_DEADLINE_WAIT: "wait"}[o]
}

// RootKeyPlace describes where the root key is kept. The text completes the sentence "the key is
// ...".
func (c *Cluster) RootKeyPlace() string {
	switch c.GetRootPlace() {
	case RootPlace_ROOT_PLACE_HSM:
		return "in an HSM (" + c.GetRootKms() + ")"
	case RootPlace_ROOT_PLACE_FILE:
		return "offline, in a file"
	case RootPlace_ROOT_PLACE_ORGANISATION:
		return "with the CA of your organisation"
	}
	return "in the replicated state"
}

// HowToRotateIssuing returns a hint with the commands that replace the issuing CA.
func (c *Cluster) HowToRotateIssuing() string {
	if c.Distrusted()-int(c.GetRootRotation().GetLeavingIssuers()) >= DistrustedOrdinaryMax {
		return "too many issuing CAs are distrusted, and " + HowToEmptyDistrusted
	}
	switch c.GetRootPlace() {
	case RootPlace_ROOT_PLACE_FILE:
		return "run `wardenctl swarm ca --rotate --root-in FILE`"
	case RootPlace_ROOT_PLACE_ORGANISATION:
		return "have the output of `wardenctl swarm ca csr` signed, then run `wardenctl swarm ca install FILE`"
	}
	return "run `wardenctl swarm ca --rotate-issuing`"
}

// RenewsAlone reports whether the node may renew its certificate without approval, however long it
// was offline. This holds for managers, for two reasons. Nobody can approve anything unless a
// majority of the managers is up. And anyone who has a manager's keys has already had access to the
// cluster's keys.
func (n *Node) RenewsAlone() bool {
	return n.EffectiveRole() == Role_ROLE_MANAGER && n.GetLeafRole() == Role_ROLE_MANAGER && n.GetWasManager()
}
