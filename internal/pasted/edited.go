package pasted

import (
	"bytes"
	"strings"
	"unicode"
	"unicode/utf8"

	"warden/internal/invisible"
)

// lineMax is the size in bytes of the longest value that a person is likely to paste as one line.
const lineMax = 4096

// ValueWarnings returns the warnings about the value of a secret or config, which tasks get byte
// for byte. Pure.
func ValueWarnings(value []byte) (warnings []string) {
	const unchanged = "; tasks receive the value unchanged"
	for _, m := range [][2]string{{"\xff\xfe", "UTF-16"}, {"\xfe\xff", "UTF-16"}, {"\xef\xbb\xbf", "UTF-8"}} {
		if bytes.HasPrefix(value, []byte(m[0])) {
			return []string{"the value starts with a " + m[1] + " byte order mark, which Windows programs write" + unchanged + ", including the mark"}
		}
	}
	line, rest, _ := bytes.Cut(value, []byte("\n"))
	// Programs that read files of several lines differ too much in what they accept.
	isLine := len(line) <= lineMax && (len(rest) == 0 || bytes.HasPrefix(line, []byte("#!")))
	if !isLine || !utf8.Valid(line) || bytes.IndexByte(line, 0) >= 0 {
		return nil
	}
	if len(line) < len(value) && bytes.HasSuffix(line, []byte("\r")) {
		warnings = append(warnings, "the first line of the value ends with CRLF, which Windows programs write"+unchanged)
	}
	if what := edited(bytes.Runes(line), false); what != "" {
		warnings = append(warnings, "the value has "+what+unchanged)
	}
	return warnings
}

// Edited finds the first character of text that probably comes from a word processor or a web page.
// It returns a description such as "a curly quote", or "" if there is no such character. code says
// that the text is a command or a name. Other texts may be prose, in which the punctuation of every
// language is ordinary. Pure.
func Edited(text string, code bool) string {
	if !strings.ContainsFunc(text, func(r rune) bool { return r >= utf8.RuneSelf }) {
		return ""
	}
	return edited([]rune(text), code)
}

func edited(text []rune, code bool) string {
	defer clear(text) // It may be a secret.
	at := func(i int) rune {
		if i < 0 || i >= len(text) || text[i] == '\n' || text[i] == '\r' {
			return edge
		}
		return text[i]
	}
	foreign, spaced := false, false
	for _, r := range text {
		foreign, spaced = foreign || isForeign(r), spaced || r == ' '
	}
	var quote rune // the open straight quote of a command
	for i, r := range text {
		switch {
		case code && r == quote:
			quote = 0
		case code && quote == 0 && (r == '"' || r == '\''):
			quote = r
		case r >= utf8.RuneSelf && !isForeign(r) && !isForeign(at(i-1)) && !isForeign(at(i+1)):
			p := place{before: at(i - 1), after: at(i + 1), code: code && quote == 0, foreign: foreign, spaced: spaced,
				wraps: i == 0 && isCurly(at(len(text)-1))}
			if what := p.judge(r); what != "" {
				return what
			}
		}
	}
	return ""
}

// edge stands for the neighbour of a character at the start or the end of a line.
const edge = '\n'

// place describes where a character stands. Neither neighbour is a letter outside ASCII.
type place struct {
	before, after rune
	code          bool // in a command or a name, and outside straight quotes
	foreign       bool // the text has letters outside ASCII
	spaced        bool // the text has several words
	wraps         bool // at the start of a text that ends with a curly quote
}

// judge names r if it is suspect at this place, and returns "" otherwise.
func (p place) judge(r rune) string {
	inWord := isWord(p.before) && isWord(p.after)
	switch {
	case unicode.In(r, unicode.Cf, unicode.Zl, unicode.Zp):
		// Emoji have joiners and tags, and text from right to left has marks of direction.
		if p.before < utf8.RuneSelf && p.after < utf8.RuneSelf && !(p.foreign && unicode.Is(unicode.Bidi_Control, r)) || r == '\u200b' {
			return invisible.Name(r)
		}
	case unicode.Is(unicode.Zs, r):
		// French has such spaces around its punctuation, and many languages have them in amounts.
		typeset := p.foreign || strings.ContainsRune("!?:;%»€", p.after) || p.before == '«' || unicode.IsDigit(p.before) && p.after != edge
		if p.code || !typeset || p.before == edge || p.after == edge {
			return invisible.Name(r)
		}
	case isCurly(r):
		syntax := strings.ContainsRune("={[", p.before) || p.wraps
		if !(inWord && r == '’') && (p.code || syntax && !p.foreign) {
			return "a curly quote"
		}
	case '\u2010' <= r && r <= '\u2015' || r == '\u2212':
		option := (p.before == edge || p.before == ' ' || p.before == '-') && (unicode.IsLetter(p.after) || p.after == '-')
		name := !p.spaced && inWord && !(unicode.IsDigit(p.before) && unicode.IsDigit(p.after))
		if p.code || !p.foreign && (option || name) {
			return "a typographic dash"
		}
	}
	return ""
}

func isCurly(r rune) bool { return '\u2018' <= r && r <= '\u201f' }

func isWord(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }

func isForeign(r rune) bool { return r >= utf8.RuneSelf && unicode.In(r, unicode.L, unicode.M) }
