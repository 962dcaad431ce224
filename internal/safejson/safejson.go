// Package safejson makes JSON safe to print on a terminal, without changing what it means.
//
// Package encoding/json escapes the control characters below the space. It leaves DEL, the C1
// controls and the format characters, such as those that reverse the direction of text.
package safejson

import (
	"fmt"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// Escape returns encoded JSON with each such character written as \uXXXX. text must not end inside
// a character. If text has no such character, Escape returns text itself. Pure.
func Escape(text []byte) []byte {
	var out []byte
	done := 0 // text[:done] is in out
	for i := 0; i < len(text); {
		if text[i] < 0x7f {
			i++
			continue
		}
		r, size := utf8.DecodeRune(text[i:])
		if unicode.IsControl(r) || unicode.Is(unicode.Cf, r) {
			out, done = append(out, text[done:i]...), i+size
			for _, unit := range utf16.AppendRune(nil, r) {
				out = fmt.Appendf(out, `\u%04x`, unit)
			}
		}
		i += size
	}
	if out == nil {
		return text
	}
	return append(out, text[done:]...)
}
