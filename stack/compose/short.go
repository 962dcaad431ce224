package compose

import (
	"fmt"
	"slices"
	"strings"
	"unicode"

	"warden/internal/invisible"
)

// This file turns short forms into long ones. Each function returns a node that it does not know
// unchanged, so that the check of the long form reports it.

// longList makes a list of a single value.
func longList(_ *checker, n *node) *node {
	if !n.scalar() {
		return n
	}
	item := *n
	item.parent, item.name, item.override = n, "", false
	return n.asList(&item)
}

// longKey makes a mapping of a single value.
func longKey(key string) func(*checker, *node) *node {
	return func(_ *checker, n *node) *node {
		if !n.scalar() {
			return n
		}
		n.asWritten()
		return n.asMap(map[string]*node{key: n.part(textNode, n.text)})
	}
}

// keepOpaque reports whether a list must stay as it is, because a variable hides one of its keys.
func (c *checker) keepOpaque(n *node) bool {
	n.opaque = c.opt.SkipInterpolation && slices.ContainsFunc(n.items, func(item *node) bool {
		key, _, _ := strings.Cut(item.text, "=")
		return item.opaque && strings.Contains(key, "$")
	})
	return n.opaque
}

// longPairs makes a mapping of a list of KEY=VALUE.
func longPairs(c *checker, n *node) *node {
	if n.kind != listNode || c.keepOpaque(n) {
		return n
	}
	pairs := make(map[string]*node, len(n.items))
	for _, item := range n.items {
		if item.kind == mapNode {
			c.fail(item, "must be KEY=VALUE, but is a mapping", "write = instead of \": \", or quote the whole item")
			continue
		}
		if !c.checkScalar(aText, item) {
			continue
		}
		key, value, hasValue := strings.Cut(item.text, "=")
		v := item.part(textNode, value)
		if v.opaque = item.opaque; !hasValue {
			v.kind = nullNode
		}
		if earlier := pairs[key]; earlier != nil && earlier.text != value {
			c.warn(earlier, fmt.Sprintf("has no effect: line %d sets the same key again", item.at.Line), "remove one of them")
		}
		pairs[key] = v
	}
	return n.asMap(pairs)
}

// inheritEnvironment looks variables without a value up in the scope of their own file.
func inheritEnvironment(c *checker, n *node) *node {
	if !c.compose || c.opt.SkipInterpolation {
		return n
	}
	return c.inherit(n, c.scope)
}

// longNames makes a mapping of a list of names.
func longNames(c *checker, n *node) *node {
	if n.kind != listNode || c.keepOpaque(n) {
		return n
	}
	names := map[string]*node{}
	for _, item := range n.items {
		if !item.opaque && c.checkScalar(aText, item) {
			names[invisible.Trim(item.text)] = item.part(nullNode, "")
		}
	}
	return n.asMap(names)
}

// longHosts makes a list of NAME:ADDRESS.
func longHosts(c *checker, n *node) *node {
	var hosts []*node
	add := func(from *node, name, address string) {
		if len(address) > 2 && address[0] == '[' && address[len(address)-1] == ']' {
			address = address[1 : len(address)-1]
		}
		host := from.part(textNode, name+":"+address)
		host.opaque = from.opaque
		if c.spend(from, 1, len(name)) {
			hosts = append(hosts, host)
		}
	}
	switch n.kind {
	case listNode:
		for _, item := range n.items {
			if item.opaque {
				hosts = append(hosts, item)
			} else if !c.checkScalar(aText, item) {
				continue
			} else if name, address, ok := strings.Cut(item.text, "="); ok {
				add(item, name, address)
			} else if name, address, ok := strings.Cut(item.text, ":"); ok {
				add(item, name, address)
			} else {
				c.warn(item, "has no effect: the entry has no address", "write NAME:ADDRESS")
			}
		}
	case mapNode:
		for name, v := range n.entries() {
			for _, address := range longList(c, v).items {
				if c.checkScalar(aText, address) {
					add(address, name, address.text)
				}
			}
		}
		slices.SortFunc(hosts, func(a, b *node) int { return strings.Compare(a.text, b.text) })
	default:
		return n
	}
	return n.asList(hosts...)
}

func longUlimit(c *checker, n *node) *node {
	if n.scalar() {
		if !c.checkScalar(aNumber, n) {
			return nil
		}
		return n.asMap(map[string]*node{"soft": n.part(intNode, n.text), "hard": n.part(intNode, n.text)})
	}
	if n.get("soft") == nil || n.get("hard") == nil {
		c.fail(n, "must be a number, or have the keys soft and hard", "give both limits")
		return nil
	}
	return n
}

func longHealthTest(_ *checker, n *node) *node {
	if !n.scalar() {
		return n
	}
	n.asWritten()
	return n.asList(n.part(textNode, "CMD-SHELL"), n.part(textNode, n.text))
}

// longDeclared turns the old `external: {name: NAME}` into `external: true` and `name: NAME`.
func longDeclared(c *checker, n *node) *node {
	external := n.get("external")
	if external == nil || external.kind != mapNode {
		return n
	}
	n.keys["external"] = external.part(boolNode, "true")
	name := c.check(object(keys{"name": aText}), external).get("name")
	if own := n.get("name"); !name.empty() && !own.empty() && own.text != name.text {
		c.fail(name, "contradicts the key name", "keep name, and write external: true")
	} else if !name.empty() {
		n.keys["name"] = name
	}
	return n
}

// rememberScope records in which scope the variable of a secret or config is looked up.
func rememberScope(c *checker, n *node) *node {
	if name := n.get("environment"); name != nil {
		c.scopes[name] = c.scope
	}
	return n
}

// longCommand splits a command into words.
func longCommand(c *checker, n *node) *node {
	if !n.scalar() {
		return n
	}
	n.asWritten()
	words, comment, ok := splitWords(n.text, !c.compose)
	if !ok {
		c.fail(n, "the command ends inside a quote or after a backslash", "close the quote, or write the command as a list")
		return nil
	}
	if comment {
		c.warn(n, "as in docker stack deploy, a word that starts with # and the rest of its line are left out", "quote the word, or write the command as a list")
	}
	if _, comment, _ := splitWords(n.text, true); comment && c.compose {
		c.differs(n, "a word that starts with # is an argument")
	}
	if !c.spend(n, len(words), 0) {
		return nil
	}
	items := make([]*node, len(words))
	for i, word := range words {
		items[i] = n.part(textNode, word)
	}
	return n.asList(items...)
}

// splitWords splits at spaces outside quotes. Except in single quotes, a backslash makes the next
// character literal. With comments, # at the start of a word hides the rest of the line.
func splitWords(s string, comments bool) (words []string, hadComment, ok bool) {
	var word strings.Builder
	var quote rune
	var inWord, escaped, inComment bool
	for _, r := range s {
		switch {
		case inComment:
			inComment = r != '\n'
		case escaped:
			word.WriteRune(r)
			escaped = false
		case r == '\\' && quote != '\'':
			escaped, inWord = true, true
		case quote != 0 && r == quote:
			quote = 0
		case quote != 0:
			word.WriteRune(r)
		case r == '"' || r == '\'':
			quote, inWord = r, true
		case r < unicode.MaxASCII && strings.ContainsRune(" \t\r\n", r):
			if inWord {
				words = append(words, word.String())
			}
			word.Reset()
			inWord = false
		case r == '#' && comments && !inWord:
			inComment, hadComment = true, true
		default:
			word.WriteRune(r)
			inWord = true
		}
	}
	if inWord {
		words = append(words, word.String())
	}
	return words, hadComment, quote == 0 && !escaped
}
