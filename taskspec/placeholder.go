package taskspec

import (
	"bytes"
	"iter"
	"strconv"
	"strings"

	"warden/internal/lazy"
)

// Placeholders are written like the actions of Go's text/template, because Docker uses that
// package. Warden only recognises a fixed set of them and replaces each by a value. Nothing is
// evaluated, and an inserted value is never searched for placeholders.

// The fields and functions that placeholders name. Functions have one quoted argument.
const (
	serviceID     = ".Service.ID"
	serviceName   = ".Service.Name"
	serviceLabels = ".Service.Labels"
	nodeID        = ".Node.ID"
	nodeHostname  = ".Node.Hostname"
	nodeOS        = ".Node.Platform.OS"
	nodeArch      = ".Node.Platform.Architecture"
	taskID        = ".Task.ID"
	taskName      = ".Task.Name"
	taskSlot      = ".Task.Slot"

	labelOrEmpty = "index"               // index .Service.Labels "KEY"
	labelOrError = ".Service.Labels.KEY" // the service must have the label
	quoted       = "quoted"              // the argument stands for itself; a comment has none

	// Only secrets and configs can use these functions.
	funcEnv    = "env"
	funcSecret = "secret"
	funcConfig = "config"

	unknown = "unknown" // the braces start no placeholder
)

var fields = []string{serviceID, serviceName, serviceLabels, nodeID, nodeHostname, nodeOS, nodeArch, taskID, taskName, taskSlot}

// blanks are the characters that separate words, and that the marks "{{- " and " -}}" trim.
const blanks = " \t\r\n"

// piece is a part of a text: either plain text or a placeholder.
type piece struct {
	text   []byte // the piece as it is written; a part of the scanned text, not a copy
	offset int    // where the piece starts
	name   string // one of the constants above; "" for plain text
	arg    string
}

// pieces splits a text into plain text and placeholders, and leaves out the blanks that trim marks
// remove. inFile selects the rules for secrets and configs: they have functions and comments, and
// braces that start no placeholder give a last piece with the name unknown. Elsewhere such braces
// are plain text. The cost is linear in the length of the text.
func pieces(text []byte, inFile bool) iter.Seq[piece] {
	return func(yield func(piece) bool) {
		plain := 0 // where the plain text starts that has not been yielded yet
		for at := 0; ; {
			i := bytes.Index(text[at:], []byte("{{"))
			if i < 0 {
				break
			}
			at += i
			s := scanner{rest: text[at+2:]}
			trimsBefore := s.trimMark()
			name, arg := s.placeholder(inFile)
			trimsAfter, closed := s.end()
			if name == unknown || !closed {
				if inFile {
					yield(piece{offset: at, name: unknown})
					return
				}
				at++
				continue
			}
			before, end := text[plain:at], len(text)-len(s.rest)
			if trimsBefore {
				before = bytes.TrimRight(before, blanks)
			}
			if !yield(piece{text: before, offset: plain}) || !yield(piece{text: text[at:end], offset: at, name: name, arg: arg}) {
				return
			}
			if trimsAfter {
				s.skipBlanks()
			}
			at = len(text) - len(s.rest)
			plain = at
		}
		yield(piece{text: text[plain:], offset: plain})
	}
}

// scanner reads what follows a pair of opening braces.
type scanner struct{ rest []byte }

// take skips the prefix, and reports whether it was there.
func (s *scanner) take(prefix string) (found bool) {
	s.rest, found = bytes.CutPrefix(s.rest, []byte(prefix))
	return found
}

// skipBlanks reports whether there were any blanks to skip.
func (s *scanner) skipBlanks() bool {
	had := len(s.rest)
	s.rest = bytes.TrimLeft(s.rest, blanks)
	return len(s.rest) < had
}

// trimMark reads the mark after the opening braces. The mark needs a blank after it.
func (s *scanner) trimMark() bool {
	return len(s.rest) > 1 && strings.IndexByte(blanks, s.rest[1]) >= 0 && s.take("-")
}

// end reads the closing braces, with their trim mark.
func (s *scanner) end() (trims, closed bool) {
	trims = s.skipBlanks() && s.take("-")
	return trims, s.take("}}")
}

