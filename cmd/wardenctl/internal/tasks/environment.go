package tasks

import (
	"fmt"
	"os"
	"strings"
	"unicode/utf8"

	"warden"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/invisible"
	"warden/internal/pasted"
)

// environment returns the variables as KEY=VALUE. A bare KEY takes its value from wardenctl's
// environment, or is dropped with a warning if it is unset. Errors: CodeUsage. No error quotes a
// value.
func environment(c *ui.Console, flag string, given []string) ([]string, error) {
	var env []string
	for i, e := range given {
		key, _, whole := strings.Cut(e, "=")
		if key == "" {
			return nil, warden.Hint(warden.Errorf(warden.CodeUsage, "parsing --"+flag, "want KEY=VALUE"),
				"KEY alone copies the value from the environment of wardenctl")
		}
		if strings.Contains(key, "\n") {
			return nil, warden.Hint(warden.Errorf(warden.CodeUsage, "parsing --"+flag, "the name of variable %d has several lines", i+1),
				"write KEY=VALUE")
		}
		e = invisible.Trim(key) + e[len(key):]
		if key = invisible.Trim(key); !whole {
			value, set := os.LookupEnv(key)
			if !set {
				c.Warn("--%s %s: ignored, because the environment of wardenctl has no such variable", flag, key)
				continue
			}
			e = key + "=" + value
		}
		env = append(env, e)
	}
	return env, nil
}

// Variables returns the environment variables of a task or a command. Those from --env-file come
// first, so that flags override them.
func Variables(c *ui.Console, flag string, paths, given []string) ([]string, error) {
	var ofFiles []string
	for _, path := range paths {
		env, err := readEnvFile(c, path)
		if err != nil {
			return nil, err
		}
		ofFiles = append(ofFiles, env...)
	}
	ofFlags, err := environment(c, flag, given)
	return append(ofFiles, ofFlags...), err
}

const envFileForm = "write KEY=VALUE on one line; pass a value of several lines as a secret, or with `--env KEY` from the environment of wardenctl"

// readEnvFile returns the variables of a file for --env-file as KEY=VALUE. Messages name a line by
// its number and never quote any part of it: a line of a key can look like a variable's name. For
// the same reason, readEnvFile itself refuses the lines that a manager would refuse by their name.
// Errors: CodeUsage, CodeInvalid.
func readEnvFile(c *ui.Console, path string) (env []string, err error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, warden.Recode(warden.CodeUsage, "reading --env-file", err)
	}
	whole := string(ui.DecodeText(raw))
	text := strings.TrimLeftFunc(whole, ui.Invisible)
	first := 1 + strings.Count(whole[:len(whole)-len(text)], "\n")
	lines := strings.Split(strings.TrimRightFunc(text, ui.Invisible), "\n")
	for i, line := range lines {
		lines[i] = invisible.TrimKey(strings.TrimRight(line, "\r"))
	}
	continued := pasted.Continuations(lines)
	for i, line := range lines {
		if line == "" || line[0] == '#' {
			continue
		}
		where := fmt.Sprintf("--env-file %s, line %d", path, first+i)
		refuse := func(code warden.Code, why string) error {
			return warden.Hint(warden.Errorf(code, "parsing "+where, "%s", why), envFileForm)
		}
		key, _, hasValue := strings.Cut(line, "=")
		if continued[i] {
			c.Warn("%s: ignored, because a value cannot have several lines", where)
			continue
		}
		if !hasValue {
			value, set := os.LookupEnv(key)
			if !set {
				c.Warn(`%s: ignored, because the line has no "=" and names no variable in the environment of wardenctl`, where)
				continue
			}
			line += "=" + value
		}
		switch {
		case key == "":
			return nil, refuse(warden.CodeUsage, "want KEY=VALUE")
		case !utf8.ValidString(line):
			return nil, refuse(warden.CodeInvalid, "the variable is not UTF-8 text")
		case strings.ContainsRune(line, 0):
			return nil, refuse(warden.CodeInvalid, "the variable has a zero byte")
		case invisible.First(key) != "":
			return nil, refuse(warden.CodeInvalid, "the name of the variable has "+invisible.First(key))
		case strings.ContainsFunc(key, func(r rune) bool { return r <= ' ' || r > '~' }):
			return nil, refuse(warden.CodeInvalid, "the name of a variable must be printable ASCII without spaces")
		}
		env = append(env, line)
	}
	return env, nil
}
