package secrets

import (
	"strconv"

	"warden"
	"warden/internal/keyset"
	"warden/internal/sensitive"
)

// The first words of the purposes under which a version's value and its data key are sealed.
const (
	purposeValue = "warden secret value 1"
	purposeKey   = "warden secret data key 1"
)

// SealVersion seals the value of a secret version under a fresh data key, and wraps the data key
// under the primary key of ks. Both results are bound to the cluster, secret and version. It does
// not retain value. OpenVersion is its inverse. Errors: CodeTooLarge above SecretBytesMax;
// CodeInternal.
func SealVersion(ks *Keyset, clusterID, secretID string, version uint64, value []byte) (ciphertext, wrappedKey []byte, err error) {
	op := opOf("sealing", secretID, version)
	if len(value) > warden.SecretBytesMax {
		return nil, nil, warden.Errorf(warden.CodeTooLarge, op, "%d bytes; the limit is %d", len(value), warden.SecretBytesMax)
	}
	dataKey, err := keyset.New()
	if err != nil {
		return nil, nil, warden.Wrap(op, err)
	}
	clearKey, err := dataKey.Bytes()
	if err != nil {
		return nil, nil, warden.Wrap(op, err)
	}
	defer clear(clearKey)
	wrappedKey, err = ks.Seal(clearKey, words(purposeKey, clusterID, secretID, version)...)
	if err != nil {
		return nil, nil, warden.Wrap(op, err)
	}
	ciphertext, err = dataKey.Seal(value, binding(words(purposeValue, clusterID, secretID, version)))
	if err != nil {
		return nil, nil, warden.Wrap(op, err)
	}
	return ciphertext, wrappedKey, nil
}

// OpenVersion returns the value of a secret version; the caller wipes it. Errors: CodeCorrupt if
// either part was not made by SealVersion for this cluster, secret and version under a key of ks,
// or they do not belong together.
func OpenVersion(ks *Keyset, clusterID, secretID string, version uint64, ciphertext, wrappedKey []byte) (sensitive.Bytes, error) {
	op := opOf("opening", secretID, version)
	clearKey, err := ks.Open(wrappedKey, words(purposeKey, clusterID, secretID, version)...)
	if err != nil {
		return sensitive.Bytes{}, warden.Wrap(op, err)
	}
	defer clear(clearKey)
	dataKey, err := keyset.Parse(clearKey)
	if err != nil {
		return sensitive.Bytes{}, warden.Wrap(op, err)
	}
	value, err := dataKey.Open(ciphertext, binding(words(purposeValue, clusterID, secretID, version)))
	if err != nil {
		return sensitive.Bytes{}, warden.Wrap(op, err)
	}
	return sensitive.New(value), nil
}

// Rewrap reseals a wrapped data key under the primary key of ks. The data key and the ciphertext do
// not change, so anyone who knew the data key can still decrypt the value. Only a new version of
// the secret gets a new data key. Errors: CodeCorrupt as for OpenVersion; CodeInternal.
func Rewrap(ks *Keyset, clusterID, secretID string, version uint64, wrappedKey []byte) ([]byte, error) {
	op := opOf("wrapping the data key again of", secretID, version)
	purpose := words(purposeKey, clusterID, secretID, version)
	clearKey, err := ks.Open(wrappedKey, purpose...)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	defer clear(clearKey)
	wrapped, err := ks.Seal(clearKey, purpose...)
	return wrapped, warden.Wrap(op, err)
}

func words(purpose, clusterID, secretID string, version uint64) []string {
	return []string{purpose, clusterID, secretID, strconv.FormatUint(version, 10)}
}

func opOf(verb, secretID string, version uint64) string {
	return verb + " version " + strconv.FormatUint(version, 10) + " of secret " + secretID
}
