package compose

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// merge returns base with over applied, and changes neither. Mappings merge key by key, lists are
// appended, and scalars are replaced. For the docker command, a zero value replaces nothing.
func (l *loader) merge(s *shape, base, over *node) *node {
	switch {
	case base == nil || over == nil || l.stopped:
		return cmp.Or(over, base)
	case over.reset, over.override, base.reset, base.opaque, over.opaque, base.kind != over.kind && s.form == anyForm:
		return over
	case s.merge != nil:
		return s.merge(l, s, base, over)
	case s.form == mapForm:
		return l.mergeKeys(s, base, over)
	case over.kind == listNode && base.kind == listNode:
		return l.appendItems(base, over)
	case isZero(s, over) && !isZero(s, base):
		return l.mergeZero(base, over)
	}
	return over
}

// mergeZero merges an empty, zero or false value over one that is not.
func (l *loader) mergeZero(base, over *node) *node {
	if l.compose {
		l.mergeDiffers(over, "an empty, zero or false value replaces that of", base)
		return over
	}
	l.warn(over, "has no effect: as in docker stack deploy, an empty, zero or false value does not replace that of "+base.place(),
		"write !override before the value")
	return base
}

func isZero(s *shape, n *node) bool {
	switch s.form {
	case textForm, cpusForm:
		return n.text == ""
	case boolForm:
		return !n.bool()
	case intForm:
		return n.int() == 0 && !s.zeroCounts
	case ratioForm:
		return strings.Trim(n.text, "0.%") == ""
	case durationForm:
		return n.duration() == 0
	case bytesForm:
		return n.bytes() == 0
	}
	return false
}

func (l *loader) mergeKeys(s *shape, base, over *node) *node {
	l.spend(over, len(base.keys)/8, 0) // Only references are copied.
	merged := base.clone()
	for key, v := range over.entries() {
		merged.keys[key] = l.merge(s.child(key), base.keys[key], v)
	}
	return merged
}

func mergeService(l *loader, s *shape, base, over *node) *node {
	merged := l.mergeKeys(s, base, over)
	if !l.compose {
		// The docker command applies the rules of these lists even if only the base has them.
		for _, key := range []string{"ports", "volumes", "secrets", "configs"} {
			if list := base.keys[key]; list != nil && over.keys[key] == nil {
				merged.keys[key] = l.merge(s.keys[key], list, list.asList())
			}
		}
	} else if l.mergingFiles {
		for key, by := range map[string]string{"ports": "published", "secrets": "source", "configs": "source"} {
			first := map[string]*node{}
			for _, item := range merged.get(key).list() {
				if other := first[item.get(by).str()]; other != nil {
					l.mergeDiffers(item, "merging keeps both this item and that of", other)
				}
				first[item.get(by).str()] = item
			}
		}
	}
	return merged
}

// appendItems joins two lists. The specification drops the scalars that the base has already.
func (l *loader) appendItems(base, over *node) *node {
	if !l.spend(over, len(base.items), 0) {
		return base
	}
	known := map[string]bool{}
	for _, item := range base.items {
		known[item.text] = item.scalar() && l.compose
	}
	return over.asList(slices.Concat(base.items, slices.DeleteFunc(slices.Clone(over.items), func(item *node) bool { return known[item.text] }))...)
}

// mergeReplacing replaces the whole value.
func mergeReplacing(l *loader, _ *shape, base, over *node) *node {
	if over.empty() && !base.empty() {
		return l.mergeZero(base, over)
	}
	return over
}

// mergeAlways replaces the whole value, even with an empty one.
func mergeAlways(_ *loader, _ *shape, _, over *node) *node { return over }

// mergeDeclared merges top-level objects, which the docker command replaces as a whole.
func mergeDeclared(l *loader, s *shape, base, over *node) *node {
	if !l.compose {
		// Losing these weakens the isolation.
		for _, key := range []string{"internal", "x-warden"} {
			if lost := base.get(key); lost != nil && lost.text != "false" && over.get(key) == nil {
				l.warn(lost, "has no effect: as in docker stack deploy, "+over.place()+" replaces the whole declaration", "repeat the key there")
			}
		}
		return over
	}
	merged := l.mergeKeys(s, base, over)
	if sources := []string{"file", "environment", "content"}; slices.ContainsFunc(sources, func(key string) bool { return over.get(key) != nil }) {
		maps.DeleteFunc(merged.keys, func(key string, _ *node) bool { return slices.Contains(sources, key) && over.get(key) == nil })
	}
	if l.mergingFiles && !equal(merged, over) {
		l.mergeDiffers(over, "the declaration is merged with that of", base)
	}
	return merged
}

func mergeEnvironment(l *loader, s *shape, base, over *node) *node {
	merged := l.mergeKeys(s, base, over)
	for name, v := range over.entries() {
		if old := base.get(name); v.text == "" && !v.reset && !v.override && !old.empty() {
			merged.keys[name] = l.mergeZero(old, v)
		}
	}
	return merged
}

func mergeHealthTest(l *loader, _ *shape, base, over *node) *node {
	if l.compose {
		if !base.empty() {
			l.mergeDiffers(over, "the test replaces that of", base)
		}
		return over
	}
	if !base.empty() && !over.empty() {
		l.warn(over, "as in docker stack deploy, the test is appended to that of "+base.place()+", and does not replace it",
			"write !override before the value")
	}
	return l.appendItems(base, over)
}

