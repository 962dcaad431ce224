// Package unlocker gives tests unlock programs, in a folder that only root can change.
package unlocker

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"testing"

	"warden/test/testcluster"
)

// Script returns the path of a shell script that is removed with its folder when the test ends. It
// skips the test unless the test runs as root.
func Script(t testing.TB, body string) string {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root: an unlock program must belong to root")
	}
	dir, err := os.MkdirTemp("/var/lib", "warden-test-") // Every user can write to /tmp.
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	path := filepath.Join(dir, "unlock")
	if err := testcluster.WriteProgram(path, []byte("#!/bin/sh\n"+body+"\n")); err != nil {
		t.Fatal(err)
	}
	return path
}

// OpenSSL returns the path of a program that encrypts with a password of its own. If the file
// PATH.first exists, the program first runs the shell commands in that file.
func OpenSSL(t testing.TB) string {
	t.Helper()
	testcluster.Need(t, "openssl")
	return Script(t, `[ ! -e "$0.first" ] || . "$0.first"
[ "$1" = wrap ] && way=-e || way=-d
exec openssl enc $way -aes-256-cbc -iter 1 -pass pass:`+rand.Text())
}
