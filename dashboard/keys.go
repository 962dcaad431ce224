package dashboard

import (
	"crypto/rand"
	"crypto/subtle"
	"slices"
	"sync"
	"time"
)

// AddressLife is how long an unused address works.
const AddressLife = 5 * time.Minute

// keysMax limits the unused addresses, and also the sessions. A further one replaces the oldest.
const keysMax = 64

// keys holds the codes of the unused addresses, and the sessions that codes were exchanged for.
//
// A session is not a cookie, because a browser sends a cookie to every port of the host, and
// another user may listen on one of them. The page keeps the session in its sessionStorage, which
// belongs to one port and one tab, and sends it in a header.
type keys struct {
	mu       sync.Mutex // guards all below
	codes    []key      // oldest first
	sessions []key      // oldest first; they last as long as the server
}

type key struct {
	text  string // 130 random bits
	made  time.Time
	proof string // the code and the tab's secret that opened a session; empty without a secret
}

// mint returns the code of a new address.
func (k *keys) mint(now time.Time) string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return addKey(&k.codes, now, "")
}

// exchange uses up a code and returns a new session. It returns "" if the code is unknown, used or
// expired.
//
// tabSecret is a random value that the browser's tab has chosen, or "". The answer can get lost, so
// the same code and secret return the same session again, even after AddressLife.
func (k *keys) exchange(code, tabSecret string, now time.Time) string {
	k.mu.Lock()
	defer k.mu.Unlock()
	var proof string
	if tabSecret != "" {
		proof = code + " " + tabSecret
		if i := slices.IndexFunc(k.sessions, func(s key) bool { return isSame(s.proof, proof) }); i >= 0 {
			return k.sessions[i].text
		}
	}
	i := findKey(k.codes, code)
	if i < 0 {
		return ""
	}
	made := k.codes[i].made
	k.codes = slices.Delete(k.codes, i, i+1)
	// The monotonic clock stands still while a laptop sleeps, and the wall clock can be set back.
	if max(now.Sub(made), now.Round(0).Sub(made)) > AddressLife {
		return ""
	}
	return addKey(&k.sessions, now, proof)
}

// admits reports whether exchange has returned the session.
func (k *keys) admits(session string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return findKey(k.sessions, session) >= 0
}

func addKey(list *[]key, now time.Time, proof string) string {
	text := rand.Text()
	*list = append((*list)[max(0, len(*list)+1-keysMax):], key{text, now, proof})
	return text
}

// findKey returns the index of the text, or -1.
func findKey(list []key, text string) int {
	return slices.IndexFunc(list, func(k key) bool { return isSame(k.text, text) })
}

// isSame compares a secret with a guess. Its time does not depend on how much of the guess is
// right.
func isSame(secret, guess string) bool {
	return subtle.ConstantTimeCompare([]byte(secret), []byte(guess)) == 1
}
