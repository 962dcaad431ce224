package guard_test

import (
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// wantCode fails unless err has the code. The empty code stands for no error.
func wantCode(t testing.TB, what string, err error, code warden.Code) {
	t.Helper()
	if got := warden.CodeOf(err); got != code {
		t.Fatalf("%s = %v (code %q), want code %q", what, err, got, code)
	}
}

// wantRefusal fails unless err has the code and names the cause.
func wantRefusal(t testing.TB, what string, err error, code warden.Code, cause string) {
	t.Helper()
	if got := warden.CodeOf(err); got != code || !strings.Contains(err.Error(), cause) {
		t.Errorf("%s = %v (code %q), want %q with code %q", what, err, got, cause, code)
	}
}

// propose returns the next entry of a charter, signed with the keys.
func propose(t testing.TB, c *guard.Charter, change func(*guard.Draft), keys ...ssh.Signer) *api.Proposal {
	t.Helper()
	d := c.Draft()
	change(d)
	p, err := d.Propose(time.Now())
	wantCode(t, "Propose", err, "")
	p.Entry = signBody(t, p.Entry.Body, keys...)
	return p
}

func signBody(t testing.TB, body []byte, keys ...ssh.Signer) *api.SignedEntry {
	entry := &api.SignedEntry{Body: body}
	for _, key := range keys {
		wantCode(t, "Sign", guard.Sign(entry, key), "")
	}
	return entry
}

func addNetwork(name string) func(*guard.Draft) {
	return func(d *guard.Draft) { d.AddNetwork(&api.NetworkLine{Name: name}) }
}

// unknownField is the encoding of a field that no message has.
var unknownField = []byte{0xf8, 0x7f, 1}
