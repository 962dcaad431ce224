package compose

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
)

// parse returns the tree of a stack file with all aliases expanded, or nil after an error. The root
// is a mapping.
func (l *loader) parse(t *text) *node {
	if t == nil || l.stopped {
		return nil
	}
	if l.files++; l.files > filesMax {
		l.stop(t.line(0), fmt.Sprintf("more than %d stack files are read", filesMax), "include each file only once")
		return nil
	}
	// The parser needs memory for each value before any can be counted, and each value needs one of
	// these characters.
	marks := 0
	for _, mark := range []string{",", ":", "[", "{", "?", "- ", "-\t", "-\n", "-\r", "-\u0085", "-\u2028", "-\u2029"} {
		marks += strings.Count(t.content, mark)
	}
	if marks > valuesMax/2 {
		l.stop(t.line(0), fmt.Sprintf("the file has more than %d keys, items and commas", valuesMax/2), "split the stack")
		return nil
	}
	if i := tagDirective(t.content); i >= 0 {
		l.fail(t.line(strings.Count(t.content[:i], "\n")+1), "the directive %TAG is not supported", "remove the line")
		return nil
	}
	var first *yaml.Node
	for decoder := yaml.NewDecoder(strings.NewReader(t.content)); ; {
		var doc yaml.Node
		if err := decoder.Decode(&doc); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			l.syntaxError(t, err)
			return nil
		}
		if len(doc.Content) == 0 || doc.Content[0].ShortTag() == "!!null" {
			continue
		}
		if first != nil {
			l.fail(t.line(doc.Line), "a second YAML document starts here", "remove the line ---, or put the document into a file of its own and give both with -c")
			break
		}
		first = doc.Content[0]
	}
	if first == nil {
		l.fail(t.line(0), "the file is empty", "a stack file starts with the key services")
		return nil
	}
	root := t.line(0)
	e := expander{loader: l, text: t, open: map[*yaml.Node]bool{}}
	if e.fill(root, first, 0); l.stopped {
		return nil
	}
	if root.kind != mapNode {
		l.fail(t.line(first.Line), "the file has "+describe(root)+" instead of a mapping of keys", "a stack file starts with the key services")
		return nil
	}
	trimKeys(fileShape(), root)
	return root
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

// syntaxError reports an error of the parser, with the likely cause if the line shows one.
func (l *loader) syntaxError(t *text, err error) {
	e, ok := errors.AsType[*yaml.LoadError](err)
	if !ok {
		l.fail(t.line(0), "the file is not valid YAML: "+printable(err.Error()), "check the indentation and the quotes")
		return
	}
	lines := strings.Split(t.content, "\n")
	number := min(e.Mark.Line, len(lines))
	if number == 0 { // The reader, which refuses control characters, counts no lines.
		i := strings.IndexFunc(t.content, func(r rune) bool {
			return r < ' ' && !strings.ContainsRune("\t\r\n", r) || r >= 0x7f && r < 0xa0 && r != 0x85
		})
		number = strings.Count(t.content[:max(0, i)], "\n") + 1
	}
	line := lines[number-1]
	indent := line[:len(line)-len(strings.TrimLeft(line, " \t\u00a0"))]
	problem, hint := "the file is not valid YAML: "+printable(e.Message), "check the indentation, and quote values that contain \": \" or start with a sign such as * or {"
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
		problem, hint = "an alias (*NAME) has no anchor (&NAME) above it in this file", "define the anchor first, or quote a value that starts with *"
	case strings.Contains(e.Message, "control characters"):
		hint = "remove the invisible character"
	case strings.Contains(e.Message, "escape"), strings.Contains(e.Message, "hexadecimal"):
		hint = "put a value with backslashes into single quotes"
	case strings.Contains(e.Message, "depth"):
		problem, hint = fmt.Sprintf("values are nested more than %d levels deep", depthMax), "check the brackets and the indentation"
	case strings.Contains(t.content, ":\u00a0") || strings.Contains(t.content, "-\u00a0"):
		hint = "the file has a no-break space after a colon or a dash; type an ordinary space there"
	case strings.Contains("\n"+t.content, "\n```"):
		hint = "remove the lines with ```, which belong to Markdown"
	case strings.Contains("\n"+t.content, "\n<<<<<<< "):
		hint = "resolve the merge conflict that is marked with <<<<<<<"
	}
	l.fail(t.line(number), problem, hint)
}

