package compose

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/compose-spec/compose-go/v2/template"
	"github.com/sirupsen/logrus"
)

// nestedMax limits the ${...} inside one another, or in one value of an env file. The cost of
// compose-go grows faster than their number.
const nestedMax = 64

// quiet turns off compose-go's log. Its warnings have no position, so this package makes its own.
var quiet = sync.OnceFunc(func() { logrus.SetOutput(io.Discard) })

// variables is a chain of sets of variables. The outer set takes precedence.
type variables struct {
	outer *variables
	own   map[string]string
	// cut maps a variable in own to the line of an env file at which its value lost a part.
	cut map[string]*node
}

// cutAt returns the line at which the variable has lost a part of its value, or nil.
func (v *variables) cutAt(name string) *node {
	if v == nil {
		return nil
	}
	if _, set := v.outer.lookup(name); set {
		return v.outer.cutAt(name)
	}
	return v.cut[name]
}

func (v *variables) lookup(name string) (string, bool) {
	if v == nil {
		return "", false
	}
	if value, ok := v.outer.lookup(name); ok {
		return value, true
	}
	value, ok := v.own[name]
	return value, ok
}

// interpolate replaces the variables in all values of a tree that is not checked yet.
func (l *loader) interpolate(n *node, s *scope) {
	for _, item := range n.items {
		l.interpolate(item, s)
	}
	for _, v := range n.entries() {
		l.interpolate(v, s)
	}
	if n.kind != textNode || !strings.Contains(n.text, "$") || l.stopped {
		return
	}
	if l.opt.SkipInterpolation {
		n.opaque = true
		return
	}
	before := l.errors
	r := replacer{loader: l, node: n, scope: s}
	replace := r.asDocker
	takes, misreads := dockerReads(n.text)
	if l.compose || !takes {
		replace = r.asCompose
	}
	if l.impliedBy != "" && misreads {
		l.differs(n, "the variables are read as in a shell")
	}
	var out strings.Builder
	for rest := n.text; rest != "" && !l.stopped; {
		i := strings.IndexByte(rest, '$')
		if i < 0 {
			out.WriteString(rest)
			break
		}
		value, length := "$", 2
		if !strings.HasPrefix(rest[i:], "$$") {
			value, length = replace(rest[i:])
			if n.variable = true; isBlank(value) {
				n.gap = max(n.gap, knownGap)
			}
		}
		if l.spend(n, 1, len(value)) {
			out.WriteString(rest[:i])
			out.WriteString(value)
		}
		rest = rest[i+length:]
	}
	if n.text = out.String(); !utf8.ValidString(n.text) {
		l.fail(n, "a variable in the value is not valid UTF-8", "set the variable in UTF-8, or pass the bytes as a secret")
	}
	// The value is wrong, and checking it would only report the same fault again.
	n.opaque = r.failed || l.errors > before
}

// replacer replaces the variables of one value. Its methods take a text that starts with "$", and
// return the value and the length of the expression.
type replacer struct {
	*loader
	node   *node
	scope  *scope
	failed bool
}

func (r *replacer) refuse(text, hint string) {
	r.failed = true
	r.fail(r.node, text, hint)
}

func (r *replacer) plain(name string) string {
	value, ok := r.scope.vars.lookup(name)
	if ok && isBlank(value) {
		r.node.gap = silentGap
	} else if !ok {
		r.warn(r.node, "the variable "+printable(name)+" is not set, so it is empty", r.setHint()+", or write $$ for a dollar sign")
	}
	return value
}

func (r *replacer) required(expression, name, reason string) {
	text := "the variable " + printable(name) + " is required, but has no value"
	// A reason that is not part of the expression contains the value of a variable.
	if reason != "" && strings.Contains(expression, reason) {
		text += ": " + printable(reason)
	}
	r.refuse(text, r.setHint())
}

func (r *replacer) setHint() string {
	if r.dotEnv != "" {
		return "set it (the file .env is read only with --env-file " + r.dotEnv + ")"
	}
	return "set it"
}

// lookup is for expressions with a default, which get no warning of their own if the variable is
// not set. A user of docker compose expects the value from the file .env there.
func (r *replacer) lookup(name string) (string, bool) {
	value, ok := r.scope.vars.lookup(name)
	if !ok && r.compose && r.dotEnv != "" {
		r.warn(&node{at: Position{File: r.dotEnv}}, "the file is not read, so variables that only it sets have their defaults",
			"to read it, add --env-file "+r.dotEnv+"; to do without it, add --env-file "+os.DevNull)
	}
	return value, ok
}

// nameLength returns the length of the variable's name at the start of s.
func nameLength(s string) int {
	for i := range len(s) {
		c := s[i]
		if c != '_' && (c|0x20 < 'a' || c|0x20 > 'z') && (i == 0 || c < '0' || c > '9') {
			return i
		}
	}
	return len(s)
}

