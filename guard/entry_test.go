package guard_test

import (
	"bytes"
	"crypto/rand"
	"crypto/rsa"
	"fmt"
	"strings"
	"testing"

	"github.com/hiddeco/sshsig"
	"golang.org/x/crypto/ssh"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/test/guardtest"
)

// A change of lines needs the threshold of deployers, and a change of rules that of the current
// owners. A signature counts once, and only for its own entry and namespace.
func TestWhoMustSign(t *testing.T) {
	z := guardtest.New(t, "pci")
	owner, both, deployer, stranger := z.Signer, guardtest.NewSigner(t), guardtest.NewSigner(t), guardtest.NewSigner(t)
	z.Rules(func(r *api.CharterRules) {
		r.Owners, r.Deployers = guardtest.Signers(2, owner, both), guardtest.Signers(2, both, deployer)
	})
	seized := api.Clone(z.Charter.Rules())
	seized.Owners = guardtest.Signers(1, stranger)
	line, rules := addNetwork("back"), func(d *guard.Draft) { d.SetRules(seized) }
	mixed := func(d *guard.Draft) { line(d); rules(d) }
	for name, c := range map[string]struct {
		change func(*guard.Draft)
		keys   []ssh.Signer
		want   warden.Code
	}{
		"a line by the deployers":   {line, []ssh.Signer{both, deployer}, ""},
		"a line by one deployer":    {line, []ssh.Signer{deployer}, warden.CodeUnauthentic},
		"a line by the owners":      {line, []ssh.Signer{owner, both}, warden.CodeUnauthentic},
		"rules by the owners":       {rules, []ssh.Signer{owner, both}, ""},
		"rules by the deployers":    {rules, []ssh.Signer{both, deployer}, warden.CodeUnauthentic},
		"rules by their new owner":  {rules, []ssh.Signer{stranger}, warden.CodeUnauthentic},
		"both kinds by the owners":  {mixed, []ssh.Signer{owner, both}, warden.CodeUnauthentic},
		"both kinds by all signers": {mixed, []ssh.Signer{owner, both, deployer}, ""},
		"an empty entry by nobody":  {func(*guard.Draft) {}, nil, warden.CodeUnauthentic},
	} {
		wantCode(t, "Append("+name+")", z.Charter.Clone().Append(propose(t, z.Charter, c.change, c.keys...).Entry), c.want)
	}

	half := propose(t, z.Charter, line, both)
	if r, err := z.Charter.Review(half); err != nil || r.Tally.Lacks() != "1 more deployer" {
		t.Errorf("Review(an entry with one signature) = %v, %v, want one missing deployer", r, err)
	}
	forGit, err := sshsig.Sign(bytes.NewReader(half.Entry.Body), deployer, sshsig.HashSHA512, "git")
	wantCode(t, "Sign", err, "")
	for name, second := range map[string][]byte{
		"the same key":      half.Entry.Signatures[0],
		"another namespace": forGit.Marshal(),
		"another entry":     propose(t, z.Charter, addNetwork("front"), deployer).Entry.Signatures[0],
	} {
		entry := &api.SignedEntry{Body: half.Entry.Body, Signatures: [][]byte{half.Entry.Signatures[0], second}}
		wantCode(t, "Append(a second signature of "+name+")", z.Charter.Append(entry), warden.CodeUnauthentic)
	}
}

func TestAnEntryContinuesTheChain(t *testing.T) {
	z := guardtest.New(t, "pci")
	branch := z.Charter.Clone()
	wantCode(t, "Append", branch.Append(propose(t, branch, addNetwork("one"), z.Signer).Entry), "")
	z.Sign(addNetwork("other"))
	next := propose(t, z.Charter, addNetwork("back")).Entry.Body
	for name, c := range map[string]struct {
		entry *api.SignedEntry
		want  warden.Code
	}{
		"a repeated entry":         {z.Entries[1], warden.CodeConflict},
		"another first entry":      {guardtest.New(t, "pci").Entries[0], warden.CodeConflict},
		"another branch":           {propose(t, branch, addNetwork("back"), z.Signer).Entry, warden.CodeConflict},
		"another zone":             {guardtest.New(t, "web").Entries[0], warden.CodeWrongZone},
		"a signed unknown line":    {signBody(t, append(bytes.Clone(next), unknownField...), z.Signer), warden.CodeUnsupported},
		"an unsigned unknown line": {signBody(t, append(bytes.Clone(next), unknownField...)), warden.CodeUnauthentic},
		"a giant":                  {signBody(t, make([]byte, guard.EntryBytesMax)), warden.CodeTooLarge},
	} {
		wantCode(t, "Append("+name+")", z.Charter.Append(c.entry), c.want)
	}
}

