package fuzz_test

import (
	"bytes"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/test/guardtest"
)

// FuzzCharterEntry: nothing is appended that the signer has not signed. With the signer's
// signature, any entry either applies or leaves the charter as it was.
func FuzzCharterEntry(f *testing.F) {
	z := guardtest.New(f, "pci")
	order := z.Order(z.Spec("web", "true"))
	base := z.Charter
	z.Value(&api.ValueLine{Name: "token"}, "secret")
	z.Sign(func(d *guard.Draft) {
		d.RemoveOrder(order)
		d.AddNetwork(&api.NetworkLine{Name: "back", Subnet: "10.1.0.0/24"})
	})
	for _, e := range z.Entries {
		f.Add(e.Body, e.Signatures[0])
	}
	// Later fields win, so this suffix makes any body the next entry.
	next, _ := proto.Marshal(&api.CharterEntry{Zone: "pci", Number: base.Length() + 1, Previous: base.Pin().Bytes()})
	f.Fuzz(func(t *testing.T, body, signature []byte) {
		c := base.Clone()
		entry := &api.SignedEntry{Body: append(bytes.Clone(body), next...), Signatures: [][]byte{signature}}
		if c.Append(entry) == nil {
			t.Fatal("Append took an entry that nobody has signed")
		}
		if entry.Signatures = nil; guard.Sign(entry, z.Signer) != nil {
			t.Fatal("Sign failed")
		}
		switch err := c.Append(entry); {
		case err == nil && c.Pin() != guard.Sum(entry.Body), warden.CodeOf(err) == warden.CodeInternal:
			t.Fatalf("Append = %v, and the pin is %s", err, c.Pin())
		case err != nil && (!proto.Equal(c.Progress(), base.Progress()) || len(c.Orders("web")) != 1 || len(c.Values())+len(c.Networks()) > 0):
			t.Fatalf("Append = %v, and the charter has changed", err)
		}
	})
}

// FuzzCharterOrder: whatever a manager claims, Match returns the signed spec or refuses. Any spec
// that a draft accepts is covered by its own order, unless the spec needs an unlisted line.
func FuzzCharterOrder(f *testing.F) {
	z := guardtest.New(f, "pci")
	order := z.Order(z.Spec("web", "true"))
	f.Add(order.Encoded)
	f.Fuzz(func(t *testing.T, encoded []byte) {
		spec := &api.ServiceSpec{}
		if proto.Unmarshal(encoded, spec) != nil {
			return
		}
		if signed, _, err := z.Charter.Match(spec.Name, spec.Task); err == nil && !proto.Equal(signed, order.Spec.Task) {
			t.Fatalf("Match(%v) = %v, which is not signed", spec, signed)
		}
		d := z.Charter.Draft()
		if _, err := d.AddOrder(spec); err != nil {
			return
		}
		p, _ := d.Propose(time.Time{})
		if r, err := z.Charter.Review(p); err == nil {
			if _, err := r.After.MatchService(spec); err != nil {
				t.Fatalf("MatchService(%v) = %v for a listed spec", spec, err)
			}
		}
	})
}

// FuzzZoneKeyFile: a file that parses has the same keys after it is written again.
func FuzzZoneKeyFile(f *testing.F) {
	f.Add(guardtest.New(f, "pci").Keys.Encode())
	f.Fuzz(func(t *testing.T, data []byte) {
		before := bytes.Clone(data)
		keys, err := guard.ParseKeys(data)
		if !bytes.Equal(data, before) || warden.CodeOf(err) == warden.CodeInternal {
			t.Fatalf("ParseKeys = %v, or the call has changed its input", err)
		}
		if err == nil {
			if again, err := guard.ParseKeys(keys.Encode()); err != nil || !bytes.Equal(again.Encode(), keys.Encode()) {
				t.Fatalf("ParseKeys(Encode()) = %v, want the same keys", err)
			}
		}
	})
}