// cutDocker cuts an expression in the docker command's grammar from s, which starts with "$". The
// body is the name with its operator and argument. It is empty if the expression is not valid.
func cutDocker(s string) (body string, length int) {
	start := 1
	if strings.HasPrefix(s, "${") {
		start = 2
	}
	end := start + nameLength(s[start:])
	if end == start {
		return "", 1
	}
	if op := strings.TrimPrefix(s[end:], ":"); op != "" && (op[0] == '-' || op[0] == '?') {
		argument, _, _ := strings.Cut(s[end:], "}")
		end += len(argument)
	}
	switch {
	case start == 1:
		return s[start:end], end
	case end < len(s) && s[end] == '}':
		return s[start:end], end + 1
	}
	return "", len(s)
}

// dockerReads reports how the docker command reads the expressions in s.
//
// takes reports whether the docker command accepts s. Only the last expression counts, because the
// docker command forgets the errors of the others.
//
// misreads reports whether s has an expression that the docker command accepts and reads
// differently than the specification. These are the cases that asDocker warns of or refuses.
func dockerReads(s string) (takes, misreads bool) {
	takes = true
	for {
		i := strings.IndexByte(s, '$')
		if i < 0 {
			return takes, misreads
		}
		length := 2
		if !strings.HasPrefix(s[i:], "$$") {
			var body string
			body, length = cutDocker(s[i:])
			takes = body != ""
			if nameLength(body) < len(body) && (s[i+1] != '{' || strings.Contains(body, "$") || falseOperator(body) != "") {
				misreads = true
			}
		}
		s = s[i+length:]
	}
}

// falseOperator returns the sign in a default or a message that the docker command takes for the
// operator, or "". That command searches the whole body for ":-", then "-", then ":?".
func falseOperator(body string) string {
	name := nameLength(body)
	for _, op := range []string{":-", "-", ":?"} {
		if i := strings.Index(body, op); i > name+1 || i == name+1 && body[name] != ':' {
			return op
		} else if i >= 0 {
			break
		}
	}
	return ""
}

// asDocker gives the docker command's result, and warns where that surprises.
func (r *replacer) asDocker(s string) (string, int) {
	body, length := cutDocker(s)
	if body == "" {
		r.refuse("the value has a $ that starts no variable, and the docker command would drop it", "write $$ for each dollar sign")
		return "", length
	}
	name := body[:nameLength(body)]
	if name == body {
		return r.plain(name), length
	}
	if s[1] != '{' {
		r.warn(r.node, "as in docker stack deploy, the text after $"+printable(name)+" counts as its default or error message", "write ${"+printable(name)+"}")
	} else if strings.Contains(body, "$") {
		r.warn(r.node, "as in docker stack deploy, a $ inside ${"+printable(name)+"...} stays as it is, and the first } ends the variable", composeHint)
	}
	value, set := r.scope.vars.lookup(name)
	op, colon := strings.CutPrefix(body[len(name):], ":")
	missing := !set || colon && value == ""
	if other := falseOperator(body); other != "" {
		r.refuse("the docker command would take the "+quote(other)+" after the operator of ${"+printable(name)+"...} for the operator, and ignore the variable",
			"reword the default or the message; or, "+composeHint)
		return "", length
	}
	switch {
	case missing && op[0] == '?':
		r.required(body, name, op[1:])
	case missing:
		value = op[1:]
	}
	return value, length
}

// asCompose passes one expression at a time to compose-go, which keeps the cost linear.
func (r *replacer) asCompose(s string) (string, int) {
	if !strings.HasPrefix(s, "${") {
		if length := nameLength(s[1:]); length > 0 {
			return r.plain(s[1 : 1+length]), 1 + length
		}
		return "$", 1
	}
	const invalid, invalidHint = "the value has a ${ that starts no valid variable", "write ${NAME}, ${NAME:-default} or ${NAME:?message}, and $$ for a dollar sign"
	length, open := 0, 0
	for i := 1; i < len(s) && length == 0; i++ {
		if s[i] == '{' {
			open++
		} else if s[i] == '}' {
			if open--; open == 0 {
				length = i + 1
			}
		}
	}
	if length == 0 {
		r.refuse(invalid, invalidHint)
		return "", len(s)
	}
	expression := s[:length]
	if body := expression[2 : length-1]; body != "" && nameLength(body) == len(body) {
		return r.plain(body), length
	}
	nested := strings.Count(expression, "$")
	if nested > nestedMax {
		r.refuse(fmt.Sprintf("more than %d variables are nested in one", nestedMax), "use fewer defaults")
		return "", length
	}
	if !r.spend(r.node, nested*nested, nested*length) {
		return "", length
	}
	quiet()
	value, err := template.Substitute(expression, r.counted(r.node, r.lookup))
	if missing, ok := errors.AsType[*template.MissingRequiredError](err); ok {
		r.required(expression, missing.Variable, missing.Reason)
	} else if err != nil {
		r.refuse(invalid, invalidHint)
	}
	return value, length
}

// counted returns a lookup that counts the values against the limits.
func (l *loader) counted(n *node, lookup func(string) (string, bool)) func(string) (string, bool) {
	return func(name string) (string, bool) {
		value, ok := lookup(name)
		if !l.spend(n, 0, len(value)) {
			return "", ok
		}
		return value, ok
	}
}
