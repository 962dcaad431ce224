package compose

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/template"

	"warden/internal/invisible"
)

// withDefaults returns vars with the variables of files, which apply where vars has none. A later
// file overrides an earlier one. A nil file could not be read.
func (l *loader) withDefaults(vars *variables, files []*text) *variables {
	all := &variables{outer: vars, own: map[string]string{}, cut: map[string]*node{}}
	for _, t := range files {
		for key, v := range l.parseDotEnv(t, all, false) {
			all.own[key], all.cut[key] = v.text, v.cut
		}
	}
	return all
}

// readEnvFiles replaces env_file and label_file of each service by their content, and gives the
// variables without a value that of the environment. The mapping of services must not be shared.
func (l *loader) readEnvFiles(services *node, top *scope) {
	for key, service := range services.entries() {
		service = service.clone()
		services.keys[key] = service
		for _, pair := range [][2]string{{"env_file", "environment"}, {"label_file", "labels"}} {
			files, own := service.get(pair[0]), service.get(pair[1])
			if files == nil {
				continue
			}
			all := files.asMap(map[string]*node{})
			written, earlier := map[string]string{}, map[string]string{}
			for name, v := range own.entries() {
				if v.kind != nullNode {
					written[name] = v.text
				}
			}
			for _, entry := range files.items {
				for name, v := range l.envFile(entry, written, earlier, pair[0] == "env_file") {
					if !l.spend(entry, 1, len(name)+len(v.text)) {
						return
					}
					all.keys[name], earlier[name] = v, v.text
				}
			}
			if own != nil {
				maps.Copy(all.keys, own.keys)
				all = own.asMap(all.keys)
			}
			service.keys[pair[1]] = all
			delete(service.keys, pair[0])
		}
		if env := service.get("environment"); env != nil && !l.compose {
			service.keys["environment"] = l.inherit(env, top)
		}
	}
}

// inherit returns env with the environment's value for each variable that has none. For the docker
// command, an empty value counts as none.
func (l *loader) inherit(env *node, s *scope) *node {
	env = env.clone()
	for name, v := range env.entries() {
		value, set := s.vars.lookup(name)
		if !set || v.reset || v.text != "" || !l.spend(v, 0, len(value)) {
			continue
		}
		if l.compose && v.kind != nullNode {
			if value != "" {
				l.differs(v, "the empty variable does not get its value from the environment of this command")
			}
			continue
		}
		if v.kind != nullNode && value != "" && !v.variable {
			l.warn(v, "as in docker stack deploy, the empty variable gets its value from the environment of this command", "unset it there; or, "+composeHint)
		}
		env.keys[name] = v.part(textNode, value)
		env.keys[name].variable = true
	}
	return env
}

// envFile returns the variables of an entry of env_file or label_file. In the specification's
// format, a value may refer to the variables of the scope, then to those that are written in the
// service, and then to those of earlier lines and files.
func (l *loader) envFile(entry *node, written, earlier map[string]string, dockerHasKey bool) map[string]*node {
	path := entry.get("path")
	if path == nil {
		return nil
	}
	s := l.scopes[path]
	if required := entry.get("required"); required != nil && !required.bool() {
		if _, err := os.Stat(path.text); errors.Is(err, fs.ErrNotExist) {
			return nil
		}
	}
	t, known := l.envFiles[path.text]
	if !known {
		t = l.readText(path, s)
		l.envFiles[path.text] = t
	}
	if !l.compose || entry.get("format").str() == "raw" {
		return l.parseRawEnv(t, s.vars)
	}
	return l.parseDotEnv(t, &variables{outer: &variables{outer: s.vars, own: written}, own: earlier}, dockerHasKey)
}

// envLines splits an env file into lines. It returns none for a nil file.
func (l *loader) envLines(t *text) []string {
	if t == nil || !l.spend(t.line(0), strings.Count(t.content, "\n"), len(t.content)) {
		return nil
	}
	if !strings.Contains(t.content, "\n") && strings.Contains(strings.TrimRight(t.content, "\r"), "\r") {
		l.fail(t.line(1), "the lines end with a carriage return alone", "save the file with LF or CRLF at the end of each line")
		return nil
	}
	return strings.Split(strings.ReplaceAll(t.content, "\r\n", "\n"), "\n")
}

// envValue returns the node for a variable of an env file.
func envValue(t *text, line int, name, value string) *node {
	return &node{kind: textNode, text: value, variable: true, written: name, name: name, at: Position{t.file, line}}
}

