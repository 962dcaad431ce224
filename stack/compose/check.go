package compose

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"warden/internal/clients/yamlfile"
	"warden/internal/invisible"
	"warden/internal/typed"
)

// child returns the shape of a key of a mapping, or nil if the key is unknown.
func (s *shape) child(key string) *shape {
	if s.each != nil {
		return s.each
	}
	return s.keys[key]
}

// checker checks the tree of one file.
type checker struct {
	*loader
	scope *scope
}

// check returns n in its long form and without the parts that have errors, or nil if nothing is
// left. It may change n.
func (c *checker) check(s *shape, n *node) *node {
	c.proofreadKeys(s, n)
	if n = c.lengthen(s, n); n == nil {
		return nil
	}
	return c.checkLong(s, n)
}

func (c *checker) lengthen(s *shape, n *node) *node {
	if trimValue(s, n); s.long == nil || n.reset || n.opaque || c.stopped {
		return n
	}
	return s.long(c, n)
}

func (c *checker) checkLong(s *shape, n *node) *node {
	switch {
	case c.stopped, n.opaque && !c.opt.SkipInterpolation:
		return nil
	case n.reset:
		return &node{reset: true, at: n.at, parent: n.parent, name: n.name}
	case n.opaque, s.form == anyForm:
		return n
	case s.form == listForm:
		n = c.checkList(s, n)
	case s.form == mapForm:
		n = c.checkMap(s, n)
	case !c.checkScalar(s, n):
		return nil
	}
	if n != nil && s.after != nil {
		return s.after(c, n)
	}
	return n
}

func (c *checker) checkList(s *shape, n *node) *node {
	if n.kind != listNode && n.kind != nullNode {
		c.fail(n, "must be a list, but is "+describe(n), "start each item with \"- \" on a line of its own")
		return nil
	}
	var items []*node
	for _, item := range n.items {
		if item.kind == nullNode {
			c.fail(item, "the item is empty", "remove the item, or quote a value that starts with #")
			continue
		}
		long := []*node{c.lengthen(s.each, item)}
		if long[0] != nil && long[0].kind == listNode && item.kind != listNode {
			long = long[0].items
		}
		for _, v := range long {
			if v != nil && !v.reset {
				if v = c.checkLong(s.each, v); v != nil {
					items = append(items, v)
				}
			}
		}
	}
	checked := n.asList(items...)
	checked.bare = n.kind == nullNode
	return checked
}

func (c *checker) checkMap(s *shape, n *node) *node {
	if n.kind != mapNode && n.kind != nullNode {
		c.fail(n, "must be a mapping, but is "+describe(n), "write each entry as \"KEY: VALUE\" on a line of its own, without a dash")
		return nil
	}
	checked := n.asMap(make(map[string]*node, len(n.keys)))
	checked.bare = n.kind == nullNode
	for key, v := range n.entries() {
		child := s.child(key)
		switch {
		case (s.named || child == nil && !strings.HasPrefix(key, "x-")) && variableInKey().MatchString(key):
			c.fail(v, "variables are not replaced in a key",
				"write the key without a variable; to put one into the name of a network, volume, secret or config, set name:")
		case s.named && invisible.First(key) != "":
			c.fail(v, "is not a valid name: it has "+invisible.First(key), "type the line again with ordinary spaces")
		case s.named && !isName(key):
			c.fail(v, "is not a valid name", "use letters, digits, and the signs . _ -")
		case key == "":
			c.fail(v, "the key is empty", "write a name before the = or the :")
		case child != nil:
			if valid := c.check(child, v); valid != nil {
				checked.keys[key] = valid
			} else if !c.stopped {
				c.dropped[v.path()] = true
			}
		default:
			c.unknown(s, key, v)
		}
	}
	if s.needs != "" && checked.keys[s.needs] == nil {
		if n.keys[s.needs] == nil {
			c.fail(n, "lacks the key "+s.needs, "add it")
		}
		return nil
	}
	return checked
}

