// Package remote is the operator's side of a cluster. It keeps contexts on the operator's machine,
// connects to any manager of a context, and renews the context's key.
//
// [Folder.Login] makes a context. [Folder.Open] returns a [Client] to pass to
// api.NewControlClient. The caller also runs [Client.Maintain], which renews the key. The package
// leaves all decisions about rights to the managers.
//
// Invariants:
//   - A key is on disk before any manager learns of it, so a kill at any point leaves a context
//     that works.
//   - A replaced key is never presented, because managers take that for a theft. See renew.go.
//   - A key is proved only to a manager of the context's cluster.
//   - No error contains a key.
package remote

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/door"
	"warden/internal/textfile"
)

const (
	// FileMax limits the size of a context's file in bytes. It leaves room for UTF-16 and for all
	// the old roots that a cluster keeps.
	FileMax = 4 << 20
	// AddressesMax limits the addresses of one login.
	AddressesMax = 32

	// format is the version of the file's layout.
	format = 1
	// formatGuarded marks a context that names a signer's folder. An older wardenctl must refuse
	// such a context, because that program would send a guarded zone's secrets in clear.
	formatGuarded = 2
	// listNoted is how often a list that has not changed is stored again, which keeps the list
	// fresh. The commands in between write nothing.
	listNoted = warden.PinStale / 10
)

// Context is one login of an operator at a cluster. Its JSON form is the context's file.
type Context struct {
	Format    int
	ClusterID string
	Operator  string
	// Addresses were typed at the login. They may be names, or lead through NAT or a load balancer.
	Addresses []string
	// Discovery has the URLs of the login. They are asked when no known address answers.
	Discovery []string `json:",omitempty"`
	Last      string   `json:",omitempty"` // the address that answered last

	KeyID   string
	Static  bool      // the key is never replaced
	Expires time.Time // by the cluster's clock
	Renewed time.Time // the login or the last renewal, by this machine's clock
	Failed  time.Time `json:",omitzero"` // the last renewal that failed, by this machine's clock
	Key     []byte    // the key to present, as PKCS #8
	// NextKey is the successor of Key, until a manager has acknowledged its announcement.
	NextKey []byte `json:",omitempty"`
	// Unconfirmed is set while the cluster may still hold Key as the next key.
	Unconfirmed bool `json:",omitempty"`
	// Exported has the hashes of the keys that this context has made for Docker's clients.
	Exported [][]byte `json:",omitempty"`

	// Issuer is the name of the OIDC issuer whose token has logged in. TokenTag is a hash of that
	// token if the user has supplied it, so that the login can be repeated.
	Issuer   string `json:",omitempty"`
	TokenTag string `json:",omitempty"`

	Root     []byte    // the newest root that the context knows, in DER
	Managers List      // the last list that was accepted
	Listed   time.Time // when Managers was stored, by this machine's clock

	// GuardDir is the folder with the charters of guarded zones, and SignKey is the path of the SSH
	// key that signs their entries. No manager has a say in these settings.
	GuardDir string `json:",omitempty"`
	SignKey  string `json:",omitempty"`
}

// List gives a list of managers its JSON form.
type List struct{ *api.ManagerList }

// MarshalJSON implements json.Marshaler.
func (l List) MarshalJSON() ([]byte, error) { return protojson.Marshal(l.ManagerList) }

// UnmarshalJSON implements json.Unmarshaler.
func (l *List) UnmarshalJSON(data []byte) error {
	l.ManagerList = new(api.ManagerList)
	return protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(data, l.ManagerList)
}

// Format returns the content of the context's file, which includes the key.
func Format(c *Context) ([]byte, error) {
	stored := *c
	if c.GuardDir != "" {
		stored.Format = formatGuarded
	}
	data, err := json.MarshalIndent(&stored, "", "  ")
	return append(data, '\n'), warden.Recode(warden.CodeInternal, "encoding the context", err)
}

// Parse is the inverse of Format. It also accepts CRLF, and UTF-8 or UTF-16 with a byte order mark.
// Errors: CodeCorrupt, CodeTooLarge, CodeUnsupported.
func Parse(data []byte) (*Context, error) {
	if len(data) > FileMax {
		return nil, warden.Errorf(warden.CodeTooLarge, "", "the file has more than %d bytes", FileMax)
	}
	c, text := new(Context), textfile.Decode(data)
	err := json.Unmarshal(text, c)
	if c.Format == formatGuarded && c.GuardDir != "" {
		c.Format = format
	}
	switch {
	case c.Format > format:
		return nil, warden.Hint(warden.Errorf(warden.CodeUnsupported, "", "a newer wardenctl has written the file"), "upgrade wardenctl")
	case len(bytes.TrimSpace(text)) == 0:
		err = errors.New("it is empty")
	case err != nil: // The decoder's text could quote a part of the key.
		err = errors.New("it is cut short, or is not the JSON of a context")
	default:
		err = c.check()
	}
	if err != nil {
		return nil, warden.Errorf(warden.CodeCorrupt, "", "the file is damaged: %w", err)
	}
	return c, nil
}

