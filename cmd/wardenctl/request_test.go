package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/clitest"
	"warden/cmd/wardenctl/internal/ui"
	"warden/store"
	"warden/store/storetest"
)

// A command that is run again with its request ID has its effect once; with another ID, it is
// another change.
func TestSameRequestIDChangesOnce(t *testing.T) {
	db := storetest.Secret("db")
	host := real(t, []*api.Object{store.Wrap(db), store.Wrap(storetest.SecretVersion(db, 1)), store.Wrap(storetest.Service("old", warden.DefaultZone))})
	value := filepath.Join(t.TempDir(), "value")
	if err := os.WriteFile(value, []byte("v"), 0o600); err != nil {
		t.Fatal(err)
	}
	ctl := func(args ...string) (int, string) {
		var out, errs bytes.Buffer
		exit := run(t.Context(), append([]string{"--host", host}, args...), strings.NewReader(""), &out, &errs)
		return exit, out.String() + errs.String()
	}
	for _, c := range []struct {
		args        string
		count, once string // a command that counts, and its output after the change was made once
		anew        int    // exit code of the same command as another change
	}{
		{"service create --name web host", "service ls -q --filter name=web --format {{.Name}}", "", ui.ExitFailed},
		{"secret rotate db " + value, "secret inspect --format {{.CurrentVersion}} db", "2\n", ui.ExitDone},
		{"service update --force old", "service inspect --format {{.Spec.TaskTemplate.ForceUpdate}} old", "1\n", ui.ExitDone},
		{"secret create new " + value, "secret inspect --format {{.CurrentVersion}} new", "1\n", ui.ExitFailed},
		{"swarm join-token -q worker", "swarm token ls --format {{.Role}}", "worker\n", ui.ExitDone},
		{"zone create dmz", "zone ls --format {{.Name}} --filter name=dmz", "dmz\n", ui.ExitFailed},
		{"service rm web old", "service ls --format {{.Name}}", "", ui.ExitFailed},
	} {
		words := strings.Fields(c.args)
		for try := range 3 {
			if exit, out := ctl(append([]string{"--request-id", "deploy-" + words[0] + words[1]}, words...)...); exit != ui.ExitDone {
				t.Errorf("run %d of %q with one request ID = %d %s", try+1, c.args, exit, out)
			}
		}
		if exit, out := ctl(strings.Fields(c.count)...); exit != ui.ExitDone || c.once != "" && out != c.once {
			t.Errorf("after three runs of %q with one request ID, %q = %d %q, want %q", c.args, c.count, exit, out, c.once)
		}
		if exit, out := ctl(words...); exit != c.anew {
			t.Errorf("%q with another request ID = %d %s, want %d", c.args, exit, out, c.anew)
		}
	}
	ctl("zone", "create", "twice")
	if exit, out := ctl("zone", "rm", "twice", "twice"); exit != ui.ExitFailed || !strings.Contains(out, "not-found") {
		t.Errorf("removing one zone twice in one command = %d %s, want %d with not-found for the second", exit, out, ui.ExitFailed)
	}
	for _, bad := range []string{"a b", "a#1", strings.Repeat("x", warden.RequestIDMax-17)} {
		if exit, out := ctl("--request-id", bad, "zone", "create", "x"); exit != ui.ExitUsage {
			t.Errorf("--request-id %q = %d %s, want %d", bad, exit, out, ui.ExitUsage)
		}
	}
}

// A run sends a call whose answer was lost again, with the same request ID.
func TestLostAnswerIsAskedForAgain(t *testing.T) {
	f := newFakeManager(clitest.Now)
	const requestTries = 3
	f.drops = requestTries - 1
	ctl := served(t, f)
	if exit, out, errs := ctl(nil, "zone", "create", "pci"); exit != ui.ExitDone || out != "pci\n" {
		t.Errorf("zone create with %d lost answers = %d %q %s", requestTries-1, exit, out, errs)
	}
	if len(f.requests) != requestTries || f.requests[0] == "" || f.requests[0] != f.requests[1] || f.requests[0] != f.requests[2] {
		t.Errorf("the request IDs were %q, want one, %d times", f.requests, requestTries)
	}
}
