package stack

import (
	"fmt"
	"strings"
	"testing"

	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

func TestOnlyAnUnusedStackIsToldToStartOver(t *testing.T) {
	const file = `
services: {db: {image: registry.test/db, secrets: [pw]}}
secrets: {pw: {x-warden: {generate: true}}}
`
	w := newWorld(t)
	w.deploy(file, Options{})
	waiting := api.Clone(storetest.Task(w.service("db"), 1))
	waiting.Spec.Secrets[0].Version = 1
	storetest.Propose(t, w.store, store.Put(waiting, 0))
	check := func(what, file string, want bool) {
		t.Helper()
		if got := fmt.Sprintf("%#v", w.plan(file, Options{Zone: "pci"}).Problems); strings.Contains(got, "no task of the stack") != want {
			t.Errorf("NewPlan(%s) has the problems %s, want the hint to remove the stack: %t", what, got, want)
		}
	}
	check("a stack that waits", file, true)
	check("a secret whose file is gone", strings.Replace(file, "x-warden: {generate: true}", "file: gone", 1), false)
	storetest.Propose(t, w.store, storetest.Advance(w.service("db"), api.UpdateState_UPDATE_COMPLETED))
	check("a stack that has worked", file, false)
}
