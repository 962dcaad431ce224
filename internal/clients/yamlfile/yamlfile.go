// Package yamlfile reads the YAML files that people write, so that stack files and the cluster's
// file have the same encodings, limits and messages. Call ReadArgument, Decode and Parse in this
// order, and walk each mapping with Entries. The caller gives keys their meaning, and counts the
// values that aliases repeat against the limits. No fault quotes a value.
package yamlfile

import (
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
)

// The limits of a file. docs/reference/stack-files.md lists them.
const (
	BytesMax     = 4 << 20
	DepthMax     = 64       // of nested values
	ValuesMax    = 500_000  // after aliases are expanded
	TextBytesMax = 32 << 20 // of these values
	FaultsMax    = 1000     // that are reported
)

// Fault is a mistake in a file.
type Fault struct {
	Line     int // 0 if the whole file is meant
	Text     string
	Hint     string
	TooLarge bool // the file has too many values, and the caller supplies the hint
}

// Parse returns the root of the first document that is not empty, or nil if there is none. second
// is the line on which a further document starts, or 0.
func Parse(content string) (first *yaml.Node, second int, _ *Fault) {
	// The parser needs memory for each value before any can be counted, and each value needs one of
	// these characters.
	marks := 0
	for _, mark := range []string{",", ":", "[", "{", "?", "- ", "-\t", "-\n", "-\r", "-\u0085", "-\u2028", "-\u2029"} {
		marks += strings.Count(content, mark)
	}
	if marks > ValuesMax/2 {
		return nil, 0, &Fault{Text: fmt.Sprintf("the file has more than %d keys, items and commas", ValuesMax/2), TooLarge: true}
	}
	if i := tagDirective(content); i >= 0 {
		return nil, 0, &Fault{Line: strings.Count(content[:i], "\n") + 1, Text: "the directive %TAG is not supported",
			Hint: "remove the line"}
	}
	for decoder := yaml.NewDecoder(strings.NewReader(content)); ; {
		var doc yaml.Node
		if err := decoder.Decode(&doc); errors.Is(err, io.EOF) {
			return first, 0, nil
		} else if err != nil {
			return nil, 0, syntaxFault(content, err)
		}
		if len(doc.Content) == 0 || doc.Content[0].ShortTag() == "!!null" {
			continue
		}
		if first != nil {
			return first, doc.Line, nil
		}
		first = doc.Content[0]
	}
}

// tagDirective returns the offset of the first line that starts with %TAG, or -1. The parser takes
// quadratic time for these directives, and copies a directive's prefix into each tag that uses it.
func tagDirective(content string) int {
	for i := 0; ; i++ {
		next := strings.Index(content[i:], "%TAG")
		if next < 0 {
			return -1
		}
		i += next
		if before, _ := utf8.DecodeLastRuneInString(content[:i]); i == 0 || strings.ContainsRune("\n\r\u0085\u2028\u2029\ufeff", before) {
			return i
		}
	}
}

