// Package softhsm gives a test a SoftHSM2 token of its own, and a warden-kms that is built from
// this tree.
package softhsm

import (
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"warden/test/leaktest"
	"warden/test/testcluster"
)

// What all tokens have in common. Tests can search output for the PIN.
const (
	Module = "/usr/lib/softhsm/libsofthsm2.so"
	Label  = "warden"
	PIN    = "pin-5c1e08d7a4"
)

// Token makes an empty token that ends with the test, or skips the test if SoftHSM2 is missing. uri
// returns the URI of a key there, with the PIN. env has the variables that a daemon needs, as
// NAME=VALUE. remove makes the token disappear in one step.
func Token(t testing.TB) (uri func(object string) string, env []string, remove func()) {
	t.Helper()
	testcluster.Need(t, "softhsm2-util")
	bin, err := build()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	tokens, conf := filepath.Join(dir, "tokens"), filepath.Join(dir, "softhsm2.conf")
	if err := os.Mkdir(tokens, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(conf, []byte("directories.tokendir = "+tokens+"\nlog.level = ERROR\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	// Overlapping logins fail on SoftHSM, so the daemons that share this token take turns.
	script := fmt.Sprintf("#!/bin/sh\nexec flock --no-fork '%s' '%s/warden-kms' \"$@\"\n", conf, bin)
	if err := testcluster.WriteProgram(filepath.Join(dir, "warden-kms"), []byte(script)); err != nil {
		t.Fatal(err)
	}
	env = []string{"SOFTHSM2_CONF=" + conf, "PATH=" + dir + ":" + os.Getenv("PATH")}
	cmd := exec.Command("softhsm2-util", "--init-token", "--free", "--label", Label, "--pin", PIN, "--so-pin", "officer")
	cmd.Env = env
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("softhsm2-util = %v: %s", err, out)
	}
	made, err := os.ReadDir(tokens)
	if err != nil || len(made) != 1 {
		t.Fatalf("tokens = %v, %v, want one", made, err)
	}
	uri = func(object string) string {
		object = strings.ReplaceAll(url.QueryEscape(object), "+", "%20")
		return "pkcs11:module-path=" + Module + ";token=" + Label + ";object=" + object + "?pin-value=" + PIN
	}
	return uri, env, sync.OnceFunc(func() {
		if err := os.Rename(filepath.Join(tokens, made[0].Name()), filepath.Join(dir, "removed")); err != nil {
			t.Error(err)
		}
	})
}

// Setenv sets the variables of Token in the test's own process.
func Setenv(t testing.TB, env []string) {
	for _, variable := range env {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
}

// build returns a folder with warden-kms, which lasts until the tests of the package end.
var build = sync.OnceValues(func() (string, error) {
	root, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "warden").Output()
	if err != nil {
		return "", fmt.Errorf("finding the source of warden-kms: %w", err)
	}
	dir, err := os.MkdirTemp("", "warden-kms-")
	if err != nil {
		return "", err
	}
	leaktest.AtEnd(func() { os.RemoveAll(dir) })
	if out, err := exec.Command("make", "-C", strings.TrimSpace(string(root)), "BIN="+dir, "kms").CombinedOutput(); err != nil {
		return "", fmt.Errorf("building warden-kms: %w\n%s", err, out)
	}
	return dir, nil
})
