package compose

import (
	"strings"

	"warden/internal/lazy"
	"warden/internal/pasted"
	"warden/internal/typed"
)

// This file warns of text that is valid, but probably not what its author meant.

// proofread warns of characters that a word processor has put into the values of a tree. It runs
// before variables are replaced. code is true inside a command. The x- keys of other tools are
// checked only where an alias uses them.
func (l *loader) proofread(n *node, code bool) {
	if n == nil || l.stopped {
		return
	}
	for _, item := range n.items {
		l.proofread(item, code)
	}
	for key, v := range n.entries() {
		if !strings.HasPrefix(key, "x-") || key == "x-warden" {
			l.proofread(v, isCommand(n, key))
		}
	}
	// An item of a command is one argument, which may be prose.
	isArgument := n.parent != nil && n.parent.kind == listNode
	l.proofreadValue(n, code && !(isArgument && strings.Contains(n.text, " ") && !isScript(n)))
}

// isCommand reports whether a key of the mapping holds a command. Free keys, such as those of
// labels, may have the same names.
func isCommand(mapping *node, key string) bool {
	if key == "test" {
		return mapping.name == "healthcheck"
	}
	inService := mapping.parent != nil && mapping.parent.name == "services"
	return inService && (key == "command" || key == "entrypoint")
}

// isScript reports whether an item of a command is the script of a shell. It looks only at the
// first items, so that a long list costs linear time.
func isScript(n *node) bool {
	for i, item := range n.parent.items[:min(len(n.parent.items), 8)] {
		if item == n && i > 0 {
			before := n.parent.items[i-1].text
			return before == "CMD-SHELL" || strings.HasPrefix(before, "-") && !strings.HasPrefix(before, "--") && strings.HasSuffix(before, "c")
		}
	}
	return false
}

func (l *loader) proofreadValue(n *node, code bool) {
	l.warnOfEdit(n, "the value", pasted.Edited(n.text, code))
}

// warnOfEdit reports what pasted.Edited has found in a key or a value, if anything.
func (l *loader) warnOfEdit(at *node, where, found string) {
	if found != "" {
		l.warn(at, where+" has "+found+", as in text from a word processor or a web page",
			"if that is not intended, type it again in a plain text editor")
	}
}

// doubt warns about a typed value, unless d is nil.
func (l *loader) doubt(n *node, d *typed.Doubt) {
	if d == nil {
		return
	}
	if n.variable {
		d.Effect = "may be a mistake"
	}
	l.warn(n, d.About(n.shown()), d.Hint)
}

var variableInKey = lazy.Regexp(`\$[${A-Za-z_]`)

// proofreadKeys warns about the free keys of a mapping as the file has written it.
func (c *checker) proofreadKeys(s *shape, n *node) {
	if n.kind != mapNode || s.each == nil {
		return
	}
	for key, v := range n.entries() {
		c.warnOfEdit(v, "the key", pasted.Edited(key, true))
		if !variableInKey().MatchString(key) || s.named {
			continue
		}
		hint := "write the key without a variable"
		if s.long != nil {
			hint = `use the list form, in which variables are replaced: "- KEY=VALUE"`
		}
		c.warn(v, "variables are not replaced in a key, so the key stays as it is written", hint)
	}
}

// proofreadLines warns about the lines of an env file that set no variable, or that belong to the
// value above them. starts reports whether a line is the first of its statement. The messages name
// no variable, because a line of a key can look like a name.
func (l *loader) proofreadLines(t *text, lines []string, vars *variables, starts func(i int) bool) {
	trimmed := make([]string, len(lines))
	for i, line := range lines {
		trimmed[i] = strings.TrimSpace(line)
	}
	for i, continued := range pasted.Continuations(trimmed) {
		line := trimmed[i]
		if line == "" || line[0] == '#' || !starts(i) {
			continue
		}
		if _, set := vars.lookup(strings.TrimPrefix(line, "export ")); continued {
			l.warn(t.line(i+1), "the line is not part of the value above it, because a value without quotes cannot have several lines",
				"pass a value of several lines as a secret")
		} else if !set && !strings.ContainsAny(line, "=: \t") {
			l.warn(t.line(i+1), `has no effect: the line has no "=" and names no variable that is set`, "write NAME=VALUE")
		}
	}
}

// warnOfCut warns if the value of a secret or config is incomplete, because its line in an env file
// refers to a variable that is not set.
func (c *converter) warnOfCut(source *node, noun string) {
	if line := c.scopes[source].vars.cutAt(source.text); line != nil {
		c.report(Problem{Position: source.at, Key: source.path(), Warning: true, Confirm: true,
			Text: "the " + noun + " is cut: in " + line.place() + ", a $ starts a variable that is not set, so that part of the value is missing",
			Hint: "put the value into single quotes there"})
	}
}

// proofreadData gives the warnings of `wardenctl secret create` and `config create`, and returns
// data.
func (l *loader) proofreadData(source *node, data []byte) []byte {
	for _, text := range pasted.ValueWarnings(data) {
		l.warn(source, text, "if that is not intended, save the value again as plain text")
	}
	return data
}