// mergeLogging drops the options of another driver.
func mergeLogging(l *loader, s *shape, base, over *node) *node {
	if a, b := base.get("driver").str(), over.get("driver").str(); a != b && a != "" && b != "" {
		return over
	}
	merged := l.mergeKeys(s, base, over)
	if options := over.get("options"); base.get("options") == nil && options != nil {
		if l.compose {
			l.mergeDiffers(options, "the options are added to the key logging of", base)
			return merged
		}
		l.warn(options, "has no effect, as in docker stack deploy, because logging at "+base.place()+" has no options", "write logging: !override")
		delete(merged.keys, "options")
	}
	return merged
}

// mergeAttachment merges a service's settings for a network. The docker command takes the aliases
// from the later file, and the other keys from the earlier one.
func mergeAttachment(l *loader, s *shape, base, over *node) *node {
	if base.bare {
		return over
	} else if over.bare {
		return base
	}
	asDocker := base.clone()
	if asDocker.keys["aliases"] = over.get("aliases"); over.get("aliases") == nil {
		delete(asDocker.keys, "aliases")
	}
	if !l.compose {
		return asDocker
	}
	merged := l.mergeKeys(s, base, over)
	if l.mergingFiles && !equal(merged, asDocker) {
		l.mergeDiffers(over, "aliases and options are added to those of", base)
	}
	return merged
}

// mergeByKey joins two lists, in which a later item replaces an earlier one with the same key. The
// docker command also sorts the result. lost is called for each item that is replaced.
func (l *loader) mergeByKey(base, over *node, key func(*node) string, lost func(old, by *node)) *node {
	if !l.spend(over, len(base.items), 0) {
		return over
	}
	var items []*node
	index := map[string]int{}
	for _, item := range slices.Concat(base.items, over.items) {
		if i, ok := index[key(item)]; ok && !item.opaque {
			lost(items[i], item)
			items[i] = item
			continue
		}
		if !item.opaque {
			index[key(item)] = len(items)
		}
		items = append(items, item)
	}
	if !l.compose {
		slices.SortStableFunc(items, func(a, b *node) int { return strings.Compare(key(a), key(b)) })
	}
	return base.asList(items...)
}

func mergeMounts(l *loader, _ *shape, base, over *node) *node {
	return l.mergeByKey(base, over, func(n *node) string { return n.get("target").str() }, func(_, _ *node) {})
}

func mergeTmpfs(l *loader, _ *shape, base, over *node) *node {
	return l.mergeByKey(base, over, func(n *node) string {
		target, _, _ := strings.Cut(n.text, ":")
		return target
	}, func(_, _ *node) {})
}

// mergePools is called only for the specification's meaning: the docker command replaces networks.
func mergePools(l *loader, _ *shape, base, over *node) *node {
	return l.mergeByKey(base, over, func(n *node) string { return n.get("subnet").str() }, func(_, _ *node) {})
}

func mergeReferences(l *loader, _ *shape, base, over *node) *node {
	key := func(n *node) string {
		if l.compose {
			return strings.TrimPrefix(cmp.Or(n.get("target").str(), n.get("source").str()), "/run/secrets/")
		}
		return n.get("source").str()
	}
	return l.mergeByKey(base, over, key, func(old, by *node) {
		if !l.compose && old.at.File == by.at.File {
			l.warn(old, "has no effect: as in docker stack deploy, merging files keeps one item for each source", composeHint)
		}
	})
}

func mergePorts(l *loader, _ *shape, base, over *node) *node {
	protocol := func(n *node) string { return cmp.Or(n.get("protocol").str(), "tcp") }
	key := func(n *node) string {
		// With six digits each, the texts sort like the numbers.
		published := strconv.FormatInt(100_000+n.get("published").int(), 10) + rangeText(n)
		if l.compose {
			return published + ":" + n.get("target").str() + "/" + protocol(n) + "@" + n.get("host_ip").str()
		}
		return published + n.get("published").opaqueText()
	}
	return l.mergeByKey(base, over, key, func(old, by *node) {
		if protocol(old) != protocol(by) || old.get("published").int() == 0 && old.get("target").str() != by.get("target").str() {
			l.warn(old, "has no effect: as in docker stack deploy, merging files keeps one port for each published number, here that of "+
				by.place(), composeHint)
		}
	})
}

// opaqueText returns the text of a node that still has its variables, and otherwise "".
func (n *node) opaqueText() string {
	if n == nil || !n.opaque {
		return ""
	}
	return n.text
}

// withoutResets returns the tree without the keys that are tagged !reset.
func (l *loader) withoutResets(n *node) *node {
	if !l.compose || n.kind != mapNode && n.kind != listNode {
		return n
	}
	c := n.clone()
	for key, v := range n.keys {
		if v.reset {
			delete(c.keys, key)
		} else {
			c.keys[key] = l.withoutResets(v)
		}
	}
	if n.kind == listNode {
		c = n.asList(slices.Clone(n.items)...)
		for i, item := range c.items {
			c.items[i] = l.withoutResets(item)
		}
	}
	return c
}
