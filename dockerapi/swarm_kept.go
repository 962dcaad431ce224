package dockerapi

import (
	"slices"
	"sync"
	"time"

	"warden/internal/sensitive"
)

// Docker's clients make a join token or an unlock key with one request, and fetch it with the next.
// The cluster stores neither, so the server keeps them in memory in between.
const (
	keptFor = time.Minute
	keptMax = 1024 // Beyond this number, the oldest secret is erased.
)

// keptSecrets holds the join tokens and unlock keys that callers have just made. The zero value is
// empty. Safe for concurrent use.
type keptSecrets struct {
	mu      sync.Mutex    // guards secrets
	secrets []*keptSecret // oldest first
}

type keptSecret struct {
	caller, name string
	id           string // the public ID of the token or key
	text         sensitive.Bytes
	expiry       *time.Timer
}

// keep holds a secret for one caller, in place of an earlier one with the same name. It wipes the
// text after keptFor.
func (k *keptSecrets) keep(caller, name, id string, text sensitive.Bytes) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.erase(k.find(caller, name))
	if len(k.secrets) == keptMax {
		k.erase(k.secrets[0])
	}
	s := &keptSecret{caller: caller, name: name, id: id, text: text}
	s.expiry = time.AfterFunc(keptFor, func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.erase(s)
	})
	k.secrets = append(k.secrets, s)
}

// show returns the ID and the text of a caller's secret, or empty strings.
func (k *keptSecrets) show(caller, name string) (id, text string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if s := k.find(caller, name); s != nil {
		s.text.Use(func(b []byte) error { id, text = s.id, string(b); return nil })
	}
	return id, text
}

// drop forgets a caller's secret, if there is one.
func (k *keptSecrets) drop(caller, name string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.erase(k.find(caller, name))
}

// find returns a secret, or nil. k.mu is held.
func (k *keptSecrets) find(caller, name string) *keptSecret {
	for _, s := range k.secrets {
		if s.caller == caller && s.name == name {
			return s
		}
	}
	return nil
}

// erase wipes and forgets s, which may be nil. k.mu is held.
func (k *keptSecrets) erase(s *keptSecret) {
	if s != nil {
		s.expiry.Stop()
		s.text.Wipe()
		k.secrets = slices.DeleteFunc(k.secrets, func(other *keptSecret) bool { return other == s })
	}
}