func TestARefusedEntryChangesNothing(t *testing.T) {
	z := guardtest.New(t, "pci")
	order := z.Order(z.Spec("web", "true"))
	p := propose(t, z.Charter, func(d *guard.Draft) {
		addNetwork("back")(d)
		d.RemoveOrder(order)
		d.RemoveValue(&api.ValueLine{Name: "missing", Version: 1})
	}, z.Signer)
	wantCode(t, "Append", z.Charter.Append(p.Entry), warden.CodeInvalid)
	if c := z.Charter; c.Network("back") != nil || len(c.Orders("web")) != 1 || c.Order(order.Hash) == nil || c.Length() != 2 {
		t.Error("the refused entry has changed the charter")
	}
}

// Invalid rules are refused, although the zone's owner has signed them.
func TestBadRules(t *testing.T) {
	z := guardtest.New(t, "pci")
	short, err := rsa.GenerateKey(rand.Reader, 1024)
	wantCode(t, "GenerateKey", err, "")
	weak, err := ssh.NewSignerFromKey(short)
	wantCode(t, "NewSignerFromKey", err, "")
	cert := &ssh.Certificate{Key: z.Signer.PublicKey(), CertType: ssh.UserCert, ValidPrincipals: []string{"alice"}}
	wantCode(t, "SignCert", cert.SignCert(rand.Reader, z.Signer), "")
	for cause, change := range map[string]func(*api.CharterRules){
		"would have no owner":     func(r *api.CharterRules) { r.Owners = nil },
		"of the deployers is 0":   func(r *api.CharterRules) { r.Deployers.Threshold = 0 },
		"of the owners is 2":      func(r *api.CharterRules) { r.Owners.Threshold = 2 },
		"is listed twice":         func(r *api.CharterRules) { r.Owners = guardtest.Signers(2, z.Signer, z.Signer) },
		"an RSA key of at least":  func(r *api.CharterRules) { r.Owners = guardtest.Signers(1, weak) },
		"not a plain Ed25519 key": func(r *api.CharterRules) { r.Owners.Keys[0].Key = cert.Marshal() },
		"the name of a signer":    func(r *api.CharterRules) { r.Owners.Keys[0].Name = "\x1b[2J" },
		"zone key is malformed":   func(r *api.CharterRules) { r.Key.Verifying = r.Key.Verifying[1:] },
		"has 0 address pools":     func(r *api.CharterRules) { r.AddressPools = nil },
		"cannot have audiences":   func(r *api.CharterRules) { r.TaskPolicy = &api.TaskPolicy{Audiences: []string{"vault"}} },
		"is not an IPv4 prefix":   func(r *api.CharterRules) { r.AddressPools = []string{"10.0.0.1/8"} },
	} {
		rules := api.Clone(z.Charter.Rules())
		change(rules)
		p := propose(t, z.Charter, func(d *guard.Draft) { d.SetRules(rules) }, z.Signer)
		wantRefusal(t, "Append", z.Charter.Append(p.Entry), warden.CodeInvalid, cause)
	}
}

func TestLimitsOfListedLines(t *testing.T) {
	z := guardtest.New(t, "pci")
	for i := range 100 {
		z.Order(z.Spec("web", "sleep", fmt.Sprint(i)))
		z.Value(&api.ValueLine{Config: true, Name: "site"}, "text")
	}
	for _, change := range []func(*guard.Draft){
		func(d *guard.Draft) { _, _ = d.AddOrder(z.Spec("web", "true")) },
		func(d *guard.Draft) { _, _ = d.AddValue(&api.ValueLine{Config: true, Name: "site"}, []byte("text")) },
	} {
		if err := z.Charter.Append(propose(t, z.Charter, change, z.Signer).Entry); !strings.Contains(warden.HintOf(err), "zone tidy") {
			t.Errorf("Append(line 101) = %v, want a refusal that names `zone tidy`", err)
		}
	}
}

func TestAReviewNeedsAllBytes(t *testing.T) {
	z := guardtest.New(t, "pci")
	whole := propose(t, z.Charter, func(d *guard.Draft) {
		_, _ = d.AddOrder(z.Spec("web", "true"))
		_, _ = d.AddValue(&api.ValueLine{Config: true, Name: "site"}, []byte("signed"))
	})
	for want, change := range map[warden.Code]func(*api.Proposal){
		"":                  func(*api.Proposal) {},
		warden.CodeNotFound: func(p *api.Proposal) { p.Specs = nil },
		warden.CodeInvalid:  func(p *api.Proposal) { p.Values[0] = []byte("shown") },
	} {
		p := api.Clone(whole)
		change(p)
		_, err := z.Charter.Review(p)
		wantCode(t, "Review", err, want)
	}
}
