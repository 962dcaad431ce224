package stack

import (
	"strings"
	"testing"

	"warden/api"
	"warden/internal/keys/fingerprint/upkeep"
	"warden/store"
	"warden/store/storetest"
)

const withPassword = `
services:
  web: {image: "web:1", secrets: [pw], configs: [conf]}
secrets:
  pw: {file: ./pw.txt}
configs:
  conf: {content: one}
`

func (w *world) rotateByHand(value string) {
	w.t.Helper()
	if _, err := w.client.RotateSecret(w.t.Context(), &api.RotateSecretRequest{Reference: "app_pw", Data: []byte(value)}); err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) stealPassword() {
	w.t.Helper()
	storetest.Steal(w.t, w.store, w.store.View().SecretByName("app_pw"))
	if err := upkeep.Run(w.t.Context(), w.store, store.System("test", "")); err != nil {
		w.t.Fatal(err)
	}
}

func TestADeployKeepsASecretWhoseFileHasAStolenValue(t *testing.T) {
	w := newWorld(t)
	w.write("pw.txt", "old")
	w.deploy(withPassword, Options{})
	w.stealPassword()
	w.rotateByHand("new")

	release := strings.Replace(withPassword, "web:1", "web:2", 1)
	p := w.plan(release, Options{})
	same(t, "the problems", problemsOf(p),
		`5 secrets.pw.file [] secret app_pw keeps version 2, because the file "./pw.txt" has a value that a compromised node had`)
	same(t, "the changes", w.deploy(release, Options{}),
		`update service app_web (new tasks); labels.com.docker.stack.image: "web:1" -> "web:2"; image: web:1 -> web:2`)

	w.write("pw.txt", "new")
	same(t, "the problems with the new value", problemsOf(w.plan(release, Options{})), "")
}

func TestAValueThatIsStolenAfterThePlanIsWithheld(t *testing.T) {
	w := newWorld(t)
	w.write("pw.txt", "old")
	w.deploy(withPassword, Options{})
	storetest.Steal(t, w.store, w.store.View().SecretByName("app_pw"))
	w.rotateByHand("new")
	p := w.plan(withPassword, Options{})
	if err := upkeep.Run(t.Context(), w.store, store.System("test", "")); err != nil {
		t.Fatal(err)
	}
	var warnings []string
	failed := p.Apply(t.Context(), func(c *Change) { warnings = append(warnings, c.Warnings...) })
	if len(failed) > 0 || !strings.Contains(strings.Join(warnings, " "), "secret app_pw keeps version 2") {
		t.Errorf("Apply() = %v with the warnings %q, want a warning that the secret keeps its version", failed, warnings)
	}
}

func TestADeploySaysThatItUndoesARotation(t *testing.T) {
	w := newWorld(t)
	w.write("pw.txt", "old")
	w.deploy(withPassword, Options{})
	w.rotateByHand("new")
	if _, err := w.client.RotateConfig(t.Context(), &api.RotateSecretRequest{Reference: "app_conf", Data: []byte("two")}); err != nil {
		t.Fatal(err)
	}
	p := w.plan(withPassword, Options{})
	same(t, "the problems", problemsOf(p), `
5 secrets.pw.file [] this deploy undoes a manual rotation: the value in the file "./pw.txt" replaces version 2 of secret app_pw
7 configs.conf.content [] this deploy undoes a manual rotation: the value in the stack file replaces version 2 of config app_conf`)
	if !p.UndoesRotation() {
		t.Error("UndoesRotation() = false, want true")
	}
	w.deploy(withPassword, Options{})
	w.write("pw.txt", "third")
	same(t, "the problems of the next new value", problemsOf(w.plan(withPassword, Options{})), "")

	// Once the file has caught up with a rotation, a further value undoes nothing.
	w.rotateByHand("third")
	same(t, "the changes with the rotated value", w.deploy(withPassword, Options{}), "")
	w.write("pw.txt", "fourth")
	if p := w.plan(withPassword, Options{}); len(p.Problems) > 0 || p.UndoesRotation() {
		t.Errorf("the plan has the problems %q, want none", problemsOf(p))
	}
}
