package api

import (
	"bytes"
	"crypto/sha256"
	"slices"
)

// HasRoot reports whether the certificate is the root of the list's cluster, or one before it.
func (l *ManagerList) HasRoot(der []byte) bool {
	return bytes.Equal(l.GetRootCert(), der) || slices.ContainsFunc(l.GetOldRoots(), func(o *OldRoot) bool { return bytes.Equal(o.GetCert(), der) })
}

// Leads reports whether a node under the root from may take a chain under the root to: they are the same, or the cluster has gone from one to the other.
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

// OldRoot returns the replaced root whose DER has this SHA-256; nil if there is none.
func (c *Cluster) OldRoot(hash []byte) *OldRoot {
	for _, o := range c.GetOldRoots() {
		if sum := sha256.Sum256(o.GetCert()); bytes.Equal(sum[:], hash) {
			return o
		}
	}
	return nil
}

// UnderWay reports whether an old root is still trusted.
func (r *RootRotation) UnderWay() bool { return r != nil && r.GetEndedNs() == 0 }

// Reached reports whether the node has a leaf under the new root, and has proved its key.
func (r *RootRotation) Reached(n *Node) bool {
	return n.GetLeafGeneration() >= r.GetGeneration() && len(n.GetNextKeyHash()) == 0
}

// Word returns the value as users write it.
func (o OnDeadline) Word() string {
	return map[OnDeadline]string{OnDeadline_ON_DEADLINE_RE_ENROL: "re-enrol", OnDeadline_ON_DEADLINE_EXPEL: "expel", OnDeadline_ON_DEADLINE_WAIT: "wait"}[o]
}

// RootKeyPlace says where the root key is, to follow "the key is".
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

// HowToRotateIssuing names the commands that replace the issuing CA.
func (c *Cluster) HowToRotateIssuing() string {
	switch c.GetRootPlace() {
	case RootPlace_ROOT_PLACE_FILE:
		return "run `wardenctl swarm ca --rotate --root-in FILE`"
	case RootPlace_ROOT_PLACE_ORGANISATION:
		return "have the output of `wardenctl swarm ca csr` signed, then run `wardenctl swarm ca install FILE`"
	}
	return "run `wardenctl swarm ca --rotate-issuing`"
}

// RenewsAlone reports whether the node needs no approval, however long it was away. That holds for managers: nobody can approve anything without a majority
// of them, and whoever has the keys of one has had those of the cluster, too.
func (n *Node) RenewsAlone() bool {
	return n.EffectiveRole() == Role_ROLE_MANAGER && n.GetLeafRole() == Role_ROLE_MANAGER && n.GetWasManager()
}
