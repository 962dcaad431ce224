package ui

import (
	"fmt"
	"strings"
	"text/template"

	"warden"
	"warden/dockerview"
)

func parseTemplate(text string) (*template.Template, error) {
	tmpl, err := template.New("").Option("missingkey=error").Funcs(template.FuncMap{
		"json":  dockerview.JSON,
		"join":  joinText,
		"split": strings.Split,
		"upper": strings.ToUpper,
		"lower": strings.ToLower,
		"title": Title,
		"truncate": func(s string, n int) string {
			if r := []rune(s); n >= 0 && len(r) > n {
				return string(r[:n])
			}
			return s
		},
	}).Parse(text)
	if err != nil {
		return nil, warden.Hint(warden.Errorf(warden.CodeUsage, "parsing --format", "%s", strings.TrimPrefix(err.Error(), "template: ")),
			`write a Go template such as "{{.ID}} {{.Name}}", or "json"; functions: json, join, split, upper, lower, title, truncate`)
	}
	return tmpl, nil
}

// templateReason returns a template error's message without the position prefix.
func templateReason(err error) string {
	s := err.Error()
	if i := strings.LastIndex(s, ">: "); i >= 0 {
		s = s[i+3:]
	}
	if key, ok := strings.CutPrefix(s, `map has no entry for key "`); ok {
		return "there is no placeholder ." + strings.TrimSuffix(key, `"`)
	}
	return s
}

// unescape expands \t and \n in a format, because shells pass them on literally.
func unescape(format string) string {
	return strings.NewReplacer(`\t`, "\t", `\n`, "\n").Replace(format)
}

// joinText joins a list of any element type.
func joinText(list any, sep string) (string, error) {
	switch l := list.(type) {
	case []string:
		return strings.Join(l, sep), nil
	case []any:
		words := make([]string, len(l))
		for i, v := range l {
			words[i] = fmt.Sprint(v)
		}
		return strings.Join(words, sep), nil
	case nil:
		return "", nil
	}
	return "", fmt.Errorf("join wants a list, got %T", list)
}
