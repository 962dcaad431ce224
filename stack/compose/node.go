package compose

import (
	"iter"
	"maps"
	"slices"
	"strconv"
	"time"

	"warden"
	"warden/internal/clients/yamlfile"
	"warden/internal/invisible"
	"warden/internal/typed"
)

// kind is the type of a node.
type kind uint8

const (
	nullNode kind = iota
	textNode
	intNode
	floatNode
	boolNode
	listNode
	mapNode
)

// node is a value of a file with its origin. All methods that read a node accept nil, which stands
// for an absent key. Merged trees share nodes, so a node must not change once its file is checked.
type node struct {
	kind     kind
	reset    bool // tagged !reset
	override bool // tagged !override
	variable bool // the text depends on a variable, so messages must show written instead
	gap      gap  // whether a variable in the text was empty
	bare     bool // a list or a mapping that was written without a value
	opaque   bool // a variable was left in it, so the node is not checked

	text    string // of a scalar
	written string // the scalar as the file spells it
	items   []*node
	keys    map[string]*node
	cut     *node // of a variable of an env file: the line that has lost a part of the value

	// The parent and the name say where the node was written, not where a merge has put it. The
	// name is empty for a part of a short form.
	at     Position
	parent *node
	name   string
}

// get returns the node at a path of keys, or nil.
func (n *node) get(path ...string) *node {
	for _, key := range path {
		if n == nil {
			return nil
		}
		n = n.keys[key]
	}
	return n
}

// entries yields the keys of a mapping in sorted order.
func (n *node) entries() iter.Seq2[string, *node] {
	return func(yield func(string, *node) bool) {
		if n == nil {
			return
		}
		for _, key := range slices.Sorted(maps.Keys(n.keys)) {
			if v := n.keys[key]; v != nil && !yield(key, v) {
				return
			}
		}
	}
}

func (n *node) list() []*node {
	if n == nil {
		return nil
	}
	return n.items
}

func (n *node) scalar() bool { return n != nil && n.kind >= textNode && n.kind <= boolNode }

func (n *node) empty() bool {
	return n == nil || n.text == "" && len(n.items) == 0 && len(n.keys) == 0
}

// The following methods read checked nodes, whose text is known to parse.

func (n *node) str() string {
	if n == nil {
		return ""
	}
	return n.text
}

func (n *node) bool() bool { return n.str() == "true" }

func (n *node) int() int64 {
	i, _ := strconv.ParseInt(n.str(), 0, 64)
	return i
}

func (n *node) uint() uint64 { return uint64(n.int()) }

func (n *node) duration() time.Duration {
	d, _ := typed.Duration(n.str())
	return d
}

func (n *node) bytes() int64 {
	size, _ := typed.Size(n.str())
	return size
}

func (n *node) cpus() int64 {
	billionths, _ := typed.CPUs(n.str())
	return billionths
}

func (n *node) strings() (texts []string) {
	for _, item := range n.list() {
		texts = append(texts, item.text)
	}
	return texts
}

// pairs returns a mapping of scalars, or nil for an absent one.
func (n *node) pairs() map[string]string {
	if n == nil {
		return nil
	}
	pairs := make(map[string]string, len(n.keys))
	for key, v := range n.keys {
		pairs[key] = v.text
	}
	return pairs
}

// optional returns nil for an absent node, and otherwise its value.
func optional[T any](n *node, read func(*node) T) *T {
	if n == nil {
		return nil
	}
	return new(read(n))
}

// part returns a new scalar that was cut out of n.
func (n *node) part(k kind, text string) *node {
	p := &node{kind: k, text: text, written: text, variable: n.variable, gap: n.gap, at: n.at, parent: n}
	if n.variable {
		p.written = n.written
	}
	return p
}

// asMap returns a mapping that stands in the place of n.
func (n *node) asMap(keys map[string]*node) *node {
	c := *n
	c.kind, c.text, c.items, c.keys, c.bare = mapNode, "", nil, keys, n.bare && len(keys) == 0
	return &c
}

// asList returns a list that stands in the place of n.
func (n *node) asList(items ...*node) *node {
	c := *n
	c.kind, c.text, c.items, c.keys, c.bare = listNode, "", items, nil, n.bare && len(items) == 0
	return &c
}

// clone returns a copy of a mapping that the caller may change.
func (n *node) clone() *node {
	keys := make(map[string]*node, len(n.keys))
	maps.Copy(keys, n.keys)
	return n.asMap(keys)
}

// path returns the key of n in its file, such as "services.web.ports[0]".
func (n *node) path() string {
	if n == nil {
		return ""
	}
	above := n.parent.path()
	if above == "" || n.name == "" || n.parent.kind == listNode {
		return above + printable(n.name)
	}
	return above + "." + printable(n.name)
}

// place returns the position of n in its Compose file, as FILE:LINE.
func (n *node) place() string { return n.at.File + ":" + strconv.Itoa(n.at.Line) }

// shown quotes a scalar for a message, without the value of any variable.
func (n *node) shown() string {
	if found := invisible.First(n.text); n.variable && found != "" {
		return "the value of " + quote(n.written) + " (which has " + found + ")"
	} else if n.variable {
		return "the value of " + quote(n.written)
	}
	return quote(n.written)
}

func quote(s string) string { return strconv.Quote(warden.Clip(s)) }

func printable(s string) string { return yamlfile.Printable(s) }
