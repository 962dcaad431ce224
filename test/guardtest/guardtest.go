// Package guardtest makes the keys and the signed chain of a guarded zone for tests.
package guardtest

import (
	"crypto/ed25519"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/servicespec"
)

// Zone is a guarded zone whose only owner and deployer is Signer.
type Zone struct {
	t      testing.TB
	Signer ssh.Signer
	Keys   *guard.Keys
	// Charter is replaced by each entry, so an earlier value stays as it was.
	Charter *guard.Charter
	Entries []*api.SignedEntry
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// NewSigner returns a new Ed25519 key.
func NewSigner(t testing.TB) ssh.Signer {
	_, key, err := ed25519.GenerateKey(nil)
	check(t, err)
	signer, err := ssh.NewSignerFromKey(key)
	check(t, err)
	return signer
}

// Signers lists the keys, of which threshold must sign.
func Signers(threshold uint32, keys ...ssh.Signer) *api.Signers {
	s := &api.Signers{Threshold: threshold}
	for _, k := range keys {
		s.Keys = append(s.Keys, &api.Signer{Key: k.PublicKey().Marshal()})
	}
	return s
}

// New returns a zone with its first entry. Without pools, the zone has 10.0.0.0/8.
func New(t testing.TB, name string, pools ...string) *Zone {
	keys, err := guard.NewKeys(name)
	check(t, err)
	if len(pools) == 0 {
		pools = []string{"10.0.0.0/8"}
	}
	z := &Zone{t: t, Signer: NewSigner(t), Keys: keys, Charter: guard.New(name)}
	z.Sign(func(d *guard.Draft) {
		d.SetRules(&api.CharterRules{Owners: Signers(1, z.Signer), Deployers: Signers(1, z.Signer), Key: keys.Public(), AddressPools: pools})
	})
	return z
}

// Sign adds one entry to the chain.
func (z *Zone) Sign(change func(*guard.Draft)) *api.Proposal {
	z.t.Helper()
	d := z.Charter.Draft()
	change(d)
	p, err := d.Propose(time.Now())
	check(z.t, err)
	check(z.t, guard.Sign(p.Entry, z.Signer))
	next := z.Charter.Clone()
	check(z.t, next.Append(p.Entry))
	for _, spec := range p.Specs {
		check(z.t, next.AddSpec(spec))
	}
	z.Charter, z.Entries = next, append(z.Entries, p.Entry)
	return p
}

// Rules signs a change of the rules.
func (z *Zone) Rules(change func(*api.CharterRules)) {
	z.t.Helper()
	rules := api.Clone(z.Charter.Rules())
	change(rules)
	z.Sign(func(d *guard.Draft) { d.SetRules(rules) })
}

// Spec returns an unsigned spec that runs a program of the host.
func (z *Zone) Spec(name string, command ...string) *api.ServiceSpec {
	spec := &api.ServiceSpec{Name: name, Replicas: 1, Task: &api.TaskSpec{Image: warden.HostImage, Command: command, Zone: z.Charter.Zone(),
		Network: &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_HOST}}}
	servicespec.Normalize(spec)
	return spec
}

// Order signs a spec.
func (z *Zone) Order(spec *api.ServiceSpec) (o *guard.Order) {
	z.t.Helper()
	z.Sign(func(d *guard.Draft) {
		var err error
		o, err = d.AddOrder(spec)
		check(z.t, err)
	})
	return o
}

// Value signs the next version of a secret or config, and returns what managers store.
func (z *Zone) Value(line *api.ValueLine, value string) (stored []byte) {
	z.t.Helper()
	z.Sign(func(d *guard.Draft) {
		var err error
		stored, err = d.AddValue(line, []byte(value))
		check(z.t, err)
	})
	return stored
}

// Part returns the entries after the given number, and the specs of all listed orders.
func (z *Zone) Part(after uint64) *api.CharterPart {
	part := &api.CharterPart{Entries: z.Entries[after:]}
	for _, o := range z.Charter.AllOrders() {
		part.Specs = append(part.Specs, o.Encoded)
	}
	return part
}
