package clusterkeys

import (
	"fmt"

	"warden"
	"warden/api"
	"warden/identity"
	"warden/secrets"
	"warden/store"
)

// sealedKey is a field of the cluster's record that the keyset seals. The field may be empty.
type sealedKey struct {
	sealed  *[]byte
	purpose string
}

func sealedKeys(c *api.Cluster) []sealedKey {
	keys := []sealedKey{{&c.SealedRootKey, purposeRoot}, {&c.SealedIssuingKey, purposeIssuing}, {&c.SealedNextKey, purposeNext}, {&c.SealedRootKms, purposeKMS},
		{&c.SealedAuditKey, purposeAudit}, {&c.SealedApiCaKey, purposeAPI}}
	if w := c.WorkloadCa; w != nil {
		keys = append(keys, sealedKey{&w.SealedKey, identity.KeyPurpose}, sealedKey{&w.SealedNextKey, identity.KeyPurpose})
	}
	return keys
}

// CheckSealed returns nil if every key of the cluster and every version of a secret opens, and if
// the issuing CA belongs to its key, to the root and to the cluster. It reads no clock and asks no
// HSM.
func CheckSealed(v *store.View) error {
	c := v.Cluster()
	ks, _, err := new(Keys).open(c)
	if err != nil {
		return err
	}
	for _, k := range sealedKeys(c) {
		if len(*k.sealed) == 0 {
			continue
		}
		key, err := ks.Open(*k.sealed, c.Id, k.purpose)
		if err != nil {
			return warden.Wrap("opening the "+k.purpose, err)
		}
		clear(key)
	}
	for _, s := range v.Secrets() {
		if v.SecretVersion(s.Id, s.CurrentVersion) == nil {
			return warden.Errorf(warden.CodeCorrupt, "", "version %d of secret %q is missing", s.CurrentVersion, warden.Clip(s.Name))
		}
		for _, sv := range v.SecretVersions(s.Id) {
			value, err := secrets.OpenVersion(ks, c.Id, s.Id, sv.Version, sv.Ciphertext, sv.WrappedKey)
			if err != nil {
				return warden.Wrap(fmt.Sprintf("version %d of secret %q does not open", sv.Version, warden.Clip(s.Name)), err)
			}
			value.Wipe()
		}
	}
	return nil
}
