package dispatcher

import (
	"sync"

	"warden/internal/sensitive"
)

// vault holds decrypted secret versions while sessions are sending them. A version that several
// sessions send concurrently is decrypted once, and wiped when the last session has sent it. Safe
// for concurrent use.
type vault struct {
	unseal func(secretID string, version uint64) (sensitive.Bytes, error)

	mu   sync.Mutex // guards held; kept locked while decrypting, to avoid doing it twice
	held map[version]*opened
}

type opened struct {
	value sensitive.Bytes
	bytes []byte // the content of value
	users int
}

func newVault(unseal func(string, uint64) (sensitive.Bytes, error)) *vault {
	return &vault{unseal: unseal, held: map[version]*opened{}}
}

// open returns the decrypted value of the version. The bytes stay valid until the caller calls
// release, and must not be modified.
func (v *vault) open(ver version) ([]byte, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	o := v.held[ver]
	if o == nil {
		value, err := v.unseal(ver.secretID, ver.number)
		if err != nil {
			return nil, err
		}
		o = &opened{value: value}
		if err := value.Use(func(b []byte) error { o.bytes = b; return nil }); err != nil {
			return nil, err
		}
		v.held[ver] = o
	}
	o.users++
	return o.bytes, nil
}

// release ends one use of each version, and wipes the versions that have no users left.
func (v *vault) release(versions []version) {
	if len(versions) == 0 {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, ver := range versions {
		o := v.held[ver]
		if o.users--; o.users == 0 {
			o.value.Wipe()
			delete(v.held, ver)
		}
	}
}
