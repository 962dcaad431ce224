package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// A command that is run again with its request ID has its effect once; with another ID, it is
// another change.
func TestSameRequestIDChangesOnce(t *testing.T) {
	db := storetest.Secret("db")
	host, _ := real(t, []*api.Object{store.Wrap(db), store.Wrap(storetest.SecretVersion(db, 1)), store.Wrap(storetest.Service("old", warden.DefaultZone))})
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
		{"service create --name web host", "service ls -q --filter name=web --format {{.Name}}", "", exitFailed},
		{"secret rotate db " + value, "secret inspect --format {{.CurrentVersion}} db", "2\n", exitDone},
		{"service update --force old", "service inspect --format {{.Spec.TaskTemplate.ForceUpdate}} old", "1\n", exitDone},
		{"secret create new " + value, "secret inspect --format {{.CurrentVersion}} new", "1\n", exitFailed},
		{"swarm join-token -q worker", "swarm token ls --format {{.Role}}", "worker\n", exitDone},
		{"zone create dmz", "zone ls --format {{.Name}} --filter name=dmz", "dmz\n", exitFailed},
		{"service rm web old", "service ls --format {{.Name}}", "", exitFailed},
	} {
		words := strings.Fields(c.args)
		for try := range 3 {
			if exit, out := ctl(append([]string{"--request-id", "deploy-" + words[0] + words[1]}, words...)...); exit != exitDone {
				t.Errorf("run %d of %q with one request ID = %d %s", try+1, c.args, exit, out)
			}
		}
		if exit, out := ctl(strings.Fields(c.count)...); exit != exitDone || c.once != "" && out != c.once {
			t.Errorf("after three runs of %q with one request ID, %q = %d %q, want %q", c.args, c.count, exit, out, c.once)
		}
		if exit, out := ctl(words...); exit != c.anew {
			t.Errorf("%q with another request ID = %d %s, want %d", c.args, exit, out, c.anew)
		}
	}
	ctl("zone", "create", "twice")
	if exit, out := ctl("zone", "rm", "twice", "twice"); exit != exitFailed || !strings.Contains(out, "not-found") {
		t.Errorf("removing one zone twice in one command = %d %s, want %d with not-found for the second", exit, out, exitFailed)
	}
	for _, bad := range []string{"a b", "a#1", strings.Repeat("x", requestIDMax+1)} {
		if exit, out := ctl("--request-id", bad, "zone", "create", "x"); exit != exitUsage {
			t.Errorf("--request-id %q = %d %s, want %d", bad, exit, out, exitUsage)
		}
	}
}

// A run sends a call whose answer was lost again, with the same request ID.
func TestLostAnswerIsAskedForAgain(t *testing.T) {
	f := newFakeManager(testNow)
	f.drops = requestTries - 1
	ctl := served(t, f)
	if exit, out, errs := ctl(nil, "zone", "create", "pci"); exit != exitDone || out != "pci\n" {
		t.Errorf("zone create with %d lost answers = %d %q %s", requestTries-1, exit, out, errs)
	}
	if len(f.requests) != requestTries || f.requests[0] == "" || f.requests[0] != f.requests[1] || f.requests[0] != f.requests[2] {
		t.Errorf("the request IDs were %q, want one, %d times", f.requests, requestTries)
	}
}

// No run shows an unlock key that the cluster does not have: a repeated rotation makes a new key,
// and is another change.
func TestNewUnlockKeysAreNewChanges(t *testing.T) {
	id := func(recipient string) string {
		return changeID("x", api.Control_RotateUnlockKey_FullMethodName, &api.RotateUnlockKeyRequest{UnlockRecipient: []byte(recipient)}, 0)
	}
	a, b, again := id("a"), id("b"), id("a")
	if a == b || a != again {
		t.Errorf("changeID = %q and %q for two keys, %q for the first again", a, b, again)
	}
}

// A script may give all its runs one --request-id: logins for two registries are two changes.
func TestLoginsAreChangesOfTheirOwn(t *testing.T) {
	id := func(registry string) string {
		return changeID("x", api.Control_LogIn_FullMethodName, &api.LogInRequest{Registry: registry, User: "ci"}, 0)
	}
	if a, b := id("a.example"), id("b.example"); a == b || a != id("a.example") {
		t.Errorf("changeID = %q and %q for two registries", a, b)
	}
}
