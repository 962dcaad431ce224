package daemon

import (
	"bytes"
	"crypto"
	"path/filepath"
	"slices"
	"time"

	"warden"
	"warden/ca"
	"warden/internal/durable"
)

// handoversFile holds the handovers from a manager's earlier keys to its current key, oldest first,
// as concatenated DER. They are public, and each client checks their signatures. Without the file,
// a client that has pinned an earlier key refuses the manager until the pin is loose.
const (
	handoversFile    = "identity/handovers"
	handoversFileMax = 16 << 10
)

// readHandovers returns the stored handovers that lead to the key. A missing or damaged file yields
// none.
func readHandovers(dir string, key [32]byte) [][]byte {
	data, _ := durable.ReadPrivate(filepath.Join(dir, handoversFile), handoversFileMax)
	return ca.HandoversTo(key, data)
}

// handOver signs the handover from the manager's current key to the next one, and stores it after
// the newest earlier ones. It returns the handovers that lead to next. i.mu is held.
//
// Call handOver before the key file gets the next key, because the current key is wiped then. If
// the key file stays as it is, readHandovers skips the new handover.
func (i *identity) handOver(next [32]byte) ([][]byte, error) {
	h, err := ca.HandOverKey(i.cert.PrivateKey.(crypto.Signer), next, time.Now())
	if err != nil {
		return nil, err
	}
	all := slices.Concat(i.handovers, [][]byte{h})
	return all[max(0, len(all)-warden.HandoversMax):], durable.WriteFile(filepath.Join(i.dir, handoversFile), bytes.Join(all, nil), 0o600)
}
