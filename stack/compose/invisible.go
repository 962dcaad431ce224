package compose

import (
	"strings"
	"unicode"

	"warden/internal/invisible"
)

// This file drops the invisible characters that an editor has left around keys, names and numbers.
// Free keys and other texts may be data, and stay as they are.

// trimKeys trims the fixed keys and the names of objects in a tree that was just parsed.
func trimKeys(s *shape, n *node) {
	if s == nil {
		return
	}
	for _, item := range n.items {
		trimKeys(s.each, item)
	}
	for key, v := range n.entries() {
		// A key that is indented with no-break spaces was meant for another mapping.
		trimmed := invisible.Trim(key)
		indented := strings.ContainsFunc(key[:strings.Index(key, trimmed)], unicode.IsSpace)
		if (s.named || s.keys[trimmed] != nil) && !indented && n.keys[trimmed] == nil {
			delete(n.keys, key)
			key, v.name, n.keys[trimmed] = trimmed, trimmed, v
		}
		trimKeys(s.child(key), v)
	}
}

// trimValue trims a text that is a name, a fixed word or a typed value.
func trimValue(s *shape, n *node) {
	isTyped := s.form >= boolForm && s.form <= modeForm
	if n.kind == textNode && (s.isName || s.words != nil || isTyped) {
		n.text, n.written = invisible.Trim(n.text), invisible.Trim(n.written)
	}
}