func (c *Context) check() error {
	if c.Format != format || c.ClusterID == "" || c.KeyID == "" {
		return errors.New("it lacks Format, ClusterID or KeyID")
	}
	if _, err := ca.ParseKey(c.Key); err != nil {
		return errors.New("the field Key is not a key")
	}
	if _, err := ca.ParseKey(c.NextKey); err != nil && len(c.NextKey) > 0 {
		return errors.New("the field NextKey is not a key")
	}
	if _, err := x509.ParseCertificate(c.Root); err != nil {
		return errors.New("the field Root is not a certificate")
	}
	if n := len(c.Endpoints()); n == 0 || len(c.Addresses) > AddressesMax || len(c.Discovery) > AddressesMax {
		return fmt.Errorf("it must have 1 to %d addresses", AddressesMax)
	}
	return nil
}

// Endpoints returns the addresses to dial, in order: the address that answered last, the managers'
// own addresses, and the addresses of the login. An address of the login may still lead to a host
// that is no longer a manager, so the list of managers comes first.
func (c *Context) Endpoints() []string {
	var all []string
	for _, m := range c.Managers.GetManagers() {
		all = append(all, m.GetAddress())
	}
	all = append(all, c.Addresses...)
	if slices.Contains(all, c.Last) || len(c.Discovery) > 0 {
		all = slices.Insert(all, 0, c.Last)
	}
	seen := map[string]bool{"": true}
	return slices.DeleteFunc(all, func(address string) bool {
		again := seen[address]
		seen[address] = true
		return again
	})
}

// fresh reports whether a manager has sent the stored list within warden.PinStale.
func (c *Context) fresh(now time.Time) bool { return now.Sub(c.Listed).Abs() < warden.PinStale }

// expect returns what a manager must prove. Like a node, a context accepts only the pinned keys and
// their successors while its list is fresh, and afterwards also any manager with a valid leaf.
// Unlike a node, it expects no node ID at an address, because a load balancer chooses freely.
func (c *Context) expect(now time.Time) (door.Expect, error) {
	root, err := x509.ParseCertificate(c.Root)
	want := door.Expect{Trust: ca.Trust{ClusterID: c.ClusterID, Root: root}, Loose: !c.fresh(now)}
	want.Distrusted = append(sums(c.Managers.GetDistrustedIssuers()), sums(c.Managers.GetDistrustedKeys())...)
	for _, o := range c.Managers.GetOldRoots() {
		want.Old = append(want.Old, ca.OldRoot{Cert: o.GetCert(), Issuing: o.GetIssuingCert(), Handover: o.GetHandover(), Left: o.GetLeftNs() != 0})
	}
	for _, m := range c.Managers.GetManagers() {
		for _, hash := range m.GetKeyHashes() {
			want.KeyHashes = append(want.KeyHashes, sums(hash)...)
		}
	}
	return want, warden.Recode(warden.CodeCorrupt, "parsing the root", err)
}

// sums splits concatenated SHA-256 sums.
func sums(b []byte) (out [][32]byte) {
	for ; len(b) >= sha256.Size; b = b[sha256.Size:] {
		out = append(out, [32]byte(b))
	}
	return out
}

// learn takes a list that a verified manager has sent, unless the list is older than the stored
// list. It reports whether the context has changed.
//
// Only a fresh list outranks lists with a lower index. A manager that serves operators lags by at
// most warden.LeaseHold, so every list is newer than a stale one. The index alone cannot decide: a
// recovery can lower the index, and a false index would freeze the list.
func (c *Context) learn(l *api.ManagerList, now time.Time) bool {
	stored, noted := c.Managers.ManagerList, now.Sub(c.Listed).Abs() < listNoted
	rotated := len(l.GetRootCert())+len(l.GetOldRoots())+len(stored.GetOldRoots()) > 0
	switch {
	case len(l.GetManagers()) == 0, c.fresh(now) && l.GetIndex() < stored.GetIndex(), noted && sameManagers(l, stored):
		return false
	case rotated:
		if _, err := x509.ParseCertificate(l.GetRootCert()); err != nil || !l.HasRoot(c.Root) {
			return false // The manager has not learned of a rotation yet.
		}
		c.Root = l.GetRootCert()
	}
	c.Managers, c.Listed = List{l}, now
	return true
}

// sameManagers reports whether two lists differ at most in their index.
func sameManagers(a, b *api.ManagerList) bool {
	a = api.Shallow(a)
	a.Index = b.GetIndex()
	return proto.Equal(a, b)
}