// expander copies the parser's nodes, and each alias anew.
type expander struct {
	*loader
	text *text
	open map[*yaml.Node]bool // the anchors that enclose the current node
}

// fill gives n, which has its position already, the value of y.
func (e *expander) fill(n *node, y *yaml.Node, depth int) {
	if y.Kind == yaml.AliasNode {
		if y = y.Alias; e.open[y] {
			e.stop(n, "the alias is inside its own anchor, so it expands without end", "move the alias out of the anchor's value")
		}
		if y.Kind == yaml.ScalarNode {
			n.at.Line = y.Line
		}
	}
	if depth > depthMax {
		e.stop(&node{at: n.at}, fmt.Sprintf("values are nested more than %d levels deep", depthMax), "check the brackets, the indentation and the aliases")
	}
	if !e.spend(n, 1, len(y.Value)+len(n.name)) {
		return
	}
	if y.Anchor != "" {
		e.open[y] = true
		defer delete(e.open, y)
	}
	switch tag := y.Tag; {
	case tag == "!reset" || tag == "!override":
		n.reset, n.override = tag == "!reset", tag == "!override"
		untagged := *y
		untagged.Tag, untagged.Style = "", y.Style&^yaml.TaggedStyle
		y = &untagged
	case y.Style&yaml.TaggedStyle != 0 && !strings.HasPrefix(y.ShortTag(), "!!"):
		e.fail(n, "the value starts with a YAML tag other than !reset and !override", "quote a value that starts with !")
	}
	switch y.Kind {
	case yaml.SequenceNode:
		n.kind = listNode
		for i, item := range y.Content {
			c := &node{at: Position{n.at.File, item.Line}, parent: n, name: "[" + strconv.Itoa(i) + "]"}
			if e.fill(c, item, depth+1); e.stopped {
				return
			}
			n.items = append(n.items, c)
		}
	case yaml.MappingNode:
		e.fillMap(n, y, depth)
	default:
		e.fillScalar(n, y)
	}
}

func (e *expander) fillMap(n *node, y *yaml.Node, depth int) {
	n.kind, n.keys = mapNode, make(map[string]*node, len(y.Content)/2)
	var merged *node
	for i := 0; i+1 < len(y.Content) && !e.stopped; i += 2 {
		key := y.Content[i]
		c := &node{at: Position{n.at.File, key.Line}, parent: n}
		if key.Kind == yaml.AliasNode {
			key = key.Alias
		}
		if key.Kind != yaml.ScalarNode {
			e.fail(c, "a key is a list or a mapping", "quote a value that starts with {{ or [")
			n.opaque = depth > 0 // The other keys of the top level can still be checked.
			continue
		}
		c.name = key.Value
		earlier, hint := n.keys[c.name], "remove one of them"
		isMerge := key.Value == "<<" && key.Style&(yaml.SingleQuotedStyle|yaml.DoubleQuotedStyle) == 0
		if isMerge {
			earlier, hint = merged, "merge several anchors with one key: <<: [*a, *b]"
		}
		if earlier != nil {
			e.fail(c, fmt.Sprintf("the key is given twice, first on line %d", earlier.at.Line), hint)
			continue
		}
		if e.fill(c, y.Content[i+1], depth+1); isMerge {
			merged = c
		} else {
			n.keys[c.name] = c
		}
	}
	if merged == nil {
		return
	}
	sources := []*node{merged}
	if merged.kind == listNode {
		sources = merged.items
	}
	for _, source := range sources {
		if source.kind != mapNode {
			e.fail(source, "only mappings can be merged, but this is "+describe(source), "name the anchor of a mapping")
		}
		for key, v := range source.keys {
			if n.keys[key] == nil {
				n.keys[key], v.parent = v, n
			}
		}
	}
}

