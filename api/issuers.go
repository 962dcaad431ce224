package api

import "crypto/sha256"

// DistrustedOrdinaryMax is the number of distrusted issuing CAs at which ordinary rotations of the
// issuing CA are refused. The list has more room, for removals of managers and for new roots.
const DistrustedOrdinaryMax = 768

// HowToEmptyDistrusted tells an operator how to make room in the list of distrusted issuing CAs.
const HowToEmptyDistrusted = "a root with a new key empties the list: see `wardenctl swarm ca --help`"

// Distrusted returns the number of distrusted issuing CAs.
func (c *Cluster) Distrusted() int { return len(c.GetDistrustedIssuers()) / sha256.Size }
