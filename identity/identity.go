// Package identity is the managers' side of the identities of tasks. It decides which names an SVID
// gets, signs SVIDs, tokens and company certificates, and takes the workload CA through the steps
// of a rotation.
//
// The package reads no clock and does no I/O. A function that changes the cluster's record leaves
// the commit to its caller. Package dispatcher talks to nodes, and identity/keeper is the nodes'
// side.
//
// A manager calls Identify, the node answers with a new public key for each task that is due, and
// the next call brings the certificates. The manager thus remembers nothing about single tasks, and
// any manager can take over.
//
// Nodes confirm the steps of a rotation outside the log, and rotation.go decides when the next step
// is due. The need for a rotation follows from tombstones and the CA's age, so a new leader cannot
// miss one.
//
// Invariants:
//   - Every name in a task's SVID comes from the task's record, never from its node.
//   - In a rotation, a CA enters the bundle before it signs for tasks, and leaves the bundle after
//     it has stopped signing. The CA's key for tokens takes each step together with the CA.
package identity

import (
	"cmp"
	"time"

	"warden"
	"warden/api"
	"warden/internal/lazy"
)

// TrustDomain returns the trust domain of the cluster's tasks.
func TrustDomain(c *api.Cluster) string {
	return cmp.Or(c.GetTrustDomain(), c.GetId()+".warden.internal")
}

// domainPattern is stricter than SPIFFE's rule, because crypto/x509 refuses empty labels.
var domainPattern = lazy.Regexp(`^[a-z0-9_-]{1,63}(\.[a-z0-9_-]{1,63})*$`)

// CheckTrustDomain returns CodeInvalid if the cluster's tasks cannot have this trust domain.
func CheckTrustDomain(c *api.Cluster, domain string) error {
	const op = "checking the trust domain"
	switch {
	case len(domain) > 255 || !domainPattern().MatchString(domain):
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "%q is not a valid name", warden.Clip(domain)),
			"write a domain name in lower case and without spiffe://, such as prod.example.org")
	case domain == c.GetId():
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "the cluster's ID is the trust domain of its nodes"), "choose another name")
	}
	return nil
}

// TTL returns c.SVIDLifetime(zone).
func TTL(c *api.Cluster, zone *api.Zone) time.Duration { return c.SVIDLifetime(zone) }

// Holds reports whether the task asks for an identity, has a node and has not ended.
func Holds(t *api.Task) bool {
	return t.GetSpec().GetIdentity() != nil && t.GetNodeId() != "" && !t.GetStatus().GetState().Ended()
}

// Holders counts the tasks for which Holds is true, by node ID.
func Holders(tasks []*api.Task) map[string]int {
	holders := map[string]int{}
	for _, t := range tasks {
		if Holds(t) {
			holders[t.GetNodeId()]++
		}
	}
	return holders
}
