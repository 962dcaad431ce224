package stack

import (
	"fmt"
	"strings"
	"testing"

	"warden/api"
)

func TestAnOldVersionOfAnExternalSecretGetsAWarning(t *testing.T) {
	w := newWorld(t)
	file := func(extension string) string {
		return fmt.Sprintf("services: {web: {image: registry.test/web, secrets: [{source: key, x-warden: {%s}}]}}\nsecrets: {key: {external: true}}", extension)
	}
	if _, err := w.client.CreateSecret(t.Context(), &api.CreateSecretRequest{Name: "key", Data: []byte("one")}); err != nil {
		t.Fatal(err)
	}
	w.deploy(file("version: 1"), Options{})
	same(t, "the problems while version 1 is the newest", problemsOf(w.plan(file(""), Options{})), "")
	if _, err := w.client.RotateSecret(t.Context(), &api.RotateSecretRequest{Reference: "key", Data: []byte("two")}); err != nil {
		t.Fatal(err)
	}
	for extension, want := range map[string]bool{"": true, "version: 1": false, "version: latest": false} {
		if got := problemsOf(w.plan(file(extension), Options{})); strings.Contains(got, "keep version 1 of secret key") != want {
			t.Errorf("the problems with x-warden {%s} = %q, want a warning: %t", extension, got, want)
		}
	}
}
