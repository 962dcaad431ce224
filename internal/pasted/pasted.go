// Package pasted finds keys and shares in text as people paste or save it: wrapped, indented,
// quoted, in another case, in UTF-16, or in the middle of a mail. It only restores the spelling.
// The parser of each key checks the result, and the key's checksum catches a wrong guess.
//
// The package also finds what editors and word processors put into other values. It never changes
// these values, and its warnings never quote them.
package pasted

import (
	"bytes"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"warden/internal/textfile"
)

// Max is the most bytes that callers read for Keys. A mail with its headers fits.
const Max = 64 << 10

// form describes where a key begins and ends.
type form struct {
	prefix string
	dashes int  // the fewest dashes after the prefix
	last   int  // the characters after the last dash
	upper  bool // whether the letters after the prefix are capitals
}

var forms = []form{
	{prefix: "WDNKEY-", dashes: 2, last: 7},
	{prefix: "WDNSHR-", dashes: 6, last: 7},
	{prefix: "AGE-SECRET-KEY-", last: 59, upper: true},
}

// Keys returns the unlock keys, shares and age keys in raw, in their order and each one once. A
// mistyped key is returned too, so that its parser can say what is wrong. The caller wipes the
// results. Pure.
func Keys(raw []byte) (keys [][]byte) {
	text, gap := squeeze(raw)
	defer clear(text)
	for i := 0; i < len(text); {
		f := formAt(text[i:])
		if f == nil {
			i++
			continue
		}
		i += len(f.prefix)
		body := text[i : i+f.length(text[i:], gap[i:])]
		i += len(body)
		key := append([]byte(f.prefix), body...)
		for j := len(f.prefix); j < len(key) && !f.upper; j++ {
			key[j] = byte(unicode.ToLower(rune(key[j])))
		}
		if slices.ContainsFunc(keys, func(k []byte) bool { return bytes.Equal(k, key) }) {
			clear(key)
			continue
		}
		keys = append(keys, key)
	}
	return keys
}

// Wipe overwrites the results of Keys.
func Wipe(keys [][]byte) {
	for _, key := range keys {
		clear(key)
	}
}

func formAt(text []byte) *form {
	for i := range forms {
		if bytes.HasPrefix(text, []byte(forms[i].prefix)) {
			return &forms[i]
		}
	}
	return nil
}

// length returns how many bytes of text belong to the key whose prefix has just ended. A gap ends
// only a complete key.
func (f *form) length(text []byte, gap []bool) int {
	dashes, last := 0, 0
	for i, c := range text {
		if c == other || gap[i] && dashes >= f.dashes && last >= f.last || formAt(text[i:]) != nil {
			return i
		}
		if last++; c == '-' {
			dashes, last = dashes+1, 0
		}
	}
	return len(text)
}

// other stands for each character that cannot be inside a key.
const other = '.'

// squeeze returns raw in capitals, without the characters that wrapping and quoting put into a key.
// gap[i] reports whether such characters stood before text[i].
func squeeze(raw []byte) (text []byte, gap []bool) {
	rest := textfile.Decode(raw)
	defer clear(rest)
	text, gap = make([]byte, 0, len(rest)), make([]bool, len(rest)+1)
	for len(rest) > 0 {
		r, size := utf8.DecodeRune(rest)
		rest = rest[size:]
		switch {
		// Mail quotes with > or |, and continues a line with =. A shell continues a line with \.
		case unicode.In(r, unicode.White_Space, unicode.Cf, unicode.Quotation_Mark), strings.ContainsRune(">|=\\`", r):
			gap[len(text)] = true
		case unicode.Is(unicode.Dash, r):
			text = append(text, '-')
		case r < utf8.RuneSelf && (unicode.IsLetter(r) || unicode.IsDigit(r)):
			text = append(text, byte(unicode.ToUpper(r)))
		default:
			text = append(text, other)
		}
	}
	return text, gap
}