// syntaxFault describes an error of the parser, with the likely cause if the line shows one.
func syntaxFault(content string, err error) *Fault {
	e, ok := errors.AsType[*yaml.LoadError](err)
	if !ok {
		return &Fault{Text: "the file is not valid YAML: " + Printable(err.Error()), Hint: "check the indentation and the quotes"}
	}
	lines := strings.Split(content, "\n")
	number := min(e.Mark.Line, len(lines))
	if number == 0 { // The reader, which refuses control characters, counts no lines.
		i := strings.IndexFunc(content, func(r rune) bool {
			return r < ' ' && !strings.ContainsRune("\t\r\n", r) || r >= 0x7f && r < 0xa0 && r != 0x85
		})
		number = strings.Count(content[:max(0, i)], "\n") + 1
	}
	line := lines[number-1]
	indent := line[:len(line)-len(strings.TrimLeft(line, " \t\u00a0"))]
	problem := "the file is not valid YAML: " + Printable(e.Message)
	hint := "check the indentation, and quote values that contain \": \" or start with a sign such as * or {"
	if start := e.ContextMark.Line; start > 0 && start != number && e.ContextMsg != "" {
		problem += fmt.Sprintf(", %s that starts on line %d", e.ContextMsg, start)
	}
	switch {
	case strings.Contains(indent, "\t"):
		problem, hint = "the line is indented with a tab, which YAML does not allow", "indent with spaces"
	case strings.Contains(indent, "\u00a0"):
		problem, hint = "the line is indented with no-break spaces, as in text from a web page", "indent with ordinary spaces"
	case strings.Contains(e.Message, "unknown anchor"):
		// The name is left out, because it may be a password that starts with an asterisk.
		problem = "an alias (*NAME) has no anchor (&NAME) above it in this file"
		hint = "define the anchor first, or quote a value that starts with *"
	case strings.Contains(e.Message, "control characters"):
		hint = "remove the invisible character"
	case strings.Contains(e.Message, "escape"), strings.Contains(e.Message, "hexadecimal"):
		hint = "put a value with backslashes into single quotes"
	case strings.Contains(e.Message, "depth"):
		problem, hint = fmt.Sprintf("values are nested more than %d levels deep", DepthMax), "check the brackets and the indentation"
	case strings.Contains(content, ":\u00a0") || strings.Contains(content, "-\u00a0"):
		hint = "the file has a no-break space after a colon or a dash; type an ordinary space there"
	case strings.Contains("\n"+content, "\n```"):
		hint = "remove the lines with ```, which belong to Markdown"
	case strings.Contains("\n"+content, "\n<<<<<<< "):
		hint = "resolve the merge conflict that is marked with <<<<<<<"
	}
	return &Fault{Line: number, Text: problem, Hint: hint}
}

// Entry is a key of a mapping with its value.
type Entry struct {
	Key   string
	Line  int
	Value *yaml.Node // may be an alias; nil if the key is not a scalar
	Merge bool       // the key is <<
}

// Entries yields the entries of a mapping in the order of the file. An entry comes with a fault if
// its key is repeated or is not a scalar.
func Entries(mapping *yaml.Node) iter.Seq2[Entry, *Fault] {
	return func(yield func(Entry, *Fault) bool) {
		lines := map[Entry]int{} // by Key and Merge
		for pair := range slices.Chunk(mapping.Content, 2) {
			key := Resolve(pair[0])
			id := Entry{Key: key.Value, Merge: key.Value == "<<" && key.Style&(yaml.SingleQuotedStyle|yaml.DoubleQuotedStyle) == 0}
			e := Entry{Key: id.Key, Merge: id.Merge, Line: pair[0].Line, Value: pair[1]}
			var fault *Fault
			switch earlier, repeated := lines[id]; {
			case key.Kind != yaml.ScalarNode:
				e.Value = nil
				fault = &Fault{Line: e.Line, Text: "a key is a list or a mapping", Hint: "quote a value that starts with {{ or ["}
			case repeated:
				fault = &Fault{Line: e.Line, Text: fmt.Sprintf("the key is given twice, first on line %d", earlier),
					Hint: "remove one of them"}
				if e.Merge {
					fault.Hint = "merge several anchors with one key: <<: [*a, *b]"
				}
			default:
				lines[id] = e.Line
			}
			if !yield(e, fault) {
				return
			}
		}
	}
}

// Resolve returns the value that an alias stands for, and any other node as it is.
func Resolve(y *yaml.Node) *yaml.Node {
	if y.Kind == yaml.AliasNode {
		return y.Alias
	}
	return y
}

// Text quotes every text that a parser of YAML 1.1 or 1.2 could take for something else.
func Text(s string) *yaml.Node {
	y := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: s}
	isBool := slices.Contains([]string{"true", "yes", "y", "on", "false", "no", "n", "off"}, strings.ToLower(s))
	if isBool || s == "<<" || strings.Trim(s, "0123456789:") == "" ||
		strings.ContainsFunc(s, func(r rune) bool { return !strconv.IsPrint(r) }) {
		y.Style = yaml.DoubleQuotedStyle
	}
	return y
}