func isName(s string) bool {
	return s != "" && strings.Trim(s, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-") == ""
}

// unknown reports a key that the mapping does not have, unless it is another tool's extension.
func (c *checker) unknown(s *shape, key string, n *node) {
	inExtension := false
	for above := n.parent; above != nil; above = above.parent {
		inExtension = inExtension || above.name == "x-warden"
	}
	hint := "remove it, or check its indentation"
	switch {
	case inExtension:
		hint = "the keys here are " + strings.Join(slices.Sorted(maps.Keys(s.keys)), ", ")
	case key == "x-warden":
		c.fail(n, "is not allowed here", "put it at the top level, or on a service, network, secret, config, port, or a service's secret or config")
		return
	case yamlfile.Distance(strings.ToLower(key), "x-warden") <= 1 || key == "x-wadren":
		c.fail(n, "is not a known key", "did you mean x-warden?")
		return
	case strings.HasPrefix(key, "x-"):
		return
	case invisible.First(key) != "":
		c.fail(n, "the key has "+invisible.First(key), "type the line again with ordinary spaces")
		return
	case n.parent.parent == nil && slices.Contains([]string{"cluster", "settings", "zones", "issuers", "operators"}, key):
		hint = "this key belongs in the cluster's file, which is for `wardenctl swarm apply FILE`"
	case n.parent.parent == nil && n.get("image") != nil:
		hint = "put the service under the key services"
	case s.keys["deploy"] != nil && s.keys["deploy"].keys[key] != nil:
		hint = "move it under deploy"
	case s.keys["placement"] != nil && s.keys["placement"].keys[key] != nil:
		hint = "move it under placement"
	}
	c.fail(n, "is not a known key", suggestion(c.loader, key, s.keys, hint))
}

// suggestion returns a hint with the known word that is nearest to word, or otherwise if none is.
func suggestion[V any](l *loader, word string, known map[string]V, otherwise string) string {
	if l.compared += len(known); l.compared > 50_000 { // Each of many errors would search them all.
		return otherwise
	}
	best := yamlfile.Nearest(word, maps.Keys(known))
	if best == "" {
		return otherwise
	}
	return "did you mean " + printable(best) + "?"
}

// checkScalar checks n and gives it the canonical text of its form.
func (c *checker) checkScalar(s *shape, n *node) bool {
	switch {
	case n.kind == nullNode && s.form == settingForm:
		return true
	case n.kind == nullNode:
		c.fail(n, "has no value", "give it one, or remove the key")
		return false
	case n.kind == mapNode:
		c.fail(n, "must be a single value, but is a mapping", "quote a value that contains \": \" or starts with {")
		return false
	case n.kind == listNode:
		c.fail(n, "must be a single value, but is a list", "give one value, and quote it if it starts with [")
		return false
	}
	wrong := func(what, hint string) bool {
		c.fail(n, n.shown()+" is not "+what, hint)
		return false
	}
	switch s.form {
	case settingForm:
		if n.text != n.written && !strings.Contains(n.written, "$") && !n.variable {
			c.warn(n, "YAML takes the value for a number, a date or a boolean, so it arrives in another spelling", "put the value into quotes")
		}
		n.kind = textNode
	case textForm, pathForm:
		n.asWritten()
		if s.words != nil && !slices.Contains(s.words, n.text) {
			return wrong("allowed here", "use one of: "+strings.TrimPrefix(strings.Join(s.words, ", "), ", "))
		}
		if s.form == pathForm {
			if n.text == "" {
				return wrong("a path", "name a file")
			}
			n.text = c.absolute(n.text)
			c.scopes[n] = c.scope
		}
	case boolForm:
		value, err := typed.Bool(n.text)
		if err != nil {
			return wrong("a boolean", "write true or false")
		}
		n.kind, n.text = boolNode, strconv.FormatBool(value)
	case intForm:
		value, ok := parseInt(n)
		if !ok && s.min == math.MinInt64 {
			return wrong("a whole number", "write digits only")
		} else if !ok || value < s.min || value > s.max {
			return wrong(fmt.Sprintf("a whole number from %d to %d", s.min, s.max), "write a single number in this range")
		}
		if n.kind == intNode && len(n.written) > 2 && n.written[0] == '0' && n.written[1] <= '7' && value > 7 {
			c.warn(n, fmt.Sprintf("YAML takes %s for an octal number, which is %d", n.written, value), "remove the leading zero")
		}
		c.doubt(n, typed.CountDoubt(n.written))
		n.kind, n.text = intNode, strconv.FormatInt(value, 10)
	case ratioForm:
		if _, err := typed.Ratio(n.text); err != nil {
			return wrong("a number from 0 to 1", "write a fraction such as 0.25")
		}
		n.kind = floatNode
	case cpusForm:
		if _, err := typed.CPUs(cmp.Or(n.text, "0")); err != nil {
			return wrong("a number of CPUs", "write a number with at most nine decimals, such as 0.5 or 500m")
		}
		c.doubt(n, typed.CPUsDoubt(n.text))
		n.kind = textNode
	case durationForm, periodForm:
		if d, err := typed.Duration(n.text); err != nil || d < 0 && s.form == periodForm {
			return wrong("a duration", "write a number with the unit ms, s, m, h, d or w, such as 30s or 1d12h")
		}
		c.doubt(n, typed.DurationDoubt(n.text))
		n.kind = textNode
	case bytesForm:
		if n.text == "-1" { // Compose files write this for no limit.
			n.text = "0"
		}
		if _, err := typed.Size(n.text); err != nil {
			return wrong("a size", "write bytes, or a number with the unit k, m or g, such as 512m")
		}
		c.doubt(n, s.doubt(n.text))
	case publishedForm:
		return c.checkPublished(n)
	case modeForm:
		return c.checkMode(n)
	}
	return true
}

// asWritten makes a text of a scalar that YAML has read as a number or a boolean.
func (n *node) asWritten() {
	if n.kind != textNode || !n.variable && !strings.Contains(n.written, "$") {
		n.kind, n.text = textNode, n.written
	}
}

// checkMode reads permission bits. A number with a leading zero is octal, and one without is
// decimal. A text is octal, except that the docker command reads a variable as decimal.
func (c *checker) checkMode(n *node) bool {
	const hint = "write an octal number with a leading zero and without quotes, such as 0440"
	mode, ok := parseInt(n)
	decimal := n.kind == textNode || !strings.HasPrefix(n.written, "0")
	if n.kind == textNode && (c.compose || !ok || !n.variable) {
		var err error
		if ok && n.variable && mode > 7 {
			c.differs(n, "the mode is read as an octal number")
		}
		mode, err = strconv.ParseInt(strings.TrimPrefix(n.text, "0o"), 8, 64)
		ok, decimal = err == nil, false
	}
	if !ok || mode < 0 || mode > 0o7777 {
		c.fail(n, n.shown()+" is not a file mode", hint)
		return false
	}
	owner, group, others := mode>>6&7, mode>>3&7, mode&7
	odd := mode > 0o777 && mode != 0o1777 || group&^owner != 0 || others&^group != 0 || group&6 == 2 || others&6 == 2
	if decimal && odd && n.variable {
		c.warn(n, "as in docker stack deploy, "+n.shown()+" is read as a decimal number, which gives unusual permissions", hint)
	} else if decimal && odd {
		c.warn(n, fmt.Sprintf("as in docker stack deploy, %s is read as a decimal number, which is the mode %#o", n.shown(), mode), hint)
	}
	n.kind, n.text = intNode, fmt.Sprintf("%#o", mode)
	return true
}

// parseInt also takes a whole number that is written like 1e3 or 2.0.
func parseInt(n *node) (int64, bool) {
	if n.kind == floatNode {
		i, err := typed.DottedCount[int64](n.text)
		return i, err == nil && -1<<53 < i && i < 1<<53 // YAML has rounded a larger number.
	}
	i, err := typed.Count[int64](n.text)
	return i, err == nil
}

// absolute resolves the path of a file that Load reads.
func (c *checker) absolute(path string) string {
	if home, ok := c.scope.vars.lookup("HOME"); ok && c.compose && strings.HasPrefix(path, "~/") {
		return filepath.Join(home, path[2:])
	}
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(c.scope.dir, path)
}

// judge reports the keys of the merged tree that have no effect or are refused. A key that a later
// file resets, or whose service is in no chosen profile, is thus not reported.
func (l *loader) judge(s *shape, n *node) {
	if s == nil || n.opaque || l.stopped {
		return
	}
	if v := s.verdict; v != nil && v.dockerOnly && l.compose {
		if !n.empty() {
			l.differs(n, "the key has an effect")
		}
	} else if v != nil {
		harmless := func(n *node) bool {
			return n.opaque || n.kind != mapNode && n.empty() || slices.Contains(v.harmless, strings.ToLower(n.text))
		}
		culprits := []*node{n}
		if n.kind == listNode && v.harmless != nil {
			culprits = n.items
		}
		for _, culprit := range culprits {
			if !harmless(culprit) {
				l.report(Problem{Position: culprit.at, Key: culprit.path(), Text: v.text, Hint: v.hint, Warning: !v.refused})
			}
		}
		return
	}
	if s.needs != "" && n.get(s.needs) == nil {
		l.fail(n, "lacks the key "+s.needs, "remove the !reset")
	}
	for key, v := range n.entries() {
		l.judge(s.child(key), v)
	}
	for _, item := range n.items {
		l.judge(s.each, item)
	}
}
