// Package invisible names the characters that a reader cannot see, and drops those that editors and
// web pages leave around a word. Callers decide what is a word: secrets and other data must stay as
// they are. All functions are pure.
package invisible

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"warden/internal/lazy"
)

var names = map[rune]string{
	'\t': "a tab", '\n': "a line break", '\r': "a carriage return",
	'\u00a0': "a no-break space", '\u00ad': "a soft hyphen", '\u2009': "a thin space", '\u200b': "a zero-width space",
	'\u200c': "a zero-width non-joiner", '\u200d': "a zero-width joiner", '\u2028': "a line separator",
	'\u2029': "a paragraph separator", '\u202f': "a narrow no-break space", '\u2060': "a word joiner",
	'\u3000': "an ideographic space", '\ufeff': "a byte order mark",
}

// Name returns a description such as "a zero-width space". It returns "" for a visible character
// and for the ordinary space.
func Name(r rune) string {
	switch {
	case ' ' <= r && r <= '~':
		return ""
	case names[r] != "":
		return names[r]
	case unicode.IsControl(r):
		return "a control character"
	case unicode.Is(unicode.Zs, r):
		return "a typographic space"
	case unicode.Is(unicode.Bidi_Control, r):
		return "a mark of text direction"
	case unicode.In(r, unicode.Cf, unicode.Variation_Selector, unicode.Other_Default_Ignorable_Code_Point):
		return "an invisible character"
	}
	return ""
}

// First returns the name of the first invisible character of text, or "".
func First(text string) string {
	for _, r := range text {
		if name := Name(r); name != "" {
			return name
		}
	}
	return ""
}

// Stray reports whether r is white space or a format character.
func Stray(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) }

// Trim drops the stray characters, except ordinary spaces, from both ends of a word. A word that
// has nothing else stays as it is, because an empty value often selects a default.
func Trim(word string) string {
	return cmp.Or(strings.TrimFunc(word, func(r rune) bool { return r != ' ' && Stray(r) }), word)
}

// TrimKey drops the stray characters before a line KEY=VALUE, and those outside ASCII before its
// "=". The value stays as it is.
func TrimKey(line string) string {
	line = strings.TrimLeftFunc(line, Stray)
	end := strings.IndexAny(line, "=:") // Compose also allows KEY: VALUE.
	if end < 0 {
		end = len(line)
	}
	return strings.TrimRightFunc(line[:end], func(r rune) bool { return r > unicode.MaxASCII && Stray(r) }) + line[end:]
}

var quoted = lazy.Regexp(`"(?:[^"\\]|\\.)*"`)

// notesMax is the number of different characters that Explain names in one message.
const notesMax = 3

// Explain adds the names of a message's invisible characters, as in `no service "we\u200bb" (\u200b
// is a zero-width space)`. It finds the characters that %q has escaped, and escapes the others.
// Unquoted control characters other than CR are left to the caller. Explain is idempotent.
func Explain(message string) string {
	var notes []string
	note := func(r rune) (escape string) {
		escape = strings.Trim(strconv.QuoteRuneToASCII(r), "'")
		if text := escape + " is " + Name(r); len(notes) < notesMax && !slices.Contains(notes, text) {
			notes = append(notes, text)
		}
		return escape
	}
	var b strings.Builder
	for character := range strings.SplitSeq(message, "") { // Invalid bytes stay as they are.
		if r := []rune(character)[0]; r == '\r' || Name(r) != "" && !unicode.IsControl(r) {
			character = note(r)
		}
		b.WriteString(character)
	}
	for _, q := range quoted().FindAllString(message, -1) {
		text, _ := strconv.Unquote(q) // Quotes that %q has not written give no text.
		for _, r := range text {
			if Name(r) != "" {
				note(r)
			}
		}
	}
	if len(notes) == 0 || slices.ContainsFunc(notes, func(text string) bool { return strings.Contains(message, text) }) {
		return b.String()
	}
	return b.String() + " (" + strings.Join(notes, ", ") + ")"
}
