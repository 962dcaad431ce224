package image

import (
	"fmt"
	"net/http"
	"os"
	"time"
)

// Carrier returns what carries requests to registries, with something else in the place of the
// network.
func Carrier(inner http.RoundTripper) http.RoundTripper {
	return &carrier{inner: inner, patience: time.Minute}
}

// CloseConnections closes those to registries that nobody uses.
func CloseConnections() {
	transports.inner.(interface{ CloseIdleConnections() }).CloseIdleConnections()
}

// SetPatience changes how long downloads wait, until undo is called.
func SetPatience(patience, pause time.Duration) (undo func()) {
	old := *transports
	transports.patience, transports.pause = patience, pause
	os.Setenv(patienceVariable, fmt.Sprintf("%d %d", patience, pause))
	return func() { SetPatience(old.patience, old.pause) }
}

// SetBounds changes what a layer may take.
func (s *Store) SetBounds(bytes, files, sure int64) { s.most = bounds{bytes, files, sure} }

// Parse returns the one spelling of a reference, and how people write it.
func Parse(ref string) (canonical, short string, err error) {
	r, err := parse(ref)
	if err != nil {
		return "", "", err
	}
	return r.String(), familiar(r.String()), nil
}
