package nodes

import (
	"bytes"
	"crypto/x509"
	"slices"

	"warden/api"
)

// This file says which keys of a removed manager still work, and what ends them. The status and the
// report of a removal share these answers. Pure.

// rootState says what has become of the root keys that a host had.
type rootState int

const (
	rootsUntrusted rootState = iota // the cluster trusts none of them
	rootLeaving                     // it trusts one until the rotation ends
	rootInUse                       // one is the key of the present root
)

// stateOfRoots compares keys, because a new root certificate can keep the old key.
func stateOfRoots(c *api.Cluster, had [][]byte) rootState {
	state := rootsUntrusted
	for _, der := range had {
		key := der // A certificate that does not parse still matches itself.
		if stolen, err := x509.ParseCertificate(der); err == nil {
			key = stolen.RawSubjectPublicKeyInfo
		}
		hasKey := func(root []byte) bool { return bytes.Contains(root, key) }
		if hasKey(c.RootCert) {
			return rootInUse
		}
		if slices.ContainsFunc(c.OldRoots, func(old *api.OldRoot) bool { return old.LeftNs == 0 && hasKey(old.Cert) }) {
			state = rootLeaving
		}
	}
	return state
}

// step says how to make the cluster stop trusting a root in this state.
func (s rootState) step(c *api.Cluster) string {
	const wait = "wait until the rotation has ended"
	if s == rootLeaving {
		return wait + ", because the cluster trusts the old root until then. `wardenctl swarm ca --status` shows the nodes that are late"
	}
	return "run " + newRoot(c) + ", and " + wait
}

// newRoot returns the command that makes a root with a new key, in the place of the present key.
func newRoot(c *api.Cluster) string {
	switch c.GetRootPlace() {
	case api.RootPlace_ROOT_PLACE_HSM:
		return "`wardenctl swarm ca --rotate --root-kms URI` with a new object in the URI"
	case api.RootPlace_ROOT_PLACE_FILE:
		return "`wardenctl swarm ca --rotate --root-out FILE`"
	case api.RootPlace_ROOT_PLACE_ORGANISATION:
		return "`wardenctl swarm ca install FILE` once a CA with a new key has signed the output of `wardenctl swarm ca csr`"
	}
	return "`wardenctl swarm ca --rotate`"
}

// hadOldRoot reports whether the host could sign with a root that the cluster has replaced. The
// cluster cannot tell whether outside programs still trust that root.
func hadOldRoot(c *api.Cluster, had *api.ManagerKeys) bool {
	return slices.ContainsFunc(slices.Concat(had.GetRoots(), had.GetHsmRoots()), func(root []byte) bool {
		return stateOfRoots(c, [][]byte{root}) != rootInUse
	})
}

// hadUnlockKey reports whether the present unlock key may have been entered on the host.
func hadUnlockKey(c *api.Cluster, had *api.ManagerKeys) bool {
	return c.GetAutolock() && had.GetUnlockKeyId() == c.UnlockKeyId
}

// earlierKeysTodo returns the steps for the root keys that had left the managers before the
// removal. RotateKeys names only a key that the managers still have.
func earlierKeysTodo(c *api.Cluster, had *api.ManagerKeys) (todo []string) {
	add := func(roots [][]byte, place api.RootPlace, what string) {
		state := stateOfRoots(c, roots)
		if state == rootLeaving || (state == rootInUse && c.RootPlace != place) {
			todo = append(todo, what+": "+state.step(c))
		}
	}
	add(had.GetRoots(), api.RootPlace_ROOT_PLACE_STATE, "the removed manager may still have a root CA key that the cluster trusts")
	add(had.GetHsmRoots(), api.RootPlace_ROOT_PLACE_HSM, "the removed manager could sign in an HSM with a root CA key that the cluster trusts")
	return todo
}