// fillScalar spells numbers and dates as the docker command does.
func (e *expander) fillScalar(n *node, y *yaml.Node) {
	n.kind, n.text, n.written = textNode, y.Value, y.Value
	if tag := y.ShortTag(); tag == "!!str" || tag == "!!merge" || !strings.HasPrefix(tag, "!!") {
		return
	}
	var value any
	if err := y.Decode(&value); err != nil {
		e.fail(n, "the value does not have the type that its tag names", "remove the tag")
		return
	}
	switch value.(type) {
	case nil:
		n.kind, n.text = nullNode, ""
		return
	case bool:
		n.kind = boolNode
	case int, int64, uint64:
		n.kind = intNode
	case float64:
		n.kind = floatNode
	case time.Time:
	default:
		n.written = fmt.Sprint(value)
	}
	// The docker command's parser has no negative zero.
	if n.text = fmt.Sprint(value); n.written == "-0" {
		n.text = "0"
	}
}

// describe names the type of a node for a message.
func describe(n *node) string {
	return [...]string{nullNode: "no value", textNode: "a text", intNode: "a number", floatNode: "a number",
		boolNode: "a boolean", listNode: "a list", mapNode: "a mapping"}[n.kind]
}

// YAML returns the merged files with their variables replaced, their env files read, and their
// paths made absolute. Load gives the same stack for the result. It contains no value of a secret.
func (s *Stack) YAML() ([]byte, error) {
	if s.tree == nil {
		return nil, errors.New("writing the stack as YAML: the stack was not loaded from files")
	}
	root := s.format(s.tree, "name", "version", "x-warden", "services", "networks", "volumes", "secrets", "configs")
	return yaml.Dump(root, yaml.WithV3Defaults(), yaml.WithIndent(2), yaml.WithLineWidth(-1))
}

// format converts a tree for the encoder. The keys of a mapping are sorted, unless order lists
// them.
func (s *Stack) format(n *node, order ...string) *yaml.Node {
	if n.kind == nullNode || n.bare && n.empty() {
		return &yaml.Node{Kind: yaml.ScalarNode, Value: "null"}
	}
	switch n.kind {
	case textNode:
		if s.verbatim {
			return formatText(n.text)
		}
		return formatText(strings.ReplaceAll(n.text, "$", "$$"))
	case listNode:
		y := &yaml.Node{Kind: yaml.SequenceNode}
		for _, item := range n.items {
			y.Content = append(y.Content, s.format(item))
		}
		return y
	case mapNode:
		y := &yaml.Node{Kind: yaml.MappingNode}
		if order == nil {
			order = slices.Sorted(maps.Keys(n.keys))
		}
		for _, key := range order {
			if v := n.keys[key]; v != nil {
				y.Content = append(y.Content, formatText(key), s.format(v))
			}
		}
		return y
	}
	return &yaml.Node{Kind: yaml.ScalarNode, Value: n.text}
}

// formatText quotes every text that a parser of YAML 1.1 or 1.2 could take for something else.
func formatText(s string) *yaml.Node {
	y := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: s}
	isBool := slices.Contains([]string{"true", "yes", "y", "on", "false", "no", "n", "off"}, strings.ToLower(s))
	if isBool || s == "<<" || strings.Trim(s, "0123456789:") == "" || strings.ContainsFunc(s, func(r rune) bool { return !strconv.IsPrint(r) }) {
		y.Style = yaml.DoubleQuotedStyle
	}
	return y
}
