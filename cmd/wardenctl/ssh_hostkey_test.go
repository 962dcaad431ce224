package main

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"warden/test/ptytest"
)

func TestATerminalIsAskedBeforeAKeyGoesToAnUnknownHost(t *testing.T) {
	const unknown = "No ED25519 host key is known for w1 and you have requested strict checking. Host key verification failed."
	dir := t.TempDir()
	script := "#!/bin/sh\ncase $2 in StrictHostKeyChecking=yes) echo \"$SAYS\" >&2; exit 255;; esac\necho '" + dialMark + "{}'\n"
	if err := os.WriteFile(filepath.Join(dir, "ssh"), []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
	user, program := ptytest.Open(t)
	for _, try := range []struct {
		says, answer string
		connects     bool
	}{
		{unknown, "y", true},
		{unknown, "n", false},
		{"Received disconnect from w1: " + unknown + " Disconnected from w1", "y", false},
	} {
		t.Setenv("SAYS", try.says)
		to, err := sshEndpoint("ssh://w1", io.Discard)
		if err != nil {
			t.Fatal(err)
		}
		c := &cli{console: console{stdin: program, stderr: questionWatch{func() { io.WriteString(user, try.answer+"\n") }}}}
		c.willSendKey(&daemon{to: to}, "the zone key")
		conn, err := to.dial(t.Context())
		if err == nil {
			conn.Close()
		}
		if to.close(); (err == nil) != try.connects {
			t.Errorf("dial(ssh says %q, the user answers %s) = %v, want success = %t", try.says, try.answer, err, try.connects)
		}
	}
}
