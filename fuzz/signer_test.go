package fuzz_test

import (
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	"golang.org/x/crypto/ssh"
	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/guard"
	"warden/guard/signer"
	"warden/test/guardtest"
)

// FuzzSignerFiles: a proposal that parses can be written again, and a parsed key is a key.
func FuzzSignerFiles(f *testing.F) {
	z := guardtest.New(f, "pci")
	public := ssh.MarshalAuthorizedKey(z.Signer.PublicKey())
	f.Add(signer.FormatProposal(z.Sign(func(d *guard.Draft) { d.AddOrder(z.Spec("web", "true")) })))
	f.Add(public)
	f.Add([]byte("---- BEGIN SSH2 PUBLIC KEY ----\nComment: a\\\nb\n" + strings.Fields(string(public))[1] + "\n---- END SSH2 PUBLIC KEY ----"))
	f.Fuzz(func(t *testing.T, data []byte) {
		if p, err := signer.ParseProposal(data); err == nil {
			if again, err := signer.ParseProposal(signer.FormatProposal(p)); !proto.Equal(again, p) {
				t.Fatalf("ParseProposal(FormatProposal(%v)) = %v, %v", p, again, err)
			}
		}
		keys, _ := signer.ParsePublicKeys(data)
		for _, k := range keys {
			if _, err := ssh.ParsePublicKey(k.Key); err != nil || !utf8.ValidString(k.Name) {
				t.Fatalf("ParsePublicKeys = %v, which a charter cannot list: %v", k, err)
			}
		}
		for _, host := range signer.ParseHosts(data) {
			if host == "" || strings.ContainsAny(host, ", \r\n#") {
				t.Fatalf("ParseHosts returned %q", host)
			}
		}
	})
}

// FuzzShownChange: no proposal puts a control character on a signer's screen.
func FuzzShownChange(f *testing.F) {
	z := guardtest.New(f, "pci")
	seed := z.Order(z.Spec("web", "true"))
	folder, err := signer.OpenZone(f.TempDir(), "pci")
	if err != nil {
		f.Fatal(err)
	}
	more, _ := proto.Marshal(&api.CharterEntry{Rules: z.Charter.Rules(), Remove: &api.CharterLines{Orders: []*api.OrderLine{seed.Line()}},
		Add: &api.CharterLines{Networks: []*api.NetworkLine{{Name: "back", Labels: map[string]string{"\x1b": "\u202e"}}}}})
	f.Add(more, seed.Encoded, []byte("a\r\x1b[2J\xff"))
	f.Fuzz(func(t *testing.T, more, spec, content []byte) {
		body, _ := proto.Marshal(&api.CharterEntry{Zone: "pci", Number: z.Charter.Length() + 1, Previous: z.Charter.Pin().Bytes(), Add: &api.CharterLines{
			Orders: []*api.OrderLine{{Service: "web", Hash: guard.Sum(spec).Bytes()}},
			Values: []*api.ValueLine{{Config: true, Name: "site", Version: 1, Hash: guard.Sum(content).Bytes()}}}})
		r, err := z.Charter.Review(&api.Proposal{Entry: &api.SignedEntry{Body: append(body, more...)}, Specs: [][]byte{spec}, Values: [][]byte{content}})
		if err != nil {
			return
		}
		if text := folder.Show(r); !utf8.ValidString(text) || strings.ContainsFunc(text, func(r rune) bool { return r != '\n' && !unicode.IsPrint(r) }) {
			t.Fatalf("Show = %q", text)
		}
	})
}
