// Package sensitive holds bytes that must not be printed: keys, tokens and the values of secrets.
//
// It keeps the bytes behind a closure, because fmt walks unexported fields by reflection and would
// print a slice or the target of a pointer. It does not encrypt memory, lock pages or track copies.
// Wipe overwrites only the buffer that was passed to New. The caller, a decoder or the runtime may
// have left other copies on the heap.
//
// Invariants:
//   - No fmt verb, slog handler, or text or JSON encoder shows the content or length of a Bytes.
//   - Use is the only way to read the bytes, so a search for ".Use(" finds every reader.
//   - Using a wiped Bytes fails; it does not yield an empty slice.
//
// The package trusts callers not to retain the slice that Use passes to them. It imports only the
// standard library.
package sensitive

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
)

// Redacted is the text that every fmt verb and encoder prints for a Bytes.
const Redacted = "REDACTED"

// Bytes holds bytes that are never printed. Copies of a Bytes share one buffer, so wiping one copy
// wipes all. The zero value is empty, and Use fails on it as on a wiped value. Safe for concurrent
// use.
type Bytes struct {
	held func() *buffer // a closure, so that reflection cannot reach the buffer
}

type buffer struct {
	mu    sync.Mutex // guards the fields below; not held while a caller's function runs
	b     []byte
	users int  // calls of Use that are running
	wiped bool // Wipe was called; b is zeroed as soon as users is 0
}

var errWiped = errors.New("using sensitive bytes: they were wiped, or never set")

// New returns b as Bytes. It takes ownership: the caller must not use b again.
func New(b []byte) Bytes {
	held := &buffer{b: b}
	return Bytes{held: func() *buffer { return held }}
}

// Use calls f with the bytes and returns f's error. f must neither retain nor change the slice. A
// concurrent Wipe takes effect when f returns. After Wipe, and on the zero value, Use does not call
// f and returns an error without a code, which counts as CodeInternal.
func (b Bytes) Use(f func([]byte) error) error {
	if b.held == nil {
		return errWiped
	}
	held := b.held()
	held.mu.Lock()
	if held.wiped {
		held.mu.Unlock()
		return errWiped
	}
	held.users++
	held.mu.Unlock()
	defer held.release()
	return f(held.b)
}

func (h *buffer) release() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.users--
	h.zeroIfUnused()
}

// zeroIfUnused zeroes a wiped buffer once no Use is running. The caller must hold mu.
func (h *buffer) zeroIfUnused() {
	if h.wiped && h.users == 0 {
		clear(h.b)
		h.b = nil
	}
}

// Clone returns a copy with its own buffer. The caller must wipe the copy. After Wipe, and on
// the zero value, Clone returns the zero value.
func (b Bytes) Clone() (clone Bytes) {
	_ = b.Use(func(p []byte) error {
		clone = New(bytes.Clone(p))
		return nil
	})
	return clone
}

// Len returns the number of bytes: 0 for the zero value and after Wipe.
func (b Bytes) Len() int {
	if b.held == nil {
		return 0
	}
	held := b.held()
	held.mu.Lock()
	defer held.mu.Unlock()
	if held.wiped {
		return 0
	}
	return len(held.b)
}

// Wipe zeroes the buffer, at once or when the last running Use returns, and makes later uses fail.
// It may be called again.
func (b Bytes) Wipe() {
	if b.held == nil {
		return
	}
	held := b.held()
	held.mu.Lock()
	defer held.mu.Unlock()
	held.wiped = true
	held.zeroIfUnused()
}

// Format writes Redacted for every verb (fmt.Formatter).
func (Bytes) Format(s fmt.State, _ rune) { io.WriteString(s, Redacted) }

// String returns Redacted.
func (Bytes) String() string { return Redacted }

// LogValue returns Redacted (slog.LogValuer).
func (Bytes) LogValue() slog.Value { return slog.StringValue(Redacted) }

// MarshalText returns Redacted.
func (Bytes) MarshalText() ([]byte, error) { return []byte(Redacted), nil }

// MarshalJSON returns Redacted as a JSON string.
func (Bytes) MarshalJSON() ([]byte, error) { return []byte(`"` + Redacted + `"`), nil }
