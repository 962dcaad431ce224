package remote

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"warden"
	"warden/ca"
	"warden/internal/durable"
)

func TestSudoWritesNothingIntoTheFolderOfAUser(t *testing.T) {
	c := newCluster(t)
	c.start(ca.RoleManager)
	f := c.login(aged)
	path := f.path("a", ".json")
	if err := os.Chown(filepath.Dir(path), 1000, 1000); err != nil || os.Geteuid() != 0 {
		t.Skip("the test needs root")
	}
	before := must(os.ReadFile(path))
	if _, _, err := command(t.Context(), f, "a"); err != nil || !bytes.Equal(must(os.ReadFile(path)), before) {
		t.Errorf("command = %v, want success and an unchanged file", err)
	}
	if err := f.Use("a"); warden.CodeOf(err) != warden.CodePermissions {
		t.Errorf("Use = %v, want [permissions]", err)
	}
}

func TestTheHintAboutAnOpenFileQuotesItsPath(t *testing.T) {
	f := Folder(filepath.Join(t.TempDir(), "my files"))
	path := f.path("a", ".json")
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600), os.Chmod(path, 0o644)); err != nil {
		t.Fatal(err)
	}
	_, err := f.Read("a")
	if got, want := warden.HintOf(err), "`chmod 600 '"+path+"'`"; !strings.Contains(got, want) {
		t.Errorf("Read(a) = %v with the hint %q, want %s in the hint", err, got, want)
	}
}

func TestCommandsTakeTurnsAtWritingTheCurrentContext(t *testing.T) {
	c := newCluster(t)
	c.start(ca.RoleManager)
	f := c.login(nil)
	noWait, cancel := context.WithCancel(t.Context())
	cancel()
	defer durable.SetFault(func(step string) error {
		if unlock, err := lock(noWait, f.path("", ".lock"), exclusive); err == nil {
			unlock()
			t.Errorf("the lock is free %s", step)
		}
		return nil
	})()
	if err := f.Use("a"); err != nil {
		t.Fatal(err)
	}
}

func TestAContextKeepsItsGuardFolder(t *testing.T) {
	c := newCluster(t)
	c.start(ca.RoleManager)
	f := c.login(aged)
	plain := must(f.Read("a"))
	want := func(step string, err error, dir, format string) {
		t.Helper()
		got := must(f.Read("a"))
		if err != nil || got.GuardDir != dir || got.SignKey != "/key" || !bytes.Contains(must(os.ReadFile(f.path("a", ".json"))), []byte(`"Format": `+format)) {
			t.Errorf("%s = %v with %q and %q, want %q, the key, and format %s", step, err, got.GuardDir, got.SignKey, dir, format)
		}
	}
	want("SetSigner", f.SetSigner(t.Context(), "a", new("/charters"), new("/key")), "/charters", "2")
	_, _, err := command(t.Context(), f, "a")
	want("a renewal", err, "/charters", "2")
	want("a new login", f.add(t.Context(), "a", plain), "/charters", "2")
	want("SetSigner(no folder)", f.SetSigner(t.Context(), "a", new(""), nil), "", "1")
}

func TestALoginUnderAnotherNameFindsTheGuardFolder(t *testing.T) {
	c := newCluster(t)
	c.start(ca.RoleManager)
	f := c.login(func(c *Context) { c.GuardDir, c.SignKey = "/charters", "/key" })
	for name, tc := range map[string]struct {
		context Context
		want    string
	}{
		"the same operator": {Context{ClusterID: c.id, Operator: "alice"}, "/charters/key"},
		"another operator":  {Context{ClusterID: c.id, Operator: "bob"}, ""},
		"another cluster":   {Context{ClusterID: "other", Operator: "alice"}, ""},
		"a static key":      {Context{ClusterID: c.id, Operator: "alice", Static: true}, ""},
	} {
		if dir, key := f.signerPathsFor(&tc.context); dir+key != tc.want {
			t.Errorf("signerPathsFor(%s) = %q, %q, want %q", name, dir, key, tc.want)
		}
	}
}

func TestALoginMixesNoPathsOfTwoContexts(t *testing.T) {
	c := newCluster(t)
	c.start(ca.RoleManager)
	f := c.login(func(c *Context) { c.GuardDir, c.SignKey = "/charters", "/key" })
	logIn := func(want string) {
		t.Helper()
		fresh := must(f.Read("a"))
		fresh.GuardDir, fresh.SignKey = "", ""
		err := f.addLogin(t.Context(), "b", fresh)
		if got := must(f.Read("b")); err != nil || got.GuardDir+got.SignKey != want {
			t.Errorf("addLogin(b) = %v with %q and %q, want %q", err, got.GuardDir, got.SignKey, want)
		}
	}
	logIn("/charters/key")
	for _, dir := range []string{"/other", ""} {
		if err := f.SetSigner(t.Context(), "b", &dir, new("")); err != nil {
			t.Fatal(err)
		}
		logIn(dir)
	}
}