// placeholder reads what stands between the braces. One pair of parentheses may surround it.
func (s *scanner) placeholder(inFile bool) (name, arg string) {
	s.skipBlanks()
	if inFile && s.take("/*") {
		var closed bool
		if _, s.rest, closed = bytes.Cut(s.rest, []byte("*/")); !closed {
			return unknown, ""
		}
		return quoted, ""
	}
	if !s.take("(") {
		return s.call(inFile)
	}
	s.skipBlanks()
	name, arg = s.call(inFile)
	if s.skipBlanks(); !s.take(")") {
		return unknown, ""
	}
	return name, arg
}

// call reads a field, a function with its argument, or a quoted text.
func (s *scanner) call(inFile bool) (name, arg string) {
	word := s.word()
	for _, field := range fields {
		if string(word) == field {
			return field, ""
		}
	}
	if key, found := bytes.CutPrefix(word, []byte(serviceLabels+".")); found && len(key) > 0 && !bytes.ContainsRune(key, '.') {
		return labelOrError, string(key)
	}
	switch {
	case len(word) == 0:
		// Outside files, a quoted text only serves to write braces. Any other stays as it is.
		if text, ok := s.quoted(); ok && (inFile || strings.Contains(text, "{{") || strings.Contains(text, "}}")) {
			return quoted, text
		}
		return unknown, ""
	case string(word) == labelOrEmpty:
		if !s.skipBlanks() || string(s.word()) != serviceLabels {
			return unknown, ""
		}
	case inFile && (string(word) == funcEnv || string(word) == funcSecret || string(word) == funcConfig):
	default:
		return unknown, ""
	}
	if s.skipBlanks() {
		if text, ok := s.quoted(); ok {
			return string(word), text
		}
	}
	return unknown, ""
}

// word reads the name of a field or function. $.Task.ID is another spelling of .Task.ID.
func (s *scanner) word() []byte {
	if bytes.HasPrefix(s.rest, []byte("$.")) {
		s.take("$")
	}
	n := bytes.IndexFunc(s.rest, func(c rune) bool {
		return !('a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || c == '_' || c == '.')
	})
	if n < 0 {
		n = len(s.rest)
	}
	word := s.rest[:n]
	s.rest = s.rest[n:]
	return word
}

// quoted reads a string literal of Go, in double quotes or back quotes.
func (s *scanner) quoted() (text string, ok bool) {
	if len(s.rest) == 0 || s.rest[0] != '"' && s.rest[0] != '`' {
		return "", false
	}
	quote := s.rest[0]
	for i := 1; i < len(s.rest); i++ {
		switch c := s.rest[i]; {
		case c == '\\' && quote == '"':
			i++
		case c == quote:
			text, err := strconv.Unquote(string(s.rest[:i+1]))
			s.rest = s.rest[i+1:]
			return text, err == nil
		}
	}
	return "", false
}

// HasPlaceholder reports whether a host name, the value of an environment variable, a volume's name
// or a mount's target holds a placeholder. Pure.
func HasPlaceholder(text string) bool {
	for p := range pieces([]byte(text), false) {
		if p.name != "" {
			return true
		}
	}
	return false
}

var nearPlaceholder = lazy.Regexp(`(?i)\{\{[^{}]*\.(Node|Task|Service)\.`)

// HasNearPlaceholder reports whether such a setting has braces that name the node, the task or the
// service, but are not a placeholder. They are probably a mistake. Pure.
func HasNearPlaceholder(text string) bool {
	for p := range pieces([]byte(text), false) {
		if p.name == "" && nearPlaceholder().Match(p.text) {
			return true
		}
	}
	return false
}

// Escape quotes the opening braces in text, so that a node does not take them for placeholders. The
// task then gets the original text. Pure.
func Escape(text string) string {
	var b strings.Builder
	for {
		i := strings.Index(text, "{{")
		if i < 0 {
			return b.String() + text
		}
		rest := strings.TrimLeft(text[i:], "{")
		b.WriteString(text[:i] + `{{"` + text[i:len(text)-len(rest)] + `"}}`)
		text = rest
	}
}
