package taskspec

import (
	"bytes"
	"fmt"
	"strings"

	"warden"
)

// TemplateDriver is the only template driver of secrets and configs. The name is Docker's.
const TemplateDriver = "golang"

// CheckTemplateDriver accepts TemplateDriver, and "" for none. Errors: CodeInvalid.
func CheckTemplateDriver(name string) error {
	if name != "" && name != TemplateDriver {
		return warden.Hint(invalid("there is no template driver %q", warden.Clip(name)), "use --template-driver "+TemplateDriver)
	}
	return nil
}

// Template is the value of a secret or config that has a template driver.
type Template struct {
	Text []byte
	// Secret says that the text is a secret's. Errors then give a line's number, but quote nothing.
	Secret bool
}

// Sources holds what a template can insert for one task.
type Sources struct {
	Facts Facts
	Env   []string // KEY=VALUE, with placeholders replaced
	// Secrets and Configs hold the values of the files that the task's spec refers to, by target.
	Secrets, Configs map[string][]byte
}

const templateHint = "a template can have the placeholders of services, such as {{.Task.Slot}}, " +
	`and {{env "NAME"}}, {{secret "TARGET"}} and {{config "TARGET"}}, but no conditions, loops or pipes. Write {{"{{"}} for two braces`

// Check refuses a template with braces that start no placeholder. Errors: CodeInvalid.
func (t Template) Check() error {
	for p := range pieces(t.Text, true) {
		if p.name == unknown {
			return t.mistake(p)
		}
	}
	return nil
}

// Size returns the length of the text that Expand returns, or the error of Expand.
func (t Template) Size(from Sources) (size int, err error) {
	bytesMax := warden.ConfigBytesMax
	if t.Secret {
		bytesMax = warden.SecretBytesMax
	}
	for p := range pieces(t.Text, true) {
		value, ok := from.value(p)
		if !ok {
			return 0, t.mistake(p)
		}
		if size += len(value); size > bytesMax {
			return 0, tooLarge("it is too large with its placeholders replaced; the limit is %d bytes", bytesMax)
		}
	}
	return size, nil
}

// Expand returns the template's text with its placeholders replaced. The result has the size limit
// of a secret or of a config. It is the only copy that Expand makes of the plain text and of the
// inserted files, so the caller can wipe it. Pure. Errors: CodeInvalid, CodeTooLarge. No error
// contains an inserted value.
func (t Template) Expand(from Sources) ([]byte, error) {
	size, err := t.Size(from)
	if err != nil {
		return nil, err
	}
	out := make([]byte, 0, size) // A buffer that grew would leave copies behind.
	for p := range pieces(t.Text, true) {
		value, _ := from.value(p)
		out = append(out, value...)
	}
	return out, nil
}

// value returns the bytes that replace a piece of a template, or false if there are none.
func (s Sources) value(p piece) (value []byte, ok bool) {
	switch p.name {
	case "":
		return p.text, true
	case unknown:
		return nil, false
	case funcSecret:
		value, ok = s.Secrets[SecretTarget(p.arg)]
		return value, ok
	case funcConfig:
		if value, ok = s.Configs[p.arg]; !ok {
			value, ok = s.Configs["/"+p.arg] // Docker's default target has no slash.
		}
		return value, ok
	case funcEnv:
		text := "" // As in Docker, a variable that is not set is empty.
		for _, e := range s.Env {
			if key, v, _ := strings.Cut(e, "="); key == p.arg {
				text = v
			}
		}
		return []byte(text), true
	}
	text, ok := s.Facts.value(p)
	return []byte(text), ok
}

// mistake returns the error for a piece that has no value.
func (t Template) mistake(p piece) error {
	line := fmt.Sprintf("line %d", 1+bytes.Count(t.Text[:p.offset], []byte("\n")))
	if !t.Secret {
		text, _, _ := bytes.Cut(t.Text[p.offset:], []byte("\n"))
		if i := bytes.Index(text, []byte("}}")); i >= 0 {
			text = text[:i+2]
		}
		if quote := warden.Clip(string(text)); warden.Printable(quote) {
			line += ": " + quote
		}
	}
	switch p.name {
	case funcSecret, funcConfig:
		return warden.Hint(invalid("%s: the service has no %s with this target", line, p.name),
			fmt.Sprintf("a template can insert only the service's own %[1]ss: give the service --%[1]s source=NAME,target=TARGET", p.name))
	case labelOrError:
		return warden.Hint(invalid("%s: the service does not have this label", line),
			missingLabelHint+". Running tasks get a new label with `wardenctl service update --force SERVICE`")
	}
	return warden.Hint(invalid("%s: these braces are not a placeholder", line), templateHint)
}

// CheckNoIDs refuses the placeholders for the IDs of the service and of the node. Managers choose
// these IDs, so a guarded zone does not insert them. inFile says that the text is a secret's or a
// config's. Errors: CodeInvalid.
func CheckNoIDs(text []byte, inFile bool) error {
	for p := range pieces(text, inFile) {
		if p.name == serviceID || p.name == nodeID {
			return warden.Hint(invalid("a guarded zone does not fill in {{%s}}, because managers choose that ID", p.name), "use {{.Service.Name}} or {{.Node.Hostname}}")
		}
	}
	return nil
}
