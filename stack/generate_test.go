package stack

import (
	"strings"
	"testing"
)

func withSecret(declaration string) string {
	return "services: {db: {image: registry.test/db, secrets: [key]}}\nsecrets: {key: {" + declaration + "}}\n"
}

func TestASecretIsGeneratedOnce(t *testing.T) {
	w := newWorld(t)
	const hex = "x-warden: {generate: {length: 20, alphabet: hex}}"
	for _, c := range []struct {
		declaration, warning string
		version              uint64
		length               uint32 // of the stored recipe
	}{
		{hex, "", 1, 20},
		{hex, "", 1, 20},
		{"labels: {a: b}, x-warden: {generate: true}", "", 1, 20},
		{"x-warden: {generate: {length: 30}}", "another length or alphabet", 1, 20},
		{"environment: PASSWORD, x-warden: {generate: false}", "replaces the generated value", 2, 0},
		{"x-warden: {generate: {}}", "was not generated", 2, 0},
	} {
		if got := problemsOf(w.plan(withSecret(c.declaration), Options{})); !strings.Contains(got, c.warning) || strings.Contains(got, "secrets.key") != (c.warning != "") {
			t.Errorf("the problems of {%s} = %q, want %q", c.declaration, got, c.warning)
		}
		w.deploy(withSecret(c.declaration), Options{})
		if s := w.store.View().SecretByName("app_key"); s.CurrentVersion != c.version || s.Recipe.GetLength() != c.length {
			t.Errorf("a deploy of {%s} stores %v, want version %d and length %d", c.declaration, s, c.version, c.length)
		}
	}
}

func TestAMistakeInARecipeIsOneError(t *testing.T) {
	w := newWorld(t)
	for declaration, want := range map[string]string{
		"x-warden: {generate: {length: 6}}":                   "could be guessed",
		"x-warden: {generate: {length: 0}}":                   "generate.length",
		"x-warden: {generate: {lenght: 40}}":                  "not a known key",
		"x-warden: {generate: {alphabet: hexx}}":              "not an alphabet",
		"x-warden: {generate: 32}":                            "not a boolean",
		"x-warden: {generate: [hex]}":                         "must be a mapping",
		"x-warden: {generate: false}":                         "needs exactly one",
		"x-warden: {generate: true}, environment: PASSWORD":   "contradicts",
		"x-warden: {generate: true}, template_driver: golang": "contradicts",
	} {
		if p := w.plan(withSecret(declaration), Options{}); !strings.Contains(problemsOf(p), want) || Errors(p.Problems) != 1 {
			t.Errorf("the problems of {%s} =\n%s\nwant one error with %q", declaration, problemsOf(p), want)
		}
	}
}
