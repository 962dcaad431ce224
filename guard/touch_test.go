package guard_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/hiddeco/sshsig"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/test/guardtest"
)

func TestOnlyATouchedTokenSigns(t *testing.T) {
	z, touched, untouched := guardtest.New(t, "pci"), guardtest.NewToken(t, true), guardtest.NewToken(t, false)
	z.Rules(func(r *api.CharterRules) { r.Deployers = guardtest.Signers(1, touched, untouched) })
	entry := propose(t, z.Charter, addNetwork("back")).Entry
	wantCode(t, "Sign(without a touch)", guard.Sign(entry, untouched), warden.CodeUnauthentic)
	if len(entry.Signatures) > 0 {
		t.Error("Sign(without a touch) has added a signature")
	}

	sig, err := sshsig.Sign(bytes.NewReader(entry.Body), untouched, sshsig.HashSHA512, "warden-charter-v1")
	wantCode(t, "sshsig.Sign", err, "")
	appendSigned := func() error {
		return z.Charter.Append(&api.SignedEntry{Body: entry.Body, Signatures: [][]byte{sig.Marshal()}})
	}
	if err := appendSigned(); warden.CodeOf(err) != warden.CodeUnauthentic || !strings.Contains(err.Error(), "without a touch") {
		t.Errorf("Append(signed without a touch) = %v, want a refusal that names the touch", err)
	}
	sig.Signature.Rest[0] = 1
	wantCode(t, "Append(with the flag set afterwards)", appendSigned(), warden.CodeUnauthentic)
	sig.Signature.Rest = nil
	wantCode(t, "Append(without flags)", appendSigned(), warden.CodeUnauthentic)
	wantCode(t, "Append(signed with a touch)", z.Charter.Append(signBody(t, entry.Body, touched)), "")
}
