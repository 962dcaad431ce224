package agent

import (
	"testing"

	"warden/api"
	"warden/internal/sensitive"
)

// A password may contain colons. A missing login is not an error, because the node may already have
// the image.
func TestLogin(t *testing.T) {
	a := &Agent{secrets: heldSecrets{values: map[string]sensitive.Bytes{}}}
	a.secrets.put("l@1", []byte("ci:a:b"))
	l := a.login(&api.SecretReference{SecretId: "l", Version: 1})
	got := ""
	if err := l.Password.Use(func(b []byte) error { got = string(b); return nil }); err != nil || l.User != "ci" || got != "a:b" {
		t.Errorf("login = %s, %q, %v", l.User, got, err)
	}
	for _, ref := range []*api.SecretReference{nil, {SecretId: "l", Version: 2}} {
		if l := a.login(ref); l.User != "" || l.Password.Len() != 0 {
			t.Errorf("login(%v) = %v, want none", ref, l)
		}
	}
}
