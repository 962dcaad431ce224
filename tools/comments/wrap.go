package main

import (
	"regexp"
	"slices"
	"strings"
)

// rewrap returns src with its wide comments rewrapped. The function changes no word, and leaves
// indented examples alone.
func rewrap(lang *language, src string) (string, error) {
	// The formatter aligns trailing comments, so moving one comment can push another one out.
	for {
		next := refill(lang, detach(lang, src))
		if lang.format != nil {
			formatted, err := lang.format([]byte(next))
			if err != nil {
				return "", err
			}
			next = string(formatted)
		}
		if next == src {
			return src, nil
		}
		src = next
	}
}

// opensBranch matches code after which a trailing comment describes the block that follows.
var opensBranch = regexp.MustCompile(`^\s*(\}.*\{|(case .*|default):)$`)

// detach moves each wide trailing comment onto a line of its own. That line goes above the code,
// unless the code opens a further branch or closes a block.
func detach(lang *language, src string) string {
	lines := strings.Split(src, "\n")
	for _, c := range slices.Backward(tooWide(lang, src)) {
		line := lines[c.line]
		if c.standsAlone(line) {
			continue
		}
		code, text := strings.TrimRight(line[:c.offset], " \t"), line[c.offset:]
		indent := code[:len(code)-len(strings.TrimLeft(code, " \t"))]
		moved := []string{indent + text, code}
		if c.afterString || opensBranch.MatchString(code) {
			moved = []string{code, indent + text}
		}
		lines = slices.Replace(lines, c.line, c.line+1, moved...)
	}
	return strings.Join(lines, "\n")
}

// prose splits a comment line into the part up to its marker, the start of a list item or the
// indentation of an item's further line, and the words.
var prose = regexp.MustCompile(`^(\s*(?://|#) )( {0,3}(?:[-*]|\d+\.) | {2,5})?(\S.*)$`)

// refill breaks each wide line of prose. The words that do not fit join the rest of the paragraph.
func refill(lang *language, src string) string {
	lines := strings.Split(src, "\n")
	alone := map[int]bool{}
	for _, c := range lang.find(src) {
		alone[c.line] = c.standsAlone(lines[c.line])
	}
	var out []string
	for i := 0; i < len(lines); i++ {
		m := prose.FindStringSubmatch(lines[i])
		if !alone[i] || m == nil || width(lines[i]) <= widthMax {
			out = append(out, lines[i])
			continue
		}
		first, rest, words := m[1]+m[2], m[1]+strings.Repeat(" ", len(m[2])), strings.Fields(m[3])
		for ; alone[i+1]; i++ {
			next := prose.FindStringSubmatch(lines[i+1])
			if next == nil || next[1]+next[2] != rest {
				break
			}
			words = append(words, strings.Fields(next[3])...)
		}
		line := first + words[0]
		for _, word := range words[1:] {
			if width(line+" "+word) > widthMax {
				out, line = append(out, line), rest+word
			} else {
				line += " " + word
			}
		}
		out = append(out, line)
	}
	return strings.Join(out, "\n")
}
