package api

import "slices"

// Bundle returns the certificates of the trust bundle in DER. The newest CA is last. w may be nil.
func (w *WorkloadCA) Bundle() [][]byte {
	all := append(slices.Clone(w.GetOldCerts()), w.GetCert(), w.GetNextCert())
	return slices.DeleteFunc(all, func(der []byte) bool { return len(der) == 0 })
}
