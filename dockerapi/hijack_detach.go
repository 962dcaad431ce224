package dockerapi

import (
	"bytes"
	"cmp"
	"context"
	"net/http"
	"strings"
	"time"

	"warden"
)

const (
	defaultDetachKeys = "ctrl-p,ctrl-q"
	detachKeysMax     = 64 // keys in one sequence
)

// parseDetachKeys returns the bytes of a sequence such as "ctrl-a,x". A key is one character, DEL,
// or "ctrl-" with a letter or one of @ [ \ ] ^ _. The empty text stands for the default.
func parseDetachKeys(text string) (keys []byte, err error) {
	for key := range strings.SplitSeq(cmp.Or(text, defaultDetachKeys), ",") {
		letter, control := strings.CutPrefix(key, "ctrl-")
		code := strings.Index(`@abcdefghijklmnopqrstuvwxyz[\]^_`, letter)
		switch {
		case len(keys) == detachKeysMax:
			return nil, dockerError(http.StatusBadRequest, "invalid detach keys: the limit is %d keys", detachKeysMax)
		case len(key) == 1:
			keys = append(keys, key[0])
		case key == "DEL":
			keys = append(keys, 0x7f)
		case control && len(letter) == 1 && code >= 0:
			keys = append(keys, byte(code))
		default:
			return nil, dockerError(http.StatusBadRequest, "invalid detach keys (%s): give keys such as %s", warden.Clip(text), defaultDetachKeys)
		}
	}
	return keys, nil
}

// keyWatch finds the detach keys in the input of a terminal. The zero value finds nothing.
type keyWatch struct {
	keys []byte
	held []byte // the end of the input so far, which is a start of keys
}

// pass returns the part of the input that is for the program, and whether the keys follow it. It
// holds back what may be a start of the keys.
func (w *keyWatch) pass(data []byte) (input []byte, found bool) {
	if len(w.keys) == 0 {
		return data, false
	}
	data = append(w.held, data...)
	if before, _, found := bytes.Cut(data, w.keys); found {
		w.held = nil
		return before, true
	}
	n := len(w.keys) - 1
	for !bytes.HasSuffix(data, w.keys[:n]) {
		n--
	}
	w.held = bytes.Clone(w.keys[:n])
	return data[:len(data)-n], false
}

// detach ends the answer to a client that has typed the detach keys. The console then drops all
// output, and outlasts the client. Nobody can return to a detached shell, and it holds one of its
// node's commands, so the console ends after c.lingers.
func (c *console) detach() {
	c.detached.Store(true)
	limit := time.AfterFunc(c.lingers, func() { c.end(errClientGone) })
	context.AfterFunc(c.ctx, func() { limit.Stop() })
	// Closing a connection with unread input resets it, and the client could lose the last output.
	if half, ok := c.conn.(interface{ CloseWrite() error }); !ok || half.CloseWrite() != nil {
		c.conn.Close()
	} else if half, ok := c.conn.(interface{ CloseRead() error }); ok {
		half.CloseRead() // Some clients notice the end only when a write fails.
	}
}

// lose ends the console because its client has gone, unless the client has detached.
func (c *console) lose() error {
	if c.detached.Load() {
		return nil
	}
	c.end(errClientGone)
	return errClientGone
}
