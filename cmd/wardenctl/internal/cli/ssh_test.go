package cli

import (
	"bufio"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"warden"
	"warden/cmd/wardenctl/internal/clitest"
	"warden/cmd/wardenctl/internal/ui"
	"warden/test/ptytest"
	"warden/test/testcluster"
)

func TestSSHArguments(t *testing.T) {
	for address, want := range map[string][]string{
		"ssh://m1":                     {"--", "m1", "wardenctl dial-stdio"},
		"ssh://m1/":                    {"--", "m1", "wardenctl dial-stdio"},
		"ssh://a.b@corp@m1.example:22": {"-l", "a.b@corp", "-p", "22", "--", "m1.example", "wardenctl dial-stdio"},
		"ssh://[fe80::1%25eth0]:22":    {"-p", "22", "--", "fe80::1%eth0", "wardenctl dial-stdio"},
		"ssh://m1/a b/$c;d":            {"--", "m1", "wardenctl dial-stdio --host 'unix:///a b/$c;d'"},
	} {
		if got, err := sshArguments(address); err != nil || !slices.Equal(got[len(got)-len(want):], want) {
			t.Errorf("sshArguments(%q) = %q, %v, want the end %q", address, got, err, want)
		}
	}
	for _, rest := range []string{"", "/a", "-v", "-v@m1", "@m1", "a$b@m1", "m1;x", "a:CANARY@m1", "a:CANARY@m 1", "m1:0", "m1:65536", "m1:x",
		"m1/it's", "m1/a%27", "m1/a%0Ab", `m1/a\b`, "m1?x", "m1#x", "[fe80::1%25a;b]"} {
		if got, err := sshArguments("ssh://" + rest); warden.CodeOf(err) != warden.CodeUsage || strings.Contains(err.Error(), "CANARY") {
			t.Errorf("sshArguments(ssh://%s) = %q, %v, want a usage error without the password", rest, got, err)
		}
	}
}

func TestGreetingAfterEndlessNoise(t *testing.T) {
	noise := strings.Repeat("x", sshNoiseMax) + dialMark + "{}\n"
	if err := readGreeting(bufio.NewReader(strings.NewReader(noise)), new(dialGreeting)); err == nil {
		t.Errorf("readGreeting(%d bytes of noise) = nil, want an error", sshNoiseMax)
	}
}

func TestATerminalIsAskedBeforeAKeyGoesToAnUnknownHost(t *testing.T) {
	const unknown = "No ED25519 host key is known for w1 and you have requested strict checking. Host key verification failed."
	dir := t.TempDir()
	script := "#!/bin/sh\ncase $2 in StrictHostKeyChecking=yes) echo \"$SAYS\" >&2; exit 255;; esac\necho '" + dialMark + "{}'\n"
	if err := testcluster.WriteProgram(filepath.Join(dir, "ssh"), []byte(script)); err != nil {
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
		c := &Run{Console: ui.Console{Stdin: program, Stderr: clitest.QuestionWatch(func() { io.WriteString(user, try.answer+"\n") })}}
		c.WillSendKey(&Daemon{To: to}, "the zone key")
		conn, err := to.dial(t.Context())
		if err == nil {
			conn.Close()
		}
		if to.close(); (err == nil) != try.connects {
			t.Errorf("dial(ssh says %q, the user answers %s) = %v, want success = %t", try.says, try.answer, err, try.connects)
		}
	}
}