// parseRawEnv reads an env file as the docker command does: the value is the rest of the line.
func (l *loader) parseRawEnv(t *text, vars *variables) map[string]*node {
	found := map[string]*node{}
	lines := l.envLines(t)
	l.proofreadLines(t, lines, vars, func(int) bool { return true })
	for i, line := range lines {
		line = invisible.TrimKey(strings.TrimSuffix(line, "\r"))
		if line == "" || line[0] == '#' {
			continue
		}
		name, value, hasValue := strings.Cut(line, "=")
		switch {
		case name == "":
			l.fail(t.line(i+1), "the line has no name before the =", "write NAME=VALUE")
			continue
		case strings.HasPrefix(name, "export "):
			l.fail(t.line(i+1), "the line starts with export, which docker stack deploy does not allow", "write NAME=VALUE; or, "+composeHint)
			continue
		case strings.ContainsAny(name, " \t"):
			l.fail(t.line(i+1), "the name of the variable contains a space or a tab", "write NAME=VALUE, on one line and without spaces around the =")
			continue
		case !hasValue:
			if value, hasValue = vars.lookup(name); !hasValue {
				continue
			}
		case !l.compose && len(value) > 1 && (value[0] == '"' || value[0] == '\'') && value[len(value)-1] == value[0]:
			l.warn(envValue(t, i+1, name, ""), "as in docker stack deploy, the quotes are part of the value", "remove them; or, "+composeHint)
		case !l.compose && (strings.Contains(value, " #") || strings.TrimRight(value, " \t") != value):
			l.warn(envValue(t, i+1, name, ""), "as in docker stack deploy, a comment or spaces at the end of the line are part of the value", "remove them; or, "+composeHint)
		case !l.compose && strings.Contains(value, "${"):
			l.warn(envValue(t, i+1, name, ""), "as in docker stack deploy, ${...} in an env file is not replaced", composeHint)
		}
		found[name] = envValue(t, i+1, name, value)
		found[name].variable = value != ""
		l.proofreadValue(found[name], false)
	}
	return found
}

// parseDotEnv reads an env file of the Compose specification. It passes one statement at a time to
// compose-go, whose errors have no reliable line and quote the values. With compare, it reports the
// values that parseRawEnv would read differently.
func (l *loader) parseDotEnv(t *text, vars *variables, compare bool) map[string]*node {
	quiet()
	found := map[string]*node{}
	lines, starts := l.envLines(t), map[int]bool{}
	for i := 0; i < len(lines) && !l.stopped; i++ {
		lines[i] = invisible.TrimKey(lines[i])
		at, first := t.line(i+1), strings.TrimSpace(lines[i])
		if first == "" || first[0] == '#' {
			continue
		}
		length := statementLines(lines[i:])
		if length == 0 {
			l.fail(at, "the quote that starts the value is never closed", "close the quote")
			break
		}
		statement := strings.Join(lines[i:i+length], "\n") + "\n"
		starts[i] = true
		i += length - 1
		nested := strings.Count(statement, "${")
		if nested > nestedMax {
			l.fail(at, fmt.Sprintf("the value has more than %d variables", nestedMax), "split the value")
			continue
		}
		if !l.spend(at, nested*nested, strings.Count(statement, "$")*len(statement)) {
			break
		}
		_, value, _ := strings.Cut(statement, "=")
		var cut *node
		parsed, err := dotenv.UnmarshalWithLookup(statement, l.counted(at, func(name string) (string, bool) {
			v, ok := vars.lookup(name)
			if _, outside := vars.outer.lookup(name); !outside && found[name] != nil {
				v, ok, cut = found[name].text, true, cmp.Or(cut, found[name].cut)
			} else {
				cut = cmp.Or(cut, vars.cutAt(name))
			}
			// The name is left out, because it may be a part of a password with a dollar sign.
			if !ok && (strings.Contains(value, "$"+name) || strings.Contains(value, "${"+name+"}")) {
				cut = at
				l.warn(at, "the value refers to a variable that is not set, so that part is empty", "set the variable, or put a value with a dollar sign into single quotes")
			}
			return v, ok
		}))
		if missing, ok := errors.AsType[*template.MissingRequiredError](err); ok {
			l.fail(at, "the variable "+printable(missing.Variable)+" is required, but has no value", "set it")
		} else if found := invisible.First(first[:max(0, strings.IndexAny(first, "=:"))]); err != nil && found != "" {
			l.fail(at, "the name of the variable has "+found, "type the name again")
			continue
		} else if _, unnamed := parsed[""]; err != nil || unnamed {
			l.fail(at, "the line is not a valid assignment", "write NAME=VALUE, and put a value with ${ or quotes into single quotes")
			continue
		}
		for name, v := range parsed {
			found[name] = envValue(t, at.at.Line, name, v)
			found[name].cut = cut
			l.proofreadValue(found[name], false)
			if compare && value != "" && value != v+"\n" {
				l.differs(found[name], "quotes, comments and $ in the line work as in a shell")
			}
		}
	}
	l.proofreadLines(t, lines, vars, func(i int) bool { return starts[i] })
	return found
}

// statementLines returns how many lines the first statement has, or 0 if its quote is not closed.
func statementLines(lines []string) int {
	value := strings.TrimLeft(lines[0][strings.IndexAny(lines[0], "=:")+1:], " \t")
	if value == "" || value[0] != '"' && value[0] != '\'' {
		return 1
	}
	quote, rest := value[0], value[1:]
	for count := 1; ; count++ {
		for i := 0; i < len(rest); i++ {
			if rest[i] == quote {
				return count
			} else if rest[i] == '\\' {
				i++
			}
		}
		if count == len(lines) {
			return 0
		}
		rest = lines[count]
	}
}
